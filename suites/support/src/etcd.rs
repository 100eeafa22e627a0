//! Builds etcd, etcdctl and etcd's benchmark tool from their Go modules, and our Go clients.
//!
//! `cargo xtask compat` and `cargo xtask bench` compare Quorate with them, and the Kubernetes test
//! cluster uses etcd as its store. The first build takes a few minutes, and the result is cached.

use crate::cluster::Server;
use crate::{conda, go, shell};
use anyhow::{Context, Result};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

/// The etcd release that we compare with.
pub const VERSION: &str = "3.7.3";
/// The oldest release that our snapshot files are tested with.
const OLD_VERSION: &str = "3.4.16";
/// The newest release of etcd's load tool that is published as a module.
const BENCHMARK_VERSION: &str = "3.7.1";

/// The etcd server that Quorate is compared with, and the etcdctl that is run against both.
pub struct Oracle {
    /// The path of the etcd binary.
    pub etcd: PathBuf,
    /// The path of the etcdctl binary.
    pub etcdctl: PathBuf,
}

/// The binaries of [`Oracle`], and the load generators.
pub struct Tools {
    /// The path of the etcd binary.
    pub etcd: PathBuf,
    /// The path of the etcdctl binary.
    pub etcdctl: PathBuf,
    /// etcd's benchmark tool.
    pub benchmark: PathBuf,
    /// Our load generator, for watches and leases.
    pub load: PathBuf,
    /// The load that imitates kube-apiserver.
    pub kubernetes: PathBuf,
    /// The load that imitates a whole control plane at a given rate.
    pub large: PathBuf,
    /// The writer that measures a failover.
    pub failover: PathBuf,
    /// The load generator that simulates many tenants.
    pub tenants: PathBuf,
}

struct Program {
    name: &'static str,
    require: String,
    main: &'static str,
}

fn programs() -> [Program; 3] {
    [
        Program {
            name: "etcd",
            require: format!("go.etcd.io/etcd/server/v3 v{VERSION}"),
            main: "package main\n\nimport (\n\t\"os\"\n\n\t\"go.etcd.io/etcd/server/v3/etcdmain\"\n)\n\n\
                   func main() { etcdmain.Main(os.Args) }\n",
        },
        Program {
            name: "etcdctl",
            require: format!("go.etcd.io/etcd/etcdctl/v3 v{VERSION}"),
            main: "package main\n\nimport \"go.etcd.io/etcd/etcdctl/v3/ctlv3\"\n\n\
                   func main() { ctlv3.MustStart() }\n",
        },
        Program {
            name: "etcd-benchmark",
            require: format!("go.etcd.io/etcd/v3 v{BENCHMARK_VERSION}"),
            main: "package main\n\nimport (\n\t\"os\"\n\n\t\"go.etcd.io/etcd/v3/tools/benchmark/cmd\"\n)\n\n\
                   func main() {\n\tif cmd.RootCmd.Execute() != nil {\n\t\tos.Exit(1)\n\t}\n}\n",
        },
    ]
}

/// Builds etcd and etcdctl if they are missing and returns where they are.
pub fn oracle() -> Result<Oracle> {
    let [etcd, etcdctl, ..] = programs();
    let cache = go::cache()?;
    Ok(Oracle {
        etcd: build(&cache, &etcd)?,
        etcdctl: build(&cache, &etcdctl)?,
    })
}

/// The names of the server and of etcdutl, for each minor version that a live switch supports.
const SWITCH_VERSIONS: [(&str, &str, &str); 3] = [
    ("etcd", "etcdutl", VERSION),
    ("etcd-3.6", "etcdutl-3.6", "3.6.17"),
    ("etcd-3.5", "etcdutl-3.5", "3.5.36"),
];

/// Builds a server of each minor version that a live switch supports, and returns the newest first.
pub fn switch_sources() -> Result<Vec<Server>> {
    let mut servers = Vec::new();
    for (name, _, version) in SWITCH_VERSIONS {
        let [newest, ..] = programs();
        let require = format!("go.etcd.io/etcd/server/v3 v{version}");
        let program = build(
            &go::cache()?,
            &Program {
                name,
                require,
                ..newest
            },
        )?;
        servers.push(Server {
            name,
            program,
            first: &[],
            more: &[],
        });
    }
    Ok(servers)
}

/// Builds etcdutl if it is missing, and returns its path.
pub fn etcdutl() -> Result<PathBuf> {
    etcdutl_of("etcd")
}

/// Like [`etcdutl`], for the version of one of the [`switch_sources`].
pub fn etcdutl_of(server: &str) -> Result<PathBuf> {
    let known = SWITCH_VERSIONS.into_iter().find(|it| it.0 == server);
    let (_, name, version) = known.with_context(|| format!("{server} has no etcdutl"))?;

    let module = "go.etcd.io/etcd/etcdutl/v3";
    let program = Program {
        name,
        require: format!("{module} v{version}"),
        // This file is not built. Its import makes Go download etcdutl's dependencies.
        main: "package main\n\nimport _ \"go.etcd.io/etcd/etcdutl/v3/etcdutl\"\n",
    };
    build_package(&go::cache()?, &program, module)
}

/// Installs an old release from conda-forge, and returns its server and its etcdctl.
pub fn old() -> Result<(Server, PathBuf)> {
    let program = conda::program("etcd", OLD_VERSION, "etcd")?;
    let program = program.context("the old etcd needs micromamba")?;
    let etcdctl = program.with_file_name("etcdctl");
    let server = Server {
        name: "the old etcd",
        program,
        first: &[],
        more: &["--logger=zap"],
    };
    Ok((server, etcdctl))
}

/// Builds etcd, etcdctl and the load generators if they are missing, and returns their paths.
pub fn tools() -> Result<Tools> {
    let [_, _, benchmark] = programs();
    let Oracle { etcd, etcdctl } = oracle()?;
    Ok(Tools {
        etcd,
        etcdctl,
        benchmark: build(&go::cache()?, &benchmark)?,
        load: client("load")?,
        kubernetes: client("kubernetes")?,
        large: client("large")?,
        failover: client("failover")?,
        tenants: client("tenants")?,
    })
}

/// Builds the client in `suites/go/NAME` if it has changed, and returns its path.
pub fn client(name: &str) -> Result<PathBuf> {
    // Callers start a client many times, also while they measure.
    static BUILT: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    let target = go::cache()?.join(format!("bin/etcd-{name}"));
    let mut built = BUILT.lock().unwrap_or_else(PoisonError::into_inner);
    if !built.contains(name) {
        let output = format!("-o={}", target.display());
        let args = [
            "build",
            "-mod=readonly",
            "-buildvcs=false",
            "-trimpath",
            "-ldflags=-s -w",
            &output,
        ];
        let source = shell::root().join("suites/go").join(name);
        shell::with_progress(&format!("building etcd-{name}"), || go::run(&source, &args))?;
        built.insert(name.to_owned());
    }
    Ok(target)
}

/// Builds a program unless it is cached, and returns its path.
fn build(cache: &Path, program: &Program) -> Result<PathBuf> {
    build_package(cache, program, ".")
}

fn build_package(cache: &Path, program: &Program, package: &str) -> Result<PathBuf> {
    // The directory name includes the version, so that a version change causes a rebuild.
    let version = program.require.rsplit(' ').next().unwrap_or_default();
    let source = cache
        .join("src")
        .join(format!("{}-{version}", program.name));
    let target = cache.join("bin").join(program.name);
    let stamp = source.join("built");
    if target.exists() && shell::read(&stamp).is_ok_and(|built| built == program.main) {
        return Ok(target);
    }
    std::fs::create_dir_all(&source)?;
    std::fs::create_dir_all(cache.join("bin"))?;
    let what = format!(
        "building {} {version} from its Go module, once",
        program.name
    );
    println!("{what}");
    std::fs::write(source.join("main.go"), program.main)?;
    let module = format!(
        "module wrapper\n\ngo {}\n\nrequire {}\n",
        go::VERSION,
        program.require
    );
    std::fs::write(source.join("go.mod"), module)?;
    // The tests of a dependency of etcdutl 3.5 do not resolve. The build reports what matters.
    shell::with_progress(&what, || go::run(&source, &["mod", "tidy", "-e"]))?;
    // Build under a temporary name, because another run may be starting the existing binary.
    let fresh = cache
        .join("bin")
        .join(format!("{}.{}", program.name, std::process::id()));
    let output = fresh.to_string_lossy();
    let args = [
        "build",
        "-trimpath",
        "-ldflags",
        "-s -w",
        "-o",
        &output,
        package,
    ];
    shell::with_progress(&what, || go::run(&source, &args))?;
    std::fs::rename(&fresh, &target)?;
    std::fs::write(stamp, program.main)?;
    Ok(target)
}
