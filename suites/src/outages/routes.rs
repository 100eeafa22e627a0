//! Starts the load balancers and proxies between clients and members.
//!
//! A new kind of route needs a variant of `Route`, an arm in [`Routes::open`], and a place among
//! the choices of `seed`.

use super::scenario::{Program, Route, Setting};
use super::tools::Tools;
use anyhow::{Context, Result};
use quorate_support::cluster::Cluster;
use quorate_support::process::Process;
use quorate_support::{shell, wait};
use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const FIRST_PORT: u16 = 3000;
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Where the clients of a route connect.
#[derive(Clone)]
pub struct Entrance {
    pub endpoints: Vec<String>,
    /// Whether a program in between presents the client certificate, so that clients need no TLS.
    pub ends_tls: bool,
}

/// The routes of one round. Dropping the value stops their programs.
pub struct Routes {
    entrances: BTreeMap<Route, Entrance>,
    processes: Vec<Process>,
}

/// The cluster that the routes lead to.
pub struct Target<'a> {
    pub cluster: &'a Cluster,
    pub leader: usize,
    pub setting: &'a Setting,
    pub tools: &'a Tools,
}

impl Routes {
    pub const fn new() -> Self {
        Self {
            entrances: BTreeMap::new(),
            processes: Vec::new(),
        }
    }

    /// Returns the entrance of a route, and starts its program if that does not run yet.
    pub fn entrance(&mut self, route: Route, target: &Target) -> Result<Entrance> {
        if let Some(known) = self.entrances.get(&route) {
            return Ok(known.clone());
        }

        let entrance = self.open(route, target)?;
        self.entrances.insert(route, entrance.clone());
        Ok(entrance)
    }

    fn open(&mut self, route: Route, target: &Target) -> Result<Entrance> {
        let cluster = target.cluster;
        let of_role = |role: usize| cluster.endpoint((target.leader + role) % cluster.size());
        let port = FIRST_PORT + u16::try_from(self.processes.len())?;

        let endpoints = match route {
            Route::Member(role) => vec![of_role(role.0)],
            Route::AllMembers => Vec::from_iter((0..cluster.size()).map(of_role)),
            Route::Balancer => {
                self.start("haproxy", balancer(port, target)?, port, cluster.dir())?
            }
            Route::Proxy(role) => {
                let command = proxy(port, &of_role(role.0), target);
                self.start("grpc-proxy", command, port, cluster.dir())?
            }
            Route::Http2(program, role) => {
                let members = Vec::from_iter((role.0..).take(cluster.size()).map(of_role));
                let (name, command) = match program {
                    Program::Haproxy => ("haproxy-h2", haproxy(port, &members, cluster)?),
                    Program::Nginx => ("nginx", nginx(port, &members, cluster)?),
                };
                self.start(name, command, port, cluster.dir())?
            }
        };
        Ok(Entrance {
            endpoints,
            ends_tls: matches!(route, Route::Proxy(_) | Route::Http2(..)),
        })
    }

    /// Starts a program, waits until it listens, and returns its endpoints.
    fn start(
        &mut self,
        name: &str,
        mut command: Command,
        port: u16,
        dir: &Path,
    ) -> Result<Vec<String>> {
        let log = dir.join(name).with_extension("log");
        self.processes
            .push(Process::spawn_server(&mut command, &log)?);

        // A probing connection would still be on its way to a member when the clients connect.
        let listener = format!(":{port:04X} 00000000:0000 0A");
        wait::try_until(&format!("{name} to listen"), START_TIMEOUT, || {
            Ok(shell::read(Path::new("/proc/net/tcp"))?.contains(&listener))
        })
        .with_context(|| format!("see {}", log.display()))?;
        Ok(vec![format!("127.0.0.1:{port}")])
    }
}

fn balancer(port: u16, target: &Target) -> Result<Command> {
    let cluster = target.cluster;
    let mut config = format!(
        "global\n maxconn 2000\n nbthread 1\n\
         listen members\n mode tcp\n bind 127.0.0.1:{port}\n balance roundrobin\n\
         retries 3\n option redispatch\n\
         timeout connect 2s\n timeout check 2s\n timeout client 1h\n timeout server 1h\n\
         default-server check inter 1s fall 2 rise 1\n"
    );
    if target.setting.checks_readiness {
        config += "option httpchk GET /readyz\n";
    }
    for slot in 0..cluster.size() {
        let endpoint = cluster.endpoint(slot);
        let health = cluster.health_port(slot);
        config += &format!("server m{slot} {endpoint} port {health}\n");
    }

    configured(
        "haproxy -db -f",
        &cluster.dir().join("haproxy.cfg"),
        &config,
    )
}

/// Returns HAProxy in HTTP/2 mode. It prefers the first member.
fn haproxy(port: u16, members: &[String], cluster: &Cluster) -> Result<Command> {
    let protocol = cluster.certificates().map_or("proto h2".to_owned(), |dir| {
        let dir = dir.display();
        format!("ssl alpn h2 ca-file {dir}/ca.crt crt {dir}/proxy.crt")
    });

    let mut config = format!(
        "global\n maxconn 2000\n nbthread 1\n ssl-load-extra-del-ext\n\
         listen members\n mode http\n bind 127.0.0.1:{port} proto h2\n\
         retries 3\n option redispatch\n\
         timeout connect 2s\n timeout client 1h\n timeout server 1h\n"
    );
    for (number, member) in members.iter().enumerate() {
        let backup = if number == 0 { "" } else { "backup" };
        config += &format!("server m{number} {member} {protocol} {backup} ");
        config += "check inter 1s fall 2 rise 1\n";
    }

    configured(
        "haproxy -db -f",
        &cluster.dir().join("haproxy-h2.cfg"),
        &config,
    )
}

/// Returns nginx as a gRPC proxy. It prefers the first member.
fn nginx(port: u16, members: &[String], cluster: &Cluster) -> Result<Command> {
    let pass = cluster
        .certificates()
        .map_or("grpc://members;".to_owned(), |dir| {
            let dir = dir.display();
            format!(
                "grpcs://members; grpc_ssl_certificate {dir}/proxy.crt; \
             grpc_ssl_certificate_key {dir}/proxy.key;"
            )
        });
    let backups = members[1..].iter().map(|it| format!("server {it} backup;"));
    let backups = String::from_iter(backups);

    let config = format!(
        "daemon off; master_process off; pid {dir}/nginx.pid; events {{}}\n\
         http {{ access_log off; client_max_body_size 0;\n\
         client_body_timeout 1h; grpc_read_timeout 1h; grpc_send_timeout 1h;\n\
         upstream members {{ server {first} fail_timeout=1s; {backups} keepalive 32; }}\n\
         server {{ listen 127.0.0.1:{port} http2; location / {{ grpc_pass {pass} }} }} }}\n",
        dir = cluster.dir().display(),
        first = members[0],
    );
    configured(
        "nginx -e stderr -c",
        &cluster.dir().join("nginx.conf"),
        &config,
    )
}

/// Writes a configuration file, and returns the command `line` with its path at the end.
fn configured(line: &str, file: &Path, config: &str) -> Result<Command> {
    std::fs::write(file, config)?;

    let mut words = line.split(' ');
    let mut command = Command::new(words.next().context("no program")?);
    command.args(words).arg(file);
    Ok(command)
}

fn proxy(port: u16, member: &str, target: &Target) -> Command {
    let data = target.cluster.dir().join("proxy");
    let mut command = Command::new(&target.tools.etcd);
    command.args(["grpc-proxy", "start", "--endpoints", member]);
    command.arg(format!("--listen-addr=127.0.0.1:{port}"));
    command.arg("--data-dir").arg(data);

    if let Some(dir) = target.cluster.certificates() {
        command.arg("--cacert").arg(dir.join("ca.crt"));
        command.arg("--cert").arg(dir.join("proxy.crt"));
        command.arg("--key").arg(dir.join("proxy.key"));
    }
    command
}
