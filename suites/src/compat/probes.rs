//! Comparisons that need TLS, an expired token, or etcd's Go client.

use anyhow::{Result, ensure};
use quorate_support::cluster::{Cluster, Server};
use quorate_support::{etcd, shell};
use std::path::Path;

const USERS: [&str; 7] = [
    "user add root:r",
    "user grant-role root root",
    "user add ada:a",
    "role add reader",
    "role grant-permission reader read k",
    "user grant-role ada reader",
    "auth enable",
];
/// The TLS flags besides the certificate and the key.
const TLS_FLAGS: [&str; 3] = [
    "",
    "--trusted-ca-file=DIR/ca.crt",
    "--trusted-ca-file=DIR/ca.crt --client-cert-auth",
];
/// The error messages with which a server rejects a caller.
const REJECTIONS: [&str; 2] = ["user name is empty", "permission denied"];

/// A function that probes one server, and returns one line for each request and its result.
type Observe = fn(&mut Cluster, &Path) -> Result<Vec<String>>;

/// Compares who may read and write, for every set of TLS flags and with an expired token.
pub fn auth(servers: [&Server; 2], dir: &Path, port: u16) -> Result<usize> {
    eprintln!("compat: auth matrix");
    std::fs::create_dir_all(dir)?;
    probe("certificates", &dir.to_string_lossy())?;
    compare(servers, dir, port, |cluster, dir| {
        for line in USERS {
            let rejected = etcdctl(&format!("--endpoints={} {line}", cluster.endpoint(0)))?;
            ensure!(rejected.is_none(), "etcdctl {line}: {rejected:?}");
        }
        let mut lines = Vec::new();
        for flags in TLS_FLAGS {
            lines.extend(callers(cluster, dir, flags)?);
        }
        let tokens = "--auth-token=jwt,sign-method=ES256,priv-key=DIR/server.key,ttl=6s";
        restart(cluster, dir, tokens)?;
        lines.extend(probe("expiry", &cluster.endpoint(0))?);
        Ok(lines)
    })
}

/// Compares who is admitted with each generated certificate chain, and as which user.
///
/// Quorate may deny a client that etcd admits only for a reason that the manual lists. The names of
/// those chains contain `!`.
pub fn certificates(servers: [&Server; 2], dir: &Path, port: u16) -> Result<usize> {
    eprintln!("compat: certificates");
    std::fs::create_dir_all(dir)?;
    chains(&["create", &dir.to_string_lossy()])?;
    let [theirs, ours] = observe_both(servers, dir, port, |cluster, dir| {
        let plain = cluster.endpoint(0);
        let mut lines = vec![USERS[0].to_owned(), USERS[1].to_owned()];
        for user in ["ada", "zoë"] {
            lines.push(format!("user add {user} --no-password"));
            lines.push(format!("role add {user}"));
            lines.push(format!("role grant-permission {user} read {user}"));
            lines.push(format!("user grant-role {user} {user}"));
        }
        for line in lines.iter().map(String::as_str).chain(["auth enable"]) {
            let rejected = etcdctl(&format!("--endpoints={plain} {line}"))?;
            ensure!(rejected.is_none(), "etcdctl {line}: {rejected:?}");
        }
        let secure = format!("127.0.0.1:{}", cluster.port(0) + 2);
        let tls = format!(
            "--listen-client-urls=http://{plain},https://{secure} --cert-file=DIR/server.crt \
             --key-file=DIR/server.key --trusted-ca-file=DIR/trusted.crt --client-cert-auth \
             --client-crl-file=DIR/revoked.crl"
        );
        restart(cluster, dir, &tls)?;
        chains(&["connect", &dir.to_string_lossy(), &secure])
    })?;
    let mut wrong = 0;
    for (theirs, ours) in theirs.iter().zip(&ours) {
        if theirs != ours && !(ours.contains('!') && ours.ends_with(": denied")) {
            println!("etcd:    {theirs}\nquorate: {ours}");
            wrong += 1;
        }
    }
    ensure!(
        wrong == 0,
        "{wrong} certificate chains have another result than on etcd"
    );
    for outcome in ["denied", "user root", "user ada", "user zoë"] {
        let count = ours.iter().filter(|line| line.ends_with(outcome)).count();
        println!("certificates: {outcome}: {count} chains");
        ensure!(count > 0, "no chain has this result, so the setup is wrong");
    }
    Ok(ours.len())
}

/// Compares the handling of canceled calls, and of 20,000 leases on one connection.
pub fn go_client(servers: [&Server; 2], dir: &Path, port: u16) -> Result<usize> {
    eprintln!("compat: etcd's Go client");
    compare(servers, dir, port, |cluster, _| {
        let endpoint = cluster.endpoint(0);
        let lines = [probe("cancel", &endpoint)?, probe("leases", &endpoint)?].concat();
        println!("{}", lines.join("\n"));
        Ok(lines)
    })
}

/// Checks that `observe` gives the same lines for etcd and Quorate, and returns their number.
fn compare(servers: [&Server; 2], dir: &Path, port: u16, observe: Observe) -> Result<usize> {
    let [theirs, ours] = observe_both(servers, dir, port, observe)?;
    let etcd = theirs.join("\n");
    let quorate = ours.join("\n");
    ensure!(theirs == ours, "--- etcd\n{etcd}\n--- quorate\n{quorate}");
    Ok(ours.len())
}

fn observe_both(
    servers: [&Server; 2],
    dir: &Path,
    port: u16,
    observe: Observe,
) -> Result<[Vec<String>; 2]> {
    let [theirs, ours] = servers.map(|server| {
        observe(
            &mut Cluster::start(server, &dir.join(server.name), port)?,
            dir,
        )
    });
    Ok([theirs?, ours?])
}

/// Reads and writes with each certificate, with and without a password.
fn callers(cluster: &mut Cluster, dir: &Path, flags: &str) -> Result<Vec<String>> {
    let plain = cluster.endpoint(0);
    let secure = format!("https://127.0.0.1:{}", cluster.port(0) + 2);
    let tls = format!(
        "--listen-client-urls=http://{plain},{secure} --cert-file=DIR/server.crt \
         --key-file=DIR/server.key {flags}"
    );
    restart(cluster, dir, &tls)?;
    let mut lines = Vec::new();
    for name in ["root", "ada", "stranger"] {
        for call in [
            "get k",
            "put k v",
            "get k --user=ada:a",
            "put k v --user=ada:a",
        ] {
            let line =
                format!("--cacert=DIR/ca.crt --cert=DIR/{name}.crt --key=DIR/{name}.key {call}");
            let outcome = etcdctl(&format!("--endpoints={secure} {}", within(dir, &line)))?;
            lines.push(format!(
                "[{flags}] CN={name} {call}: {}",
                outcome.unwrap_or("OK")
            ));
        }
    }
    Ok(lines)
}

fn within(dir: &Path, line: &str) -> String {
    line.replace("DIR", &dir.to_string_lossy())
}

/// Restarts the first member with more flags.
fn restart(cluster: &mut Cluster, dir: &Path, flags: &str) -> Result<()> {
    cluster.kill(0);
    let flags = flags.split_whitespace().map(|flag| within(dir, flag));
    cluster.spawn(0, &Vec::from_iter(flags))?;
    cluster.wait_healthy()
}

/// Returns the reason if the server rejects the caller. Any other failure is an error.
fn etcdctl(line: &str) -> Result<Option<&'static str>> {
    let timeouts = ["--dial-timeout=20s", "--command-timeout=20s"];
    let args = Vec::from_iter(line.split(' ').chain(timeouts));
    let Err(error) = shell::output(&etcd::oracle()?.etcdctl.to_string_lossy(), &args) else {
        return Ok(None);
    };
    let message = format!("{error:#}");
    let reason = REJECTIONS.into_iter().find(|it| message.contains(it));
    reason.map(Some).ok_or(error)
}

fn probe(name: &str, argument: &str) -> Result<Vec<String>> {
    let printed = shell::output(&etcd::client("probe")?.to_string_lossy(), &[name, argument])?;
    Ok(printed.lines().map(str::to_owned).collect())
}

fn chains(args: &[&str]) -> Result<Vec<String>> {
    let printed = shell::output(&etcd::client("chains")?.to_string_lossy(), args)?;
    Ok(printed.lines().map(str::to_owned).collect())
}
