//! Checks whether this machine can run the test cluster, by trying each feature in a temporary
//! namespace.
//!
//! Containers and shared build machines often allow only some of the features. A run would fail
//! there too, but late and with an obscure error from a plugin or the kubelet.

use crate::{cgroups, packages};
use anyhow::{Context, Result, bail};
use std::process::{Command, Stdio};

/// Each kernel feature that the test cluster needs, and a shell command that tests it.
const TRIALS: &[(&str, &str)] = &[
    ("a separate PID namespace", "mount -t proc proc /proc"),
    (
        "an empty /run",
        "mount -t tmpfs tmpfs /run; mkdir /run/u /run/w",
    ),
    (
        "an overlay mount on /var",
        "mount -t overlay overlay -o lowerdir=/var,upperdir=/run/u,workdir=/run/w /var",
    ),
    ("veth pairs", "ip link add able0 type veth peer name able1"),
    (
        "forwarding between pods",
        "echo 1 > /proc/sys/net/ipv4/ip_forward",
    ),
    (
        "iptables rules",
        "iptables --table nat --append POSTROUTING --jump MASQUERADE",
    ),
];

/// Tests every feature that the test cluster needs from this machine.
pub fn check() -> Result<()> {
    if !rustix::process::geteuid().is_root() {
        bail!("the test cluster needs root: it creates namespaces, mounts and control groups");
    }
    packages::install().context("the test cluster needs packages that cannot be installed")?;
    let group = format!("quorate-e2e-able-{}", std::process::id());
    let made = cgroups::create(&group);
    made.and(cgroups::remove(&group))
        .context("the test cluster needs to create control groups")?;
    let output = Command::new("unshare")
        .args(["--net", "--mount", "--pid", "--fork", "--kill-child"])
        .args(["--propagation", "private", "--", "sh", "-c"])
        .arg(script(TRIALS))
        .stdin(Stdio::null())
        .output()
        .context("cannot start unshare: is util-linux installed?")?;
    if !output.status.success() {
        let mut said = String::from_utf8_lossy(&output.stderr).into_owned();
        said.push_str(&String::from_utf8_lossy(&output.stdout));
        bail!(
            "the test cluster needs root in separate namespaces, and this machine does not allow \
             it: {}",
            said.trim()
        );
    }
    Ok(())
}

/// Returns a script that runs the trials in order, and exits with the name of the first failure.
fn script(trials: &[(&str, &str)]) -> String {
    let line = |(what, command): &(&str, &str)| {
        format!("( {command} ) || {{ echo \"({what})\"; exit 1; }}\n")
    };
    trials.iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn preflight_script_stops_at_the_first_failed_check_and_names_it() {
        let trials = [("first", "true"), ("second", "false"), ("third", "false")];
        let output = Command::new("sh")
            .args(["-c", &script(&trials)])
            .output()
            .expect("a shell");
        assert!(!output.status.success());
        assert_eq!(String::from_utf8_lossy(&output.stdout), "(second)\n");
    }
}
