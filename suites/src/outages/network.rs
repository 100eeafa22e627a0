//! Delays, drops and limits the packets between the members of a cluster on loopback, and breaks
//! their DNS.
//!
//! It changes the firewall and the mounts, so the process must have namespaces of its own. Each
//! peer packet is marked with its sender and its receiver. Those rules do not affect clients.

use super::scenario::Setting;
use anyhow::{Context, Result, ensure};
use quorate_support::certificates::HOST;
use quorate_support::process::Process;
use quorate_support::shell;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The member `mN` must run with this group ID plus N, which identifies its connections.
pub const FIRST_GROUP: usize = 61_000;
/// The connection mark of those that are opened after [`Network::sever`].
const NEW: usize = 1 << 16;
/// The packet mark of all peer traffic.
const PEER: usize = 1 << 17;

pub struct Network {
    /// The file that is mounted at `/etc/hosts`.
    hosts: PathBuf,
    is_throttled: bool,
    /// `suites/go/delay`, which runs for as long as this value exists.
    _delayer: Option<Process>,
}

/// Returns the mark of the connections that a member opens, and of the packets that it sends.
const fn source(slot: usize) -> usize {
    1 << slot
}

/// Returns the mark of the connections that a member accepts, and of the packets that it receives.
const fn destination(slot: usize) -> usize {
    1 << (8 + slot)
}

fn marked(bits: usize) -> String {
    format!("-m mark --mark {bits}/{bits}")
}

fn run(line: &str) -> Result<()> {
    shell::output("sh", &["-c", line]).map(drop)
}

/// Applies all rules to a table in one step.
fn apply(table: &str, rules: &[String]) -> Result<()> {
    let text = format!("*{table}\n{}\nCOMMIT\n", rules.join("\n"));
    let script = "printf %s \"$0\" | iptables-restore --wait --noflush";
    shell::output("sh", &["-c", script, &text]).map(drop)
}

impl Network {
    /// Sets up the namespaces. `delayer` is the program that delays packets.
    pub fn create(setting: &Setting, dir: &Path, ports: &[u16], delayer: &Path) -> Result<Self> {
        run("ip link set lo up")?;
        apply("mangle", &marking_rules(ports))?;

        let hosts = dir.join("hosts");
        let resolver = dir.join("resolv.conf");
        std::fs::write(&hosts, format!("127.0.0.1 localhost {HOST}\n"))?;
        std::fs::write(&resolver, "nameserver 127.0.0.1\n")?;
        run(&format!("mount --bind {hosts:?} /etc/hosts"))?;
        run(&format!("mount --bind {resolver:?} /etc/resolv.conf"))?;

        let mut rules = vec![
            "-A INPUT -p udp --dport 53 -j DROP".to_owned(),
            "-N cuts".to_owned(),
            "-A INPUT -j cuts".to_owned(),
        ];
        let peers = marked(PEER);
        if setting.loss_per_mille > 0 {
            let share = f64::from(setting.loss_per_mille) / 1000.0;
            let some = format!("-m statistic --mode random --probability {share}");
            rules.push(format!("-A INPUT {peers} {some} -j DROP"));
        }
        let delay_ms = setting.distance.one_way_ms();
        let delayer = (delay_ms > 0).then(|| start_delayer(delayer, delay_ms));
        if delayer.is_some() {
            rules.push(format!("-A INPUT {peers} -j NFQUEUE"));
        }
        apply("filter", &rules)?;

        Ok(Self {
            hosts,
            is_throttled: false,
            _delayer: delayer.transpose()?,
        })
    }

    /// Makes every lookup of a peer's name time out.
    pub fn silence_dns(&self) -> Result<()> {
        Ok(std::fs::write(&self.hosts, "127.0.0.1 localhost\n")?)
    }

    /// Drops all packets from and to an address. [`Network::reconnect`] does not undo that.
    pub fn remove_host(address: &str) -> Result<()> {
        let rules = ["-s", "-d"].map(|end| format!("-I INPUT {end} {address} -j DROP"));
        apply("filter", &rules)
    }

    /// Drops the packets of each pair of a sender and a receiver. `None` stands for every member.
    pub fn cut(&self, links: &[(Option<usize>, Option<usize>)]) -> Result<()> {
        let rules = links.iter().map(|(from, to)| {
            let bits = PEER | from.map_or(0, source) | to.map_or(0, destination);
            format!("-A cuts {} -j DROP", marked(bits))
        });
        apply("filter", &Vec::from_iter(rules))
    }

    /// Applies a firewall target to the open peer connections of a member. New connections work.
    pub fn sever(&self, slot: usize, target: &str) -> Result<()> {
        let mark_new = format!("-A OUTPUT -p tcp --syn -j CONNMARK --or-mark {NEW}");
        apply("mangle", &[mark_new])?;

        let rules = [source(slot), destination(slot)].map(|bit| {
            let open = format!("-m connmark --mark {bit}/{}", bit | NEW);
            format!("-A cuts -p tcp {open} ! --tcp-flags RST RST -j {target}")
        });
        apply("filter", &rules)
    }

    /// Limits the peer traffic of a member, in both directions together.
    pub fn throttle(&mut self, slot: usize, mbit_per_s: u32) -> Result<()> {
        let rate = format!("rate {mbit_per_s}mbit");
        run(&format!(
            "ip link set lo mtu 1500 && tc qdisc add dev lo root handle 1: htb \
             && tc class add dev lo parent 1: classid 1:1 htb {rate} \
             && tc qdisc add dev lo parent 1:1 tbf {rate} burst 128k latency 20ms"
        ))?;
        self.is_throttled = true;

        let rules = [source(slot), destination(slot)]
            .map(|bit| format!("-A POSTROUTING {} -j CLASSIFY --set-class 1:1", marked(bit)));
        apply("mangle", &rules)
    }

    /// Undoes every cut and limit.
    pub fn reconnect(&mut self) -> Result<()> {
        apply("filter", &["-F cuts".to_owned()])?;
        if std::mem::take(&mut self.is_throttled) {
            apply("mangle", &["-F POSTROUTING".to_owned()])?;
            run("tc qdisc del dev lo root")?;
        }
        Ok(())
    }
}

/// Returns the rules that mark each connection to these peer ports, and then each of its packets.
fn marking_rules(ports: &[u16]) -> Vec<String> {
    let all_ports = Vec::from_iter(ports.iter().map(u16::to_string)).join(",");

    let mut rules = Vec::new();
    for (slot, port) in ports.iter().enumerate() {
        let group = FIRST_GROUP + slot;
        let opens = format!("-m owner --gid-owner {group} -m multiport --dports {all_ports}");
        let accepts = format!("--dport {port}");
        let ends = [
            (opens, source(slot), destination(slot)),
            (accepts, destination(slot), source(slot)),
        ];

        for (condition, bit, reverse) in ends {
            rules.push(format!(
                "-A OUTPUT -p tcp --syn {condition} -j CONNMARK --or-mark {bit}"
            ));
            for (direction, mark) in [("ORIGINAL", bit | PEER), ("REPLY", reverse | PEER)] {
                rules.push(format!(
                    "-A OUTPUT -m connmark --mark {bit}/{bit} -m conntrack --ctdir {direction} \
                     -j MARK --or-mark {mark}"
                ));
            }
        }
    }
    rules
}

fn start_delayer(program: &Path, delay_ms: u32) -> Result<Process> {
    let mut command = Command::new(program);
    command.arg(format!("--delay={delay_ms}ms"));
    let mut process = Process::spawn(command.stdout(Stdio::piped()))?;

    let output = process.stdout.take().context("no output")?;
    let is_ready = BufReader::new(output).lines().next().is_some();
    ensure!(is_ready, "delaying packets needs the kernel's NFQUEUE");
    Ok(process)
}
