//! Breaks the connections between the members of a cluster on loopback, and their DNS.
//!
//! It changes the firewall and the mounts, so the process must have namespaces of its own. Each
//! peer connection is marked with one bit for each of its two members. Clients are not affected.

use anyhow::Result;
use quorate_support::certificates::HOST;
use quorate_support::cluster::Server;
use quorate_support::{shell, wrappers};
use std::path::{Path, PathBuf};

const FIRST_GROUP: usize = 61_000;
/// The mark of the connections that are opened after [`Network::sever`].
const NEW: usize = 0x100;

pub struct Network {
    /// The file that is mounted at `/etc/hosts`.
    hosts: PathBuf,
}

fn run(line: &str) -> Result<()> {
    shell::output("sh", &["-c", line]).map(drop)
}

/// Returns the firewall's condition for the peer connections of a member.
fn of_member(slot: usize) -> String {
    format!("-m connmark --mark {0}/{0}", 1 << slot)
}

impl Network {
    /// Sets up the namespaces. Returns `server`, wrapped so that its connections can be recognized.
    pub fn create(server: &Server, dir: &Path, peer_ports: &[u16]) -> Result<(Self, Server)> {
        run("ip link set lo up")?;
        let ports = Vec::from_iter(peer_ports.iter().map(u16::to_string)).join(",");
        for (slot, port) in peer_ports.iter().enumerate() {
            let group = FIRST_GROUP + slot;
            let calls = format!("-m owner --gid-owner {group} -m multiport --dports {ports}");
            for condition in [calls, format!("--dport {port}")] {
                mark_new_connections(&condition, 1 << slot)?;
            }
        }
        let hosts = dir.join("hosts");
        std::fs::write(&hosts, format!("127.0.0.1 localhost {HOST}\n"))?;
        let resolver = dir.join("resolv.conf");
        std::fs::write(&resolver, "nameserver 127.0.0.1\n")?;
        run(&format!("mount --bind {hosts:?} /etc/hosts"))?;
        run(&format!("mount --bind {resolver:?} /etc/resolv.conf"))?;
        run("iptables -w -A OUTPUT -p udp --dport 53 -j MARK --set-mark 53")?;
        run("iptables -w -A INPUT -m mark --mark 53 -j DROP")?;
        let server = wrappers::in_own_group(server, dir, FIRST_GROUP)?;
        Ok((Self { hosts }, server))
    }

    /// Makes every lookup of a peer's name time out.
    pub fn silence_dns(&self) -> Result<()> {
        Ok(std::fs::write(&self.hosts, "127.0.0.1 localhost\n")?)
    }

    /// Drops all packets between a member and its peers while `during` runs.
    pub fn isolate(&self, slot: usize, during: impl FnOnce()) -> Result<()> {
        let rule = format!("INPUT {} -j DROP", of_member(slot));
        run(&format!("iptables -w -A {rule}"))?;
        during();
        run(&format!("iptables -w -D {rule}"))
    }

    /// Applies a firewall target to the open peer connections of a member. New connections work.
    pub fn sever(&self, slot: usize, target: &str) -> Result<()> {
        mark_new_connections("", NEW)?;
        let bit = 1 << slot;
        let open = format!("-m connmark --mark {bit}/{}", bit | NEW);
        run(&format!(
            "iptables -w -A INPUT -p tcp {open} ! --tcp-flags RST RST -j {target}"
        ))
    }

    /// Limits the peer traffic of a member to 1 MB/s.
    pub fn throttle(&self, slot: usize) -> Result<()> {
        run("ip link set lo mtu 1500")?;
        run("tc qdisc add dev lo root handle 1: htb")?;
        run("tc class add dev lo parent 1: classid 1:1 htb rate 8mbit")?;
        run("tc qdisc add dev lo parent 1:1 tbf rate 8mbit burst 128k latency 20ms")?;
        run(&format!(
            "iptables -w -t mangle -A POSTROUTING {} -j CLASSIFY --set-class 1:1",
            of_member(slot)
        ))
    }
}

fn mark_new_connections(condition: &str, mark: usize) -> Result<()> {
    run(&format!(
        "iptables -w -t mangle -A OUTPUT -p tcp --syn {condition} -j CONNMARK --or-mark {mark}"
    ))
}
