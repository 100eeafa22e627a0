//! The processes inside the run's namespaces: the first process, and the supervisor that starts
//! Kubernetes and keeps it running.
//!
//! When the first process exits, the kernel kills every other process in the namespace and drops
//! its mounts and network. Cleanup therefore needs no list of things to undo.

use crate::image::{self, archive};
use crate::processes::Processes;
use crate::run::{FirstProcess, Run, start_ticks};
use crate::{config, network, poll, provisioner, shell_in};
use anyhow::{Context, Result};
use quorate_support::wait;
use rustix::mount::{MountFlags, MountPropagationFlags, mount, mount_bind, mount_change};
use rustix::process::{WaitOptions, wait};
use std::io::Read;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// The timeout for each startup step, such as the API server or a node becoming ready.
const READY_MAX: Duration = Duration::from_secs(120);

/// Host-wide sysctls, and the values that a kubelet would set. Files with these values are mounted
/// over the real ones, so that the kubelet does not change the host.
pub const KERNEL_SETTINGS: &[(&str, &str)] = &[
    ("kernel/keys/root_maxbytes", "25000000"),
    ("kernel/keys/root_maxkeys", "1000000"),
    ("kernel/panic", "10"),
    ("kernel/panic_on_oops", "1"),
    ("vm/overcommit_memory", "1"),
    ("vm/panic_on_oom", "0"),
];

/// Runs as the test cluster's PID 1: sets up the mounts, starts the supervisor, and reaps orphans.
/// Exits when the parent process closes its standard input.
pub fn first_process(run: &Run) -> Result<()> {
    // `/proc` is still the host's, so this link gives our PID in the host's namespace.
    let pid = std::fs::read_link("/proc/self")?
        .to_string_lossy()
        .parse()
        .context("/proc/self is not a number")?;
    let start_ticks = start_ticks(pid).context("a process without a start time")?;
    take_over_mounts().context("cannot take over the mounts")?;
    run.write_first_process(FirstProcess { pid, start_ticks })?;
    let log = std::fs::File::create(run.log("supervisor"))?;
    Command::new(run.join("e2e"))
        .args(["kube", "supervise", &run.name()])
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .spawn()
        .context("cannot start the supervisor")?;
    std::thread::spawn(|| {
        let _ = std::io::stdin().read_to_end(&mut Vec::new());
        std::process::exit(0);
    });
    loop {
        // `wait` fails only while this process has no children.
        if wait(WaitOptions::empty()).is_err() {
            poll();
        }
    }
}

/// Mounts this namespace's `/proc`, an empty `/run`, and an overlay on `/var`. Later mounts are
/// visible to all processes of the run, which a kubelet and its pods need, but not to the host.
fn take_over_mounts() -> Result<()> {
    let none = MountFlags::empty();
    mount("proc", "/proc", "proc", none, None)?;
    mount("tmpfs", "/run", "tmpfs", none, Some(c"mode=0755"))?;
    for folder in ["/run/var/upper", "/run/var/work", "/run/netns", "/run/lock"] {
        std::fs::create_dir_all(folder)?;
    }
    let layers = c"lowerdir=/var,upperdir=/run/var/upper,workdir=/run/var/work";
    mount("overlay", "/var", "overlay", none, Some(layers))?;
    for (name, value) in KERNEL_SETTINGS {
        let decoy = Path::new("/run/settings").join(name);
        std::fs::create_dir_all(decoy.parent().context("a path with a folder")?)?;
        std::fs::write(&decoy, value)?;
        mount_bind(&decoy, Path::new("/proc/sys").join(name))?;
    }
    let shared = MountPropagationFlags::SHARED | MountPropagationFlags::REC;
    mount_change("/", shared)?;
    Ok(())
}

/// Starts all Kubernetes components, records the startup time, and restarts any that exit.
pub fn supervise(run: &Run) -> Result<()> {
    #[expect(clippy::disallowed_methods, reason = "a measurement for people")]
    let start = Instant::now();
    let mut processes = Processes::new(run);
    if let Err(error) = bring_up(run, &mut processes) {
        eprintln!("{error:#}");
        std::fs::write(run.join("failed"), format!("{error:#}"))?;
        return Err(error);
    }
    let seconds = format!("{:.1}", start.elapsed().as_secs_f64());
    std::fs::write(run.join("ready.part"), seconds)?;
    std::fs::rename(run.join("ready.part"), run.join("ready"))?;
    let mut last_trouble = String::new();
    loop {
        processes.restart_ended()?;
        if let Err(error) = provisioner::look(run) {
            // Log a repeated error once, not five times a second.
            let trouble = format!("{error:#}");
            if trouble != last_trouble {
                eprintln!("volumes: {trouble}");
                last_trouble = trouble;
            }
        }
        std::thread::sleep(Duration::from_millis(200));
    }
}

fn bring_up(run: &Run, processes: &mut Processes) -> Result<()> {
    let options = run.options()?;
    network::configure(options.topology)?;
    config::write(run, options.topology)?;
    processes.start_api(&options)?;
    load_images(run)?;
    let kubectl = options.bin.join("kubectl");
    let kubectl = |args: &[&str]| {
        let output = Command::new(&kubectl)
            .args(args)
            .env("KUBECONFIG", run.kubeconfig())
            .env("HOME", run.path())
            .stdin(Stdio::null())
            .output();
        output.is_ok_and(|output| {
            output.status.success() && !String::from_utf8_lossy(&output.stdout).contains("False")
        })
    };
    wait::try_until("the API server responds", READY_MAX, || {
        processes.all_run()?;
        Ok(kubectl(&["get", "--raw", "/readyz"]))
    })?;
    processes.start_rest(&options)?;
    let storage = run.join("storage.yaml");
    wait::until("storage classes are accepted", READY_MAX, || {
        kubectl(&["apply", "-f", &storage.to_string_lossy()])
    })?;
    if options.topology.assign_user_ids {
        let policies = run.join("user-ids.yaml");
        wait::until("the admission policies are accepted", READY_MAX, || {
            kubectl(&["apply", "-f", &policies.to_string_lossy()])
        })?;
    }
    // Start the kubelets one at a time, because they all recreate the same device plugin socket.
    for node in options.topology.nodes() {
        processes.start_node(&options, node)?;
        let node = format!("node/{}", node.name());
        wait::try_until(&format!("{node} is Ready"), READY_MAX, || {
            processes.all_run()?;
            Ok(kubectl(&[
                "wait",
                "--for=condition=Ready",
                &node,
                "--timeout=5s",
            ]))
        })?;
    }
    // Pods cannot be created until the default service account exists.
    wait::until("the default service account exists", READY_MAX, || {
        kubectl(&["get", "serviceaccount", "default"])
    })
}

/// Loads the pause image and the user's images while the API server starts.
fn load_images(run: &Run) -> Result<()> {
    let options = run.options()?;
    for node in options.topology.nodes() {
        let socket = run.containerd(node);
        let socket = socket.to_string_lossy();
        wait::until("containerd responds", READY_MAX, || {
            Path::new(&*socket).exists() && shell_in("ctr", &["-a", &socket, "version"]).is_ok()
        })?;
    }
    let pause = run.join("pause.tar");
    let placeholder = archive::Image {
        name: "localhost/pause:1".to_owned(),
        config: image::Config {
            entrypoint: vec!["/pause".to_owned()],
            ..image::Config::default()
        },
        files: vec![archive::File::program(
            "pause",
            std::fs::read(options.bin.join("pause"))?,
        )],
    };
    archive::write(&placeholder, &pause)?;
    for path in std::iter::once(&pause).chain(&options.images) {
        import(run, path)?;
    }
    Ok(())
}

/// Loads one archive into the container runtime of every node.
pub fn import(run: &Run, path: &Path) -> Result<()> {
    let path = path.to_string_lossy();
    for node in run.options()?.topology.nodes() {
        let socket = run.containerd(node);
        let args = [
            "-a",
            &socket.to_string_lossy(),
            "-n",
            "k8s.io",
            "images",
            "import",
            &path,
        ];
        shell_in("ctr", &args).with_context(|| format!("cannot load the image {path}"))?;
    }
    Ok(())
}
