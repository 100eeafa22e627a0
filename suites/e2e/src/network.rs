//! The network of a run, which has no route to the outside.
//!
//! The first node and the control plane use the run's own namespace. Each extra node has a
//! namespace that is linked to it, and the first node routes between them.

use crate::shell_in;
use crate::topology::{Family, Node, Topology};
use anyhow::Result;

/// Configures the namespace of this process, and creates those of the extra nodes.
pub fn configure(topology: Topology) -> Result<()> {
    let first = Node::FIRST;
    prepare(first, topology)?;
    run(first, "ip link add node0 type veth peer name node0p")?;
    run(first, "ip link set node0p up")?;
    run(first, "ip link set node0 up")?;
    for &family in topology.families() {
        add_address(first, "node0", &first.address(family), family)?;
        // Service addresses need a route before kube-proxy's rules can redirect them.
        run(
            first,
            &format!("{} route add default dev node0", ip(family)),
        )?;
    }
    topology
        .nodes()
        .skip(1)
        .try_for_each(|node| link(node, topology))
}

fn link(node: Node, topology: Topology) -> Result<()> {
    let first = Node::FIRST;
    let name = node.name();
    run(first, &format!("ip netns add {name}"))?;
    prepare(node, topology)?;
    run(
        first,
        &format!("ip link add {name} type veth peer name uplink netns {name}"),
    )?;
    run(first, &format!("ip link set {name} up"))?;
    run(node, "ip link set uplink up")?;
    for &family in topology.families() {
        let address = node.address(family);
        let gateway = node.gateway(family);
        let ip = ip(family);
        add_address(first, &name, &gateway, family)?;
        add_address(node, "uplink", &address, family)?;
        run(node, &format!("{ip} route add default via {gateway}"))?;
        run(
            first,
            &format!("{ip} route add {} via {address}", node.pods(family)),
        )?;
    }
    Ok(())
}

fn prepare(node: Node, topology: Topology) -> Result<()> {
    run(node, "ip link set lo up")?;
    for family in topology.families() {
        let settings: &[&str] = match family {
            Family::V4 => &["1 > /proc/sys/net/ipv4/ip_forward"],
            Family::V6 => &[
                "1 > /proc/sys/net/ipv6/conf/all/forwarding",
                "0 > /proc/sys/net/ipv6/conf/default/accept_dad",
            ],
        };
        for setting in settings {
            run(node, &format!("echo {setting}"))?;
        }
    }
    Ok(())
}

fn ip(family: Family) -> String {
    family.choose("ip -4", "ip -6")
}

fn add_address(node: Node, device: &str, address: &str, family: Family) -> Result<()> {
    let length = family.choose("24", "64");
    run(
        node,
        &format!("ip address add {address}/{length} dev {device}"),
    )
}

/// Runs a shell command in the network namespace of a node.
fn run(node: Node, line: &str) -> Result<()> {
    match node.namespace() {
        Some(path) => shell_in("nsenter", &[&format!("--net={path}"), "sh", "-c", line]),
        None => shell_in("sh", &["-c", line]),
    }
}
