//! The TLS options of client commands, which have the same names as in etcdctl.

use crate::failure::Failure;
use clap::Args;
use quorate_api::tls::client::Pem;
use quorate_api::tls::{ClientTls, FileError, Material};
use serde::{Deserialize, Serialize};
use std::ffi::OsString;
use std::path::{Path, PathBuf};

/// The IDs of the options below.
pub const TLS_OPTIONS: [&str; 5] = [
    "tls_cacert",
    "tls_cert",
    "tls_key",
    "tls_server_name",
    "tls_skip_verify",
];

/// TLS options: the trusted CAs and the client certificate.
#[derive(Args, Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "an object with TLS options")]
#[command(next_help_heading = "TLS")]
pub struct TlsArgs {
    /// The CA bundle (PEM) that verifies the members' certificates. Enables TLS.
    #[arg(
        id = "tls_cacert",
        long = "cacert",
        global = true,
        value_name = "FILE",
        env = "QUORATE_CACERT",
        hide_env_values = true
    )]
    cacert: Option<PathBuf>,
    /// The client certificate (PEM). Requires --key.
    #[arg(
        id = "tls_cert",
        long = "cert",
        global = true,
        value_name = "FILE",
        env = "QUORATE_CERT",
        hide_env_values = true
    )]
    cert: Option<PathBuf>,
    /// The private key (PEM) for --cert.
    #[arg(
        id = "tls_key",
        long = "key",
        global = true,
        value_name = "FILE",
        env = "QUORATE_KEY",
        hide_env_values = true
    )]
    key: Option<PathBuf>,
    /// The server name to verify in the members' certificates, instead of the endpoint's host.
    #[arg(
        id = "tls_server_name",
        long = "tls-server-name",
        global = true,
        value_name = "NAME"
    )]
    pub server_name: Option<String>,
    /// Do not verify the members' certificates. This is insecure, so use it only for testing.
    #[arg(
        id = "tls_skip_verify",
        long = "insecure-skip-tls-verify",
        global = true
    )]
    skip_verify: bool,
}

impl TlsArgs {
    pub fn of_files(cacert: Option<PathBuf>, cert: Option<PathBuf>, key: Option<PathBuf>) -> Self {
        Self {
            cacert,
            cert,
            key,
            ..Self::default()
        }
    }

    /// Makes the file paths absolute, so that they work from any directory.
    pub fn absolute(mut self) -> Self {
        for path in [&mut self.cacert, &mut self.cert, &mut self.key]
            .into_iter()
            .flatten()
        {
            *path = std::path::absolute(&path).unwrap_or_else(|_| path.clone());
        }
        self
    }

    /// Returns these options as command-line flags.
    pub fn flags(&self) -> Vec<OsString> {
        let path = |path: &Option<PathBuf>| path.clone().map(OsString::from);
        let options = [
            ("--cacert", path(&self.cacert)),
            ("--cert", path(&self.cert)),
            ("--key", path(&self.key)),
            (
                "--tls-server-name",
                self.server_name.clone().map(OsString::from),
            ),
        ];
        let given = options
            .into_iter()
            .filter_map(|(flag, value)| Some([flag.into(), value?]));
        let skips = self
            .skip_verify
            .then(|| "--insecure-skip-tls-verify".into());
        given.flatten().chain(skips).collect()
    }

    /// Loads the TLS configuration, or returns `None` if no TLS option is set.
    pub fn client(&self) -> Result<Option<ClientTls>, Failure> {
        let usage = |error: FileError| Failure::usage(error.to_string());
        let read = |path: &Path| Pem::read(path).map_err(usage);
        let identity = match (&self.cert, &self.key) {
            (None, None) => None,
            (Some(cert), Some(key)) => Some((read(cert)?, read(key)?)),
            (Some(_), None) => {
                return Err(Failure::usage(
                    "--cert requires --key. Specify both the certificate and its private key.",
                ));
            }
            (None, Some(_)) => {
                return Err(Failure::usage(
                    "--key requires --cert. Specify both the certificate and its private key.",
                ));
            }
        };
        let material = Material {
            trusted_ca: self.cacert.as_deref().map(read).transpose()?,
            identity,
            server_name: self.server_name.clone(),
            skip_verify: self.skip_verify,
        };
        if material == Material::default() {
            return Ok(None);
        }
        ClientTls::new(&material).map(Some).map_err(usage)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cert_without_key_and_missing_ca_file_are_reported() {
        let half = TlsArgs {
            cert: Some("c.pem".into()),
            ..TlsArgs::default()
        };
        let failure = half.client().unwrap_err();
        assert!(
            failure.to_string().contains("--cert requires --key"),
            "{failure}"
        );
        let missing = TlsArgs {
            cacert: Some("/absent/ca.pem".into()),
            ..TlsArgs::default()
        };
        let failure = missing.client().unwrap_err();
        assert!(failure.to_string().contains("/absent/ca.pem"), "{failure}");
        assert_eq!(failure.exit_code(), 2);
        assert!(TlsArgs::default().client().unwrap().is_none());
    }
}
