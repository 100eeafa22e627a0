//! Runs the procedures of etcd's administrators against etcd, and against Quorate under the name
//! `etcd`. Both must succeed.

use anyhow::{Context, Result, ensure};
use quorate_support::cluster::{Cluster, Layout, Server};
use quorate_support::wrappers::on_a_volume;
use quorate_support::{certificates, etcd, shell, wait};
use serde_json::Value;
use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(30);

type Runbook = fn(&Admin<'_>) -> Result<()>;

const ALL: [(&str, Runbook); 8] = [
    ("backup job", backup_job),
    ("old client", old_client),
    ("defragment", defragment),
    ("full disk", full_disk),
    ("peer TLS", peer_tls),
    ("new address", new_address),
    ("remove itself", remove_itself),
    ("failover", failover),
];

struct Admin<'a> {
    server: Server,
    etcdctl: &'a Path,
    /// The program that restores a snapshot for this server.
    restorer: PathBuf,
    dir: PathBuf,
    port: u16,
}

/// Runs the administration procedures against both servers, and returns how many have run.
pub fn run(etcdctl: &Path, [etcd, quorate]: [&Server; 2], dir: &Path, port: u16) -> Result<usize> {
    let link = dir.join("bin/etcd");
    let program = quorate.program.canonicalize()?;
    fs::create_dir_all(dir.join("bin"))?;
    symlink(&program, &link)?;
    let servers = [
        (etcd.name, etcd.program.clone(), etcd::etcdutl()?),
        (quorate.name, link, program),
    ];
    for (title, runbook) in ALL {
        eprintln!("compat: runbooks: {title}");
        for (name, program, restorer) in servers.clone() {
            let admin = Admin {
                server: Server {
                    name,
                    program,
                    ..etcd.clone()
                },
                etcdctl,
                restorer,
                dir: dir.join("runbook"),
                port,
            };
            runbook(&admin).with_context(|| format!("{title} on {name}"))?;
        }
    }
    Ok(ALL.len())
}

fn output(program: &Path, line: &str) -> Result<String> {
    shell::output(&program.to_string_lossy(), &Vec::from_iter(line.split(' ')))
}

impl Admin<'_> {
    fn start(&self, server: &Server, members: usize, flags: &str) -> Result<Cluster> {
        let layout = Layout {
            members,
            ..Layout::default()
        };
        Cluster::start_as(server, &self.dir, self.port, flags, layout)
    }

    fn ctl(&self, cluster: &Cluster, slot: usize, line: &str) -> Result<String> {
        let endpoint = cluster.endpoint(slot);
        let line = format!("{line} --command-timeout=30s --endpoints={endpoint}");
        output(self.etcdctl, &line)
    }

    /// Retries a membership change, which is rejected while peer connections are new.
    fn insist(&self, cluster: &Cluster, slot: usize, line: &str) -> Result<()> {
        wait::try_until(line, PATIENCE, || match self.ctl(cluster, slot, line) {
            Err(error) if error.to_string().contains("unhealthy cluster") => Ok(false),
            result => result.map(|_| true),
        })
    }

    fn status(&self, cluster: &Cluster, slot: usize) -> Result<Value> {
        let printed = self.ctl(cluster, slot, "endpoint status --write-out=json")?;
        Ok(serde_json::from_str::<Value>(&printed)?[0]["Status"].take())
    }

    fn id(&self, cluster: &Cluster, slot: usize) -> Result<String> {
        let id = self.status(cluster, slot)?["header"]["member_id"].as_u64();
        Ok(format!("{:x}", id.context("no member ID")?))
    }

    fn leader(&self, cluster: &Cluster) -> Result<usize> {
        let leads = |status: Value| status["leader"] == status["header"]["member_id"];
        let found = (0..3).find(|slot| self.status(cluster, *slot).is_ok_and(leads));
        found.context("no leader")
    }

    /// Saves a snapshot, and checks that etcdutl finds one key in it.
    fn save(&self, cluster: &Cluster) -> Result<String> {
        let file = self.dir.join("snapshot").display().to_string();
        self.ctl(cluster, 0, &format!("snapshot save {file}"))?;
        let status = output(
            &etcd::etcdutl()?,
            &format!("snapshot status -w json {file}"),
        )?;
        ensure!(status.contains(r#""totalKey":1,"#), "{status}");
        Ok(file)
    }
}

fn backup_job(admin: &Admin<'_>) -> Result<()> {
    let mut cluster = admin.start(&admin.server, 1, "")?;
    admin.ctl(&cluster, 0, "put a saved")?;
    let file = admin.save(&cluster)?;
    let restorer = admin.restorer.to_string_lossy();
    let script = r#"mount -t tmpfs none "$2" && "$0" snapshot restore "$1" --data-dir "$2""#;
    let target = cluster.data(0).display().to_string();
    let args = ["-rm", "sh", "-c", script, &restorer, &file, &target];
    shell::output("unshare", &args).context("restoring into a mount point")?;
    cluster.restore_as(&admin.server, &admin.restorer, &[&file])?;
    ensure!(admin.ctl(&cluster, 0, "get a")? == "a\nsaved\n");
    Ok(())
}

/// Checks that an old etcdctl works, which sends a URL as its `:authority`.
fn old_client(admin: &Admin<'_>) -> Result<()> {
    let cluster = admin.start(&admin.server, 1, "")?;
    let (_, etcdctl) = etcd::old()?;
    for line in ["endpoint status", "endpoint hashkv --cluster", "defrag"] {
        output(
            &etcdctl,
            &format!("{line} --endpoints=http://{}", cluster.endpoint(0)),
        )?;
    }
    Ok(())
}

fn defragment(admin: &Admin<'_>) -> Result<()> {
    let cluster = admin.start(&admin.server, 1, "--quota-backend-bytes=4000000")?;
    let put = format!("put a {}", "x".repeat(100_000));
    ensure!((0..1000).any(|_| admin.ctl(&cluster, 0, &put).is_err()));
    let revision = &admin.status(&cluster, 0)?["header"]["revision"];
    admin.ctl(&cluster, 0, &format!("compact --physical {revision}"))?;
    admin.ctl(&cluster, 0, "defrag")?;
    let size = admin.status(&cluster, 0)?["dbSize"].as_u64();
    ensure!(size.is_some_and(|it| it < 1_000_000), "dbSize is {size:?}");
    admin.ctl(&cluster, 0, "alarm disarm")?;
    admin.ctl(&cluster, 0, &put).map(drop)
}

/// Checks a member whose dedicated volume is filled by another program.
fn full_disk(admin: &Admin<'_>) -> Result<()> {
    let data = admin.dir.join("m0");
    let server = on_a_volume(&admin.server, &data)?;
    let cluster = admin.start(&server, 1, "")?;
    admin.ctl(&cluster, 0, "put a saved")?;
    // etcd cannot commit on a full disk, so make it store the write before the disk fills.
    admin.save(&cluster)?;
    let filler = format!("/proc/{}/root{}/filler", cluster.pid(0), data.display());
    ensure!(std::io::copy(&mut std::io::repeat(1), &mut File::create(filler)?).is_err());
    let file = admin.save(&cluster)?;
    let own = format!("snapshot save {file} --endpoints={}", cluster.endpoint(0));
    match admin.server.name {
        "etcd" => Ok(()),
        _ => output(&admin.restorer, &own).map(drop),
    }
}

/// Gives the members certificates, and then switches one at a time to an `https://` URL.
fn peer_tls(admin: &Admin<'_>) -> Result<()> {
    certificates::create(&admin.dir)?;
    let mut flags = certificates::member_flags(&admin.dir);
    flags.retain(|flag| flag.starts_with("--peer-"));
    let mut cluster = admin.start(&admin.server, 3, &flags.join(" "))?;
    for slot in 0..3 {
        let url = cluster.peer_url(slot).replace("http:", "https:");
        let update = format!(
            "member update {} --peer-urls={url}",
            admin.id(&cluster, slot)?
        );
        admin.insist(&cluster, (slot + 1) % 3, &update)?;
        restart_at(&mut cluster, slot, &url)?;
        (0..3).try_for_each(|slot| admin.ctl(&cluster, slot, "put a b").map(drop))?;
    }
    Ok(())
}

fn restart_at(cluster: &mut Cluster, slot: usize, url: &str) -> Result<()> {
    cluster.terminate(slot)?;
    let flags = [
        format!("--listen-peer-urls={url}"),
        format!("--initial-advertise-peer-urls={url}"),
        format!("--initial-cluster=m{slot}={url}"),
    ];
    cluster.spawn(slot, &flags)?;
    cluster.wait_healthy()
}

/// Restarts a member at a new peer URL, and then sends the `member update` to that member.
fn new_address(admin: &Admin<'_>) -> Result<()> {
    let mut cluster = admin.start(&admin.server, 3, "")?;
    let id = admin.id(&cluster, 2)?;
    let url = cluster.peer_url(3);
    restart_at(&mut cluster, 2, &url)?;
    admin.insist(
        &cluster,
        2,
        &format!("member update {id} --peer-urls={url}"),
    )?;
    ensure!(admin.ctl(&cluster, 2, "member list")?.contains(&url));
    Ok(())
}

fn remove_itself(admin: &Admin<'_>) -> Result<()> {
    // Test the removal of the leader, and then that of a follower.
    for distance in [0, 1] {
        let mut cluster = admin.start(&admin.server, 3, "")?;
        let slot = (admin.leader(&cluster)? + distance) % 3;
        let remove = format!("member remove {}", admin.id(&cluster, slot)?);
        // etcd can stop before it has sent its response. Quorate must always respond.
        let is_etcd_stopping = |error: &anyhow::Error| {
            admin.server.name == "etcd" && format!("{error:#}").contains("server stopped")
        };
        match admin.insist(&cluster, slot, &remove) {
            Err(error) if !is_etcd_stopping(&error) => return Err(error),
            _ => {}
        }
        wait::until("it exits", PATIENCE, || cluster.exit_status(slot).is_some())?;
    }
    Ok(())
}

/// The watchers of a killed leader reconnect to a follower, while the other follower is paused.
fn failover(admin: &Admin<'_>) -> Result<()> {
    let mut cluster = admin.start(&admin.server, 3, "")?;
    let leader = admin.leader(&cluster)?;
    let next = (leader + 1) % 3;
    let paused = cluster.pid((leader + 2) % 3);
    let endpoints = format!(
        "--endpoints={},{}",
        cluster.endpoint(leader),
        cluster.endpoint(next)
    );
    let mut watchers = Vec::new();
    let mut logs = Vec::new();
    for number in 0..12 {
        let path = admin.dir.join(format!("watcher{number}"));
        let log = File::create(&path)?;
        let mut watch = Command::new(admin.etcdctl);
        watch.args(["watch", "a", &endpoints]);
        watchers.push(watch.stdout(log.try_clone()?).stderr(log).spawn()?);
        logs.push(path);
    }
    let all_see = |cluster: &Cluster, value: &str| {
        wait::until(&format!("every watcher sees {value}"), PATIENCE, || {
            drop(admin.ctl(cluster, next, &format!("put a {value}")));
            (logs.iter()).all(|log| shell::read(log).is_ok_and(|text| text.contains(value)))
        })
        .with_context(|| {
            let printed = logs.iter().filter_map(|log| shell::read(log).ok());
            format!("the watchers printed {:?}", Vec::from_iter(printed))
        })
    };
    let result = all_see(&cluster, "before").and_then(|()| {
        shell::signal(paused, "STOP")?;
        cluster.kill(leader);
        std::thread::sleep(Duration::from_millis(300));
        shell::signal(paused, "CONT")?;
        all_see(&cluster, "after")
    });
    for mut watcher in watchers {
        drop(watcher.kill().and_then(|()| watcher.wait()));
    }
    result
}
