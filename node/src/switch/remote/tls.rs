//! Checks that a client with the `--switch-*` files could use either store.

use super::{CALL_TIMEOUT, tls_for};
use crate::switch::Fault;
use quorate_api::client::Endpoint;
use quorate_api::tls::reason::explain_io;
use quorate_api::tls::{ClientTls, Material};
use quorate_member::tls::Port;
use std::collections::BTreeSet;
use std::io;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

/// Enough for any certificate chain, so that neither side of a local handshake blocks.
const HANDSHAKE_BYTES: usize = 1 << 20;

pub(super) async fn check_etcd(
    url: &str,
    material: &Material,
    names: &BTreeSet<String>,
) -> Result<(), Fault> {
    let endpoint = Endpoint::parse(url).map_err(Fault::Other)?;
    for name in names {
        let material = Material {
            server_name: Some(name.clone()),
            ..material.clone()
        };
        let Some(tls) = tls_for(url, &material)? else {
            break;
        };
        let dialed = tls.dial(
            endpoint.host().to_owned(),
            endpoint.port().unwrap_or_default(),
        );
        if let Err(error) = timeout(CALL_TIMEOUT, dialed)
            .await
            .unwrap_or_else(|elapsed| Err(elapsed.into()))
        {
            return Err(Fault::Other(format!(
                "a client that dials {name:?} cannot pass through to {url}: {error}. etcd's \
                 certificate must cover the names that clients dial"
            )));
        }
    }
    Ok(())
}

pub(super) async fn check_own(
    port: &Port,
    material: &Material,
    names: &BTreeSet<String>,
) -> Result<(), Fault> {
    for name in names {
        if let Err(error) = shake_hands(port, material, name).await {
            return Err(Fault::Other(format!(
                "a client of etcd that dials {name:?} cannot connect to this member: {error}"
            )));
        }
    }
    Ok(())
}

/// Runs a handshake in memory, because the client port itself leads to etcd.
async fn shake_hands(port: &Port, material: &Material, name: &str) -> io::Result<()> {
    let tls = ClientTls::new(material).map_err(io::Error::other)?;
    let (near, far) = tokio::io::duplex(HANDSHAKE_BYTES);
    let (client, server) = tokio::join!(
        tls.handshake(name, near),
        TlsAcceptor::from(port.server()).accept(far)
    );
    client.map_err(|error| {
        io::Error::other(format!(
            "it rejects --cert-file, which must cover that name and come from the CA in \
             --switch-cacert ({error})"
        ))
    })?;
    server.map(drop).map_err(|error| {
        io::Error::other(format!(
            "this member rejects --switch-cert, whose CA must be in --trusted-ca-file ({})",
            explain_io(&error)
        ))
    })
}
