//! Creates the certificates of a test cluster that uses mutual TLS on loopback.

use crate::{packages, shell};
use anyhow::Result;
use std::path::Path;

/// The certificates are valid for this host name, and for `127.0.0.1`.
pub const HOST: &str = "members.test";

/// Writes new P-256 keys and certificates to `dir`. The CA `ca` issues `server`, `client` and
/// `proxy`, and the CA `peer-ca` issues `peer`. Each name has a `.key` and a `.crt` file.
pub fn create(dir: &Path) -> Result<()> {
    packages::need("openssl", "openssl")?;
    std::fs::create_dir_all(dir)?;
    let extensions =
        format!("subjectAltName=IP:127.0.0.1,DNS:{HOST}\nextendedKeyUsage=serverAuth,clientAuth\n");
    std::fs::write(dir.join("extensions"), extensions)?;
    let openssl = |line: &str| {
        let args = line.split(' ').map(|arg| match arg.strip_prefix("./") {
            Some(file) => dir.join(file).to_string_lossy().into_owned(),
            None => arg.to_owned(),
        });
        let args = Vec::from_iter(args);
        shell::output("openssl", &Vec::from_iter(args.iter().map(String::as_str)))
    };
    let request = |name: &str| {
        // `etcd grpc-proxy` rejects its own certificate if that has a common name.
        let field = if name == "proxy" { "O" } else { "CN" };
        format!(
            "req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout ./{name}.key \
             -subj /{field}={name}"
        )
    };
    for ca in ["ca", "peer-ca"] {
        openssl(&format!("{} -x509 -days 2 -out ./{ca}.crt", request(ca)))?;
    }
    for name in ["server", "client", "proxy", "peer"] {
        let ca = if name == "peer" { "peer-ca" } else { "ca" };
        openssl(&format!("{} -out ./request", request(name)))?;
        openssl(&format!(
            "x509 -req -in ./request -CA ./{ca}.crt -CAkey ./{ca}.key -CAcreateserial -days 2 \
             -extfile ./extensions -out ./{name}.crt"
        ))?;
    }
    Ok(())
}

/// Returns the flags with which a member requires these certificates from clients and peers.
pub fn member_flags(dir: &Path) -> Vec<String> {
    let dir = dir.display();
    let flags = [("", "server", "ca"), ("peer-", "peer", "peer-ca")].map(|(port, name, ca)| {
        [
            format!("--{port}cert-file={dir}/{name}.crt"),
            format!("--{port}key-file={dir}/{name}.key"),
            format!("--{port}trusted-ca-file={dir}/{ca}.crt"),
            format!("--{port}client-cert-auth=true"),
        ]
    });
    flags.concat()
}
