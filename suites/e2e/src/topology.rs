//! The shape of a test cluster: its nodes, its IP families and their addresses.

use clap::{Args, ValueEnum};
use serde::{Deserialize, Serialize};

/// The user and group ID that `--assign-user-ids` gives to every pod.
pub const ASSIGNED_ID: u32 = 1_000_680_000;

/// Options that change the shape of the test cluster.
#[derive(Args, Clone, Copy, Debug, Default, Deserialize, PartialEq, Serialize)]
pub struct Topology {
    /// The number of nodes in addition to the first. Each has its own network namespace and zone.
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u8).range(..=8))]
    pub extra_nodes: u8,
    /// The IP families of nodes, pods and Services.
    #[arg(long, value_enum, default_value_t = Stack::Ipv4)]
    pub ip_family: Stack,
    /// Assign an arbitrary user ID to pods and reject all others, as OpenShift does.
    #[arg(long)]
    pub assign_user_ids: bool,
}

#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Serialize, ValueEnum)]
pub enum Stack {
    #[default]
    Ipv4,
    Ipv6,
    /// Both families, with IPv6 as the primary one.
    Dual,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Family {
    V4,
    V6,
}

impl Topology {
    pub fn nodes(self) -> impl Iterator<Item = Node> {
        (0..=self.extra_nodes).map(Node)
    }

    /// Returns the IP families, with the primary one first.
    pub fn families(self) -> &'static [Family] {
        match self.ip_family {
            Stack::Ipv4 => &[Family::V4],
            Stack::Ipv6 => &[Family::V6],
            Stack::Dual => &[Family::V6, Family::V4],
        }
    }

    pub fn primary(self) -> Family {
        self.families()[0]
    }

    /// Calls `value` for each IP family, and joins the results with commas.
    pub fn each(self, value: impl Fn(Family) -> String) -> String {
        Vec::from_iter(self.families().iter().copied().map(value)).join(",")
    }
}

impl Family {
    pub fn choose(self, v4: impl Into<String>, v6: impl Into<String>) -> String {
        match self {
            Family::V4 => v4.into(),
            Family::V6 => v6.into(),
        }
    }

    pub fn all_pods(self) -> String {
        self.choose("10.244.0.0/16", "fd00:244::/32")
    }

    pub fn services(self) -> String {
        self.choose("10.96.0.0/16", "fd00:96::/112")
    }
}

/// A node, by its index. The first one shares its network namespace with the control plane.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Node(pub u8);

impl Node {
    pub const FIRST: Node = Node(0);

    pub fn name(self) -> String {
        format!("node-{}", self.0 + 1)
    }

    /// Returns the label `kubernetes.io/hostname` of the node with this name. On the extra nodes it
    /// differs from the name, as it does on AWS.
    pub fn hostname(name: &str) -> String {
        match name == Node::FIRST.name() {
            true => name.to_owned(),
            false => name.replace("node", "host"),
        }
    }

    pub fn address(self, family: Family) -> String {
        self.in_subnet(family, 10)
    }

    /// Returns the address at which an extra node reaches the first one.
    pub fn gateway(self, family: Family) -> String {
        self.in_subnet(family, 1)
    }

    fn in_subnet(self, family: Family, host: u8) -> String {
        let index = self.0;
        family.choose(
            format!("10.99.{index}.{host}"),
            format!("fd00:99:{}::{host}", index + 1),
        )
    }

    pub fn pods(self, family: Family) -> String {
        let index = self.0;
        family.choose(
            format!("10.244.{index}.0/24"),
            format!("fd00:244:{}::/64", index + 1),
        )
    }

    pub fn namespace(self) -> Option<String> {
        (self != Node::FIRST).then(|| format!("/run/netns/{}", self.name()))
    }
}
