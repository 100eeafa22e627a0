//! Generates the test cluster's configuration files from the templates in `assets/`.

use crate::packages::CNI_FOLDER;
use crate::run::Run;
use crate::shell_in;
use crate::topology::{ASSIGNED_ID, Node, Topology};
use anyhow::{Context, Result};
use std::io::Read;
use std::os::unix::fs::PermissionsExt;

/// Each cluster-wide file: its path in the test cluster's directory, and its template.
const FILES: &[(&str, &str)] = &[
    ("kubeconfig", include_str!("assets/kubeconfig.yaml")),
    ("coredns/Corefile", include_str!("assets/Corefile")),
    ("storage.yaml", include_str!("assets/storage.yaml")),
    ("user-ids.yaml", include_str!("assets/user-ids.yaml")),
];

/// The path in a node's directory and the template of each per-node file.
const NODE_FILES: &[(&str, &str)] = &[
    (
        "containerd/config.toml",
        include_str!("assets/containerd.toml"),
    ),
    (
        "cni/10-pods.conflist",
        include_str!("assets/network.conflist"),
    ),
    ("kubelet/config.yaml", include_str!("assets/kubelet.yaml")),
];

/// Writes all files, a new admin token, and the signing key for service account tokens.
pub fn write(run: &Run, topology: Topology) -> Result<()> {
    for folder in ["certs", "etcd", "tmp", "volumes"] {
        std::fs::create_dir_all(run.join(folder))?;
    }
    for node in topology.nodes() {
        std::fs::create_dir_all(run.node(node).join("kubelet/manifests"))?;
    }
    // etcd warns about a folder that others can read.
    std::fs::set_permissions(run.join("etcd"), std::fs::Permissions::from_mode(0o700))?;
    let token = random_token()?;
    let shared = FILES
        .iter()
        .map(|(name, text)| (run.join(name), Node::FIRST, text));
    let of_nodes = topology.nodes().flat_map(|node| {
        let files = NODE_FILES.iter();
        files.map(move |(name, text)| (run.node(node).join(name), node, text))
    });
    for (path, node, text) in shared.chain(of_nodes) {
        std::fs::create_dir_all(path.parent().context("a path inside the run's folder")?)?;
        std::fs::write(&path, filled(text, run, topology, node, &token))
            .with_context(|| format!("cannot write {}", path.display()))?;
    }
    std::fs::write(
        run.join("certs/tokens.csv"),
        format!("{token},admin,admin,\"system:masters\"\n"),
    )?;
    let key = run.join("certs/service-accounts.key");
    let key = key.to_string_lossy();
    // `openssl ecparam` writes SEC1 PEM. The API server cannot read this key type as PKCS #8.
    let args = [
        "ecparam",
        "-name",
        "prime256v1",
        "-genkey",
        "-noout",
        "-out",
        &key,
    ];
    shell_in("openssl", &args)
}

fn filled(text: &str, run: &Run, topology: Topology, node: Node, token: &str) -> String {
    let family = topology.primary();
    let first = Node::FIRST.address(family);
    let ranges = topology.each(|family| format!(r#"[{{"subnet": "{}"}}]"#, node.pods(family)));
    let routes =
        topology.each(|family| format!(r#"{{"dst": "{}"}}"#, family.choose("0.0.0.0/0", "::/0")));
    text.replace("{{RUN}}", &run.shown())
        .replace("{{NODE_DIR}}", &run.node(node).to_string_lossy())
        .replace("{{CGROUP}}", &run.cgroup_of(node))
        .replace("{{NODE}}", &node.address(family))
        .replace("{{FIRST}}", &first)
        .replace("{{API}}", &family.choose(&first, format!("[{first}]")))
        .replace("{{POD_RANGES}}", &ranges)
        .replace("{{ROUTES}}", &routes)
        .replace("{{ID}}", &ASSIGNED_ID.to_string())
        .replace("{{CNI}}", CNI_FOLDER)
        .replace("{{TOKEN}}", token)
}

fn random_token() -> Result<String> {
    let mut bytes = [0_u8; 16];
    std::fs::File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(bytes.iter().map(|byte| format!("{byte:02x}")).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rendered_config_templates_contain_no_placeholders() {
        let run = Run::named("x").expect("a usable name");
        for (name, text) in FILES.iter().chain(NODE_FILES) {
            let filled = filled(text, &run, Topology::default(), Node::FIRST, "secret");
            assert!(!filled.contains("{{"), "{name}:\n{filled}");
        }
    }
}
