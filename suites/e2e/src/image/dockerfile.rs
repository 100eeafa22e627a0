//! Checks the text of the `Dockerfile` against the constants of `cargo xtask image`.

use super::roots::{BUNDLE, NOTICE, PACKAGE, SOURCE};
use super::{
    DATA_DIRS, ETCD_LINK, GROUP, LABELS, PASSWD, PATH_VARIABLE, PORTS, PROGRAM, USER, USER_ID,
    WORKING_DIR,
};
use quorate_support::static_binary::STATIC_FLAG;
use quorate_support::{notices, shell};

#[test]
fn dockerfile_matches_the_image_that_xtask_builds() {
    let read = |name| shell::read(&shell::root().join(name)).expect("a file of the repository");
    let dockerfile = read("Dockerfile");
    let toolchain = read("rust-toolchain.toml");
    let mut lines = toolchain.lines();
    let toolchain = lines.find_map(|line| line.strip_prefix("channel = "));
    let toolchain = toolchain.expect("a channel").trim_matches('"');
    let none: [&str; 0] = [];
    assert_eq!(
        missing(&dockerfile, toolchain),
        none,
        "lines that the Dockerfile must have"
    );
    let planted = dockerfile.replace("USER 65532:65532", "USER root");
    assert_eq!(missing(&planted, toolchain), ["USER 65532:65532"]);
}

fn missing(dockerfile: &str, toolchain: &str) -> Vec<String> {
    let mut wanted = vec![
        format!("FROM rust:{toolchain}-slim-bookworm AS build"),
        format!("    apt-get install -y --no-install-recommends {PACKAGE} gcc libc6-dev && \\"),
        format!("    cat {SOURCE}/*.crt > /image{BUNDLE} && \\"),
        format!("ENV RUSTFLAGS=\"{STATIC_FLAG}\""),
        format!(
            "    RUSTFLAGS= cargo xtask notices /image/{} && \\",
            notices::DIRECTORY
        ),
        format!("    install -D -m 644 {NOTICE} /image{NOTICE} && \\"),
        "FROM scratch".to_owned(),
        format!("USER {USER}"),
        format!("ENTRYPOINT [\"{PROGRAM}\"]"),
        format!("CMD [\"{ETCD_LINK}\"]"),
        format!("WORKDIR {WORKING_DIR}"),
        format!(
            "    install -d -o {USER_ID} -g {USER_ID} /image{} && \\",
            DATA_DIRS.join(" /image")
        ),
        format!("ENV {PATH_VARIABLE}"),
        format!("EXPOSE {}", numbers(PORTS)),
        format!("    ln -s quorate /image{ETCD_LINK} && \\"),
        format!("    echo '{}' > /image/etc/passwd && \\", PASSWD.trim_end()),
        format!("    echo '{}' > /image/etc/group", GROUP.trim_end()),
        format!("ARG VERSION={}", env!("CARGO_PKG_VERSION")),
        "LABEL org.opencontainers.image.version=$VERSION".to_owned(),
    ];
    for (name, value) in LABELS {
        wanted.push(format!("LABEL {name}=\"{value}\""));
    }
    wanted.retain(|line| !dockerfile.lines().any(|has| has == line));
    wanted
}

fn numbers(ports: &[u16]) -> String {
    let texts: Vec<String> = ports.iter().map(u16::to_string).collect();
    texts.join(" ")
}
