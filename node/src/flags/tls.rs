//! The TLS flags: etcd's flags for clients and peers, and Quorate's for the admin port.
//!
//! The main invariant is that a port is never plaintext if TLS was requested for it. Its URL
//! schemes and its certificate flags must agree. A member with client TLS also accepts plaintext
//! clients only if that is explicit: with `--client-plaintext`, or with both an `http://` and an
//! `https://` URL. The one exception comes from etcd: see [`take_dialing_files`]. No file is
//! opened here.

use super::error::UsageError;
use super::read::Raw;
use super::urls;
use quorate_member::tls::{
    Allowed, Callers, CipherSuite, Own, PortTls, Settings, Version, cipher_suite,
};
use std::path::PathBuf;

/// All TLS flags. None of them can be combined with the short form.
pub(super) const FLAGS: &[&str] = &[
    "cert-file",
    "key-file",
    "trusted-ca-file",
    "client-cert-auth",
    "client-cert-optional",
    "client-crl-file",
    "client-cert-allowed-hostname",
    "client-plaintext",
    "peer-cert-file",
    "peer-key-file",
    "peer-trusted-ca-file",
    "peer-client-cert-auth",
    "peer-crl-file",
    "peer-client-cert-file",
    "peer-client-key-file",
    "peer-cert-allowed-cn",
    "peer-cert-allowed-hostname",
    "admin-cert-file",
    "admin-key-file",
    "admin-trusted-ca-file",
    "admin-cert-allowed-cn",
    "auto-tls",
    "peer-auto-tls",
    "tls-min-version",
    "tls-max-version",
    "cipher-suites",
];

struct Names {
    cert: &'static str,
    key: &'static str,
    ca: &'static str,
    crl: Option<&'static str>,
    /// The flag that requests a self-signed certificate.
    auto: Option<&'static str>,
    /// Flags that mean nothing without a certificate.
    others: &'static [&'static str],
}

const CLIENT: Names = Names {
    cert: "cert-file",
    key: "key-file",
    ca: "trusted-ca-file",
    crl: Some("client-crl-file"),
    auto: Some("auto-tls"),
    others: &[
        "client-cert-auth",
        "client-cert-optional",
        "client-cert-allowed-hostname",
        "client-plaintext",
    ],
};

const PEER: Names = Names {
    cert: "peer-cert-file",
    key: "peer-key-file",
    ca: "peer-trusted-ca-file",
    crl: Some("peer-crl-file"),
    auto: Some("peer-auto-tls"),
    others: &[
        "peer-client-cert-auth",
        "peer-client-cert-file",
        "peer-client-key-file",
        "peer-cert-allowed-cn",
        "peer-cert-allowed-hostname",
    ],
};

const ADMIN: Names = Names {
    cert: "admin-cert-file",
    key: "admin-key-file",
    ca: "admin-trusted-ca-file",
    crl: None,
    auto: None,
    others: &["admin-cert-allowed-cn"],
};

pub(super) fn settings(raw: &Raw) -> Result<Settings, UsageError> {
    let common = common(raw)?;
    let client = client(raw, &common)?;
    let has_certificate = files(raw, &PEER, &common)?.is_some();
    schemes_agree(raw, "listen-peer-urls", &PEER, has_certificate)?;
    let peer = peer(raw, &common)?;
    let admin = admin(raw, &common)?;
    if !raw.text("listen-admin").is_empty() && peer.is_some() && admin.is_none() {
        return refuse(
            "--listen-admin would be plaintext, although --peer-cert-file enables TLS between \
             members; set --admin-cert-file, --admin-key-file and --admin-trusted-ca-file",
        );
    }
    Ok(Settings {
        client,
        peer,
        admin,
    })
}

/// As in etcd, a member whose peer URLs all use `http://` listens without TLS even if peer
/// certificate flags are set. Returns their files, if complete, for dialing `https://` peers.
pub(super) fn take_dialing_files(raw: &mut Raw) -> Option<PortTls> {
    let mut listened = raw.text("listen-peer-urls").split(',');
    if !raw.is_set("listen-peer-urls") && raw.text("managed") == "true"
        || raw.text(PEER.cert).is_empty() && raw.bool("peer-auto-tls").ok() != Some(true)
        || listened.any(|url| urls::is_secure(url.trim()))
    {
        return None;
    }
    let files = common(raw).and_then(|common| peer(raw, &common));
    for flag in FLAGS.iter().filter(|flag| flag.starts_with("peer-")) {
        raw.unset(flag);
    }
    raw.warnings.push(
        "--listen-peer-urls is plaintext, so the peer certificate does not protect this member, \
         and any host that can reach the port can act as a member; use https://"
            .to_owned(),
    );
    files.ok().flatten()
}

/// The TLS 1.3 suites, which are always on.
const TLS13_SUITES: &str = "TLS_AES_128_GCM_SHA256 TLS_AES_256_GCM_SHA384 \
    TLS_CHACHA20_POLY1305_SHA256";
/// The other suites that etcd knows. They lack forward secrecy or authenticated encryption.
const WEAK_SUITES: &str = "TLS_RSA_WITH_RC4_128_SHA TLS_RSA_WITH_3DES_EDE_CBC_SHA \
    TLS_RSA_WITH_AES_128_CBC_SHA TLS_RSA_WITH_AES_256_CBC_SHA TLS_RSA_WITH_AES_128_CBC_SHA256 \
    TLS_RSA_WITH_AES_128_GCM_SHA256 TLS_RSA_WITH_AES_256_GCM_SHA384 \
    TLS_ECDHE_ECDSA_WITH_RC4_128_SHA TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA \
    TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256 \
    TLS_ECDHE_RSA_WITH_RC4_128_SHA TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA \
    TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA \
    TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256";

/// Removes unsupported suites from `--cipher-suites`, which permits suites but requires none.
pub(super) fn drop_unserved_suites(raw: &mut Raw) -> Result<(), UsageError> {
    let is_in = |list: &str, name: &str| list.split(' ').any(|item| item == name);
    let (weak, mut suites): (Vec<_>, Vec<_>) =
        (raw.list("cipher-suites").into_iter()).partition(|name| is_in(WEAK_SUITES, name));
    if suites.is_empty() {
        return Ok(());
    }
    suites.retain(|name| !is_in(TLS13_SUITES, name));
    if suites.is_empty() {
        // Require TLS 1.3, because an empty suite list would permit every TLS 1.2 suite.
        version(raw, "tls-min-version", Version::Tls12)?;
        raw.set("tls-min-version", "TLS1.3");
    }
    raw.set("cipher-suites", &suites.join(","));
    if !weak.is_empty() {
        let weak = weak.join(", ");
        raw.warnings
            .push(format!("these --cipher-suites are not supported: {weak}"));
    }
    Ok(())
}

/// Rejects a plaintext peer listener on the port of an `https://` peer URL.
pub(super) fn peer_ports_differ(listened: &str, advertised: &[String]) -> Result<(), UsageError> {
    let listened = urls::list("listen-peer-urls", listened)?;
    let port = |url: &str| {
        url.rsplit(':')
            .next()
            .map(str::to_owned)
            .filter(|port| port != "0")
    };
    for secure in listened
        .iter()
        .chain(advertised)
        .filter(|it| urls::is_secure(it))
    {
        let mut plain = listened.iter().filter(|it| !urls::is_secure(it));
        if let Some(url) = plain.find(|url| port(url).is_some() && port(url) == port(secure)) {
            return refuse(format!(
                "--listen-peer-urls \"{url}\" would accept plaintext on the port of \"{secure}\"; \
                 use another port"
            ));
        }
    }
    Ok(())
}

/// Rejects peer URLs with a scheme that this member cannot use.
pub(super) fn peer_urls_agree<'a>(
    flag: &str,
    urls: impl IntoIterator<Item = &'a String>,
    has_tls: bool,
    has_plaintext: bool,
) -> Result<(), UsageError> {
    for url in urls {
        match (urls::is_secure(url), has_tls, has_plaintext) {
            (true, true, _) | (false, _, true) => {}
            (false, _, false) => {
                return refuse(format!(
                    "--{flag} \"{url}\" is plaintext, but --peer-cert-file enables TLS between \
                     members; use https://"
                ));
            }
            (true, false, _) => {
                return refuse(format!(
                    "--{flag} \"{url}\" needs --peer-cert-file, --peer-key-file and \
                     --peer-trusted-ca-file, and an https:// URL in --listen-peer-urls"
                ));
            }
        }
    }
    Ok(())
}

struct Common {
    version_min: Version,
    version_max: Version,
    cipher_suites: Vec<CipherSuite>,
}

fn common(raw: &Raw) -> Result<Common, UsageError> {
    let version_min = version(raw, "tls-min-version", Version::Tls12)?;
    let version_max = version(raw, "tls-max-version", Version::Tls13)?;
    if version_max < version_min {
        return refuse(format!(
            "--tls-max-version={} is older than --tls-min-version={}",
            raw.text("tls-max-version"),
            raw.text("tls-min-version")
        ));
    }
    let names = raw.list("cipher-suites");
    if !names.is_empty() && version_min == Version::Tls13 {
        return refuse(
            "--cipher-suites cannot be combined with --tls-min-version=TLS1.3, whose cipher suites \
             are not configurable; remove one of the two flags",
        );
    }
    let suite = |name: &String| {
        cipher_suite(name).map_err(|known| {
            UsageError::invalid(format!(
                "--cipher-suites \"{name}\" is not supported; choose from {known}"
            ))
        })
    };
    Ok(Common {
        version_min,
        version_max,
        cipher_suites: names.iter().map(suite).collect::<Result<_, _>>()?,
    })
}

fn version(raw: &Raw, flag: &str, default: Version) -> Result<Version, UsageError> {
    match raw.text(flag) {
        "" => Ok(default),
        "TLS1.2" => Ok(Version::Tls12),
        "TLS1.3" => Ok(Version::Tls13),
        other => refuse(format!(
            "--{flag} \"{other}\" is neither TLS1.2 nor TLS1.3; older versions are insecure and \
             not supported"
        )),
    }
}

fn client(raw: &Raw, common: &Common) -> Result<Option<PortTls>, UsageError> {
    let files = files(raw, &CLIENT, common)?;
    schemes_agree(raw, "listen-client-urls", &CLIENT, files.is_some())?;
    if !raw.text("listen-client-http-urls").is_empty() {
        schemes_agree(raw, "listen-client-http-urls", &CLIENT, files.is_some())?;
    }
    let Some(mut tls) = files else {
        return Ok(None);
    };
    let auth = raw.bool("client-cert-auth")?;
    let optional = raw.bool("client-cert-optional")?;
    for (asked, flag) in [
        (auth, "client-cert-auth"),
        (optional, "client-cert-optional"),
        (raw.is_set("client-crl-file"), "client-crl-file"),
        (
            !raw.text("client-cert-allowed-hostname").is_empty(),
            "client-cert-allowed-hostname",
        ),
    ] {
        if asked && tls.trusted_ca_file.is_none() {
            return refuse(format!(
                "--{flag} needs --trusted-ca-file to verify client certificates"
            ));
        }
    }
    if auth && optional {
        return refuse(
            "--client-cert-auth and --client-cert-optional are mutually exclusive; remove one of \
             them",
        );
    }
    // As in etcd, setting a trusted CA is enough to require client certificates.
    tls.callers = match (tls.trusted_ca_file.is_some(), optional) {
        (false, _) => Callers::NotAsked,
        (true, true) => Callers::Optional,
        (true, false) => Callers::Required,
    };
    let names = raw.list("client-cert-allowed-hostname");
    if !names.is_empty() {
        tls.allowed = Allowed::Names(names);
    }
    Ok(Some(tls))
}

fn peer(raw: &Raw, common: &Common) -> Result<Option<PortTls>, UsageError> {
    let Some(mut tls) = files(raw, &PEER, common)? else {
        return Ok(None);
    };
    if matches!(tls.own, Own::SelfSigned { .. }) && tls.trusted_ca_file.is_none() {
        let mut verifying = PEER.others.iter().chain(&PEER.crl);
        return match verifying.find(|flag| is_given(raw, flag)) {
            Some(flag) => refuse(format!(
                "--{flag} cannot be combined with --peer-auto-tls: members with self-signed \
                 certificates cannot verify each other"
            )),
            None => Ok(Some(tls)),
        };
    }
    require_ca(&PEER, &tls)?;
    if matches!(tls.own, Own::SelfSigned { .. }) {
        return refuse(
            "--peer-auto-tls cannot be combined with --peer-trusted-ca-file: that CA would reject \
             the self-signed certificates; set --peer-cert-file and --peer-key-file",
        );
    }
    tls.callers = Callers::Required;
    tls.dial_with = match (
        file(raw, "peer-client-cert-file"),
        file(raw, "peer-client-key-file"),
    ) {
        (Some(certificate), Some(key)) => Some((certificate, key)),
        (None, None) => None,
        _ => {
            return refuse(
                "--peer-client-cert-file and --peer-client-key-file must be set together",
            );
        }
    };
    let names = raw.list("peer-cert-allowed-hostname");
    tls.allowed = match (raw.text("peer-cert-allowed-cn"), names) {
        ("", names) if names.is_empty() => Allowed::Anyone,
        ("", names) => Allowed::Names(names),
        (cn, names) if names.is_empty() => Allowed::CommonName(cn.to_owned()),
        _ => {
            return refuse(
                "--peer-cert-allowed-cn and --peer-cert-allowed-hostname are mutually exclusive; \
                 remove one of them",
            );
        }
    };
    Ok(Some(tls))
}

fn admin(raw: &Raw, common: &Common) -> Result<Option<PortTls>, UsageError> {
    let Some(mut tls) = files(raw, &ADMIN, common)? else {
        return Ok(None);
    };
    if raw.text("listen-admin").is_empty() {
        return refuse(
            "--admin-cert-file needs --listen-admin; set it, or remove the admin TLS flags",
        );
    }
    require_ca(&ADMIN, &tls)?;
    tls.callers = Callers::Required;
    let cn = raw.text("admin-cert-allowed-cn");
    if !cn.is_empty() {
        tls.allowed = Allowed::CommonName(cn.to_owned());
    }
    Ok(Some(tls))
}

/// Returns the certificate, key and CA of a port, or `None` if none of them is set.
fn files(raw: &Raw, names: &Names, common: &Common) -> Result<Option<PortTls>, UsageError> {
    let cert = names.cert;
    let key = names.key;
    let ca = names.ca;
    let is_auto = names.auto.map(|flag| raw.bool(flag)).transpose()? == Some(true);
    let own = match (file(raw, cert), file(raw, key)) {
        (Some(cert), Some(key)) => Own::Files { cert, key },
        (None, None) if is_auto => match raw.number("self-signed-cert-validity")? {
            years @ 1..=100 => Own::SelfSigned {
                years: years.unsigned_abs(),
            },
            years => {
                return refuse(format!(
                    "--self-signed-cert-validity={years} must be between 1 and 100"
                ));
            }
        },
        (Some(_), None) => return refuse(format!("--{cert} is set without --{key}; set both")),
        (None, Some(_)) => return refuse(format!("--{key} is set without --{cert}; set both")),
        (None, None) => {
            let alone = std::iter::once(&ca).chain(&names.crl).chain(names.others);
            for flag in alone {
                if is_given(raw, flag) {
                    return refuse(format!(
                        "--{flag} is set without --{cert} and --{key}, so the port would be \
                         plaintext; set all of them, or none"
                    ));
                }
            }
            return Ok(None);
        }
    };
    Ok(Some(PortTls {
        trusted_ca_file: file(raw, ca),
        crl_file: names.crl.and_then(|crl| file(raw, crl)),
        version_min: common.version_min,
        version_max: common.version_max,
        cipher_suites: common.cipher_suites.clone(),
        ..PortTls::showing(own)
    }))
}

/// Checks that a port has a certificate if and only if its URLs use TLS.
fn schemes_agree(
    raw: &Raw,
    flag: &str,
    names: &Names,
    has_certificate: bool,
) -> Result<(), UsageError> {
    let cert = names.cert;
    let key = names.key;
    let all = urls::list(flag, raw.text(flag))?;
    let may_mix = flag != "listen-client-http-urls" && all.iter().any(|url| urls::is_secure(url));
    for url in all {
        match (urls::is_secure(&url), has_certificate) {
            (true, true) | (false, false) => {}
            // Next to TLS URLs, a plaintext URL needs a fixed port to identify its listener.
            (false, true) if may_mix && url.starts_with("http") && !url.ends_with(":0") => {}
            (true, false) => {
                return refuse(format!("--{flag} \"{url}\" needs --{cert} and --{key}"));
            }
            (false, true) => {
                let cert = names
                    .auto
                    .filter(|_| raw.text(cert).is_empty())
                    .unwrap_or(cert);
                return refuse(format!(
                    "--{flag} \"{url}\" is plaintext, but --{cert} enables TLS; use https://, or \
                     remove --{cert}"
                ));
            }
        }
    }
    Ok(())
}

fn require_ca(names: &Names, tls: &PortTls) -> Result<(), UsageError> {
    if tls.trusted_ca_file.is_none() {
        return refuse(format!(
            "--{} needs --{}: this port uses mutual TLS, which requires a CA to verify callers",
            names.cert, names.ca
        ));
    }
    Ok(())
}

fn is_given(raw: &Raw, flag: &str) -> bool {
    !matches!(raw.text(flag), "" | "false")
}

fn file(raw: &Raw, flag: &str) -> Option<PathBuf> {
    let text = raw.text(flag);
    (!text.is_empty()).then(|| PathBuf::from(text))
}

fn refuse<T>(message: impl Into<String>) -> Result<T, UsageError> {
    Err(UsageError::invalid(message))
}
