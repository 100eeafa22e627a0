//! The list of scenarios, and the suite that each belongs to.

use super::{
    backup, cel, cleanup, client_tls, copies, dead_nodes, deletion, diagnostics, domains, drain,
    fields, fleet, full_volumes, hosted, install, interference, keyspaces, kubeadm, lifecycle,
    manifests, manual, namespace, nodes, objects, operator_faults, platforms, plugin, pool_restore,
    production, quota, recover, release, rewind, store, takeover, tls, upgrade, users,
};
use crate::kube::Kube;
use anyhow::Result;

/// An end-to-end test that runs on a real Kubernetes cluster.
pub struct Scenario {
    pub name: &'static str,
    pub suite: Suite,
    pub shows: &'static str,
    pub needs: Needs,
    pub run: fn(&Kube) -> Result<()>,
}

/// A set of scenarios that run together. The release list runs every suite.
#[derive(Clone, Copy, Debug, PartialEq, clap::ValueEnum)]
pub enum Suite {
    /// Installs, scales and repairs a cluster. CI runs this suite for every commit.
    Commit,
    /// The other short scenarios.
    Short,
    /// Long scenarios with mistakes and faults.
    Faults,
    /// Long scenarios with many clusters, backups or two releases.
    Fleets,
    /// Long scenarios that start a Kubernetes cluster with other nodes or another store.
    Platforms,
    /// The scenario with a full quota, which waits for several compactions of the API server.
    Quota,
}

/// The prerequisite of a scenario.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Needs {
    Node,
    Image,
    /// The operator, installed by its chart.
    Operator,
}

/// All scenarios, in execution order. A scenario comes after those that it depends on.
pub const SCENARIOS: &[Scenario] = &[
    Scenario {
        name: "crd",
        suite: Suite::Commit,
        shows: "the API server accepts the CRD and serves the resource with its status and scale \
            subresources",
        needs: Needs::Node,
        run: manifests::crd,
    },
    Scenario {
        name: "examples",
        suite: Suite::Commit,
        shows: "the API server accepts every example of deploy/examples",
        needs: Needs::Node,
        run: manifests::examples,
    },
    Scenario {
        name: "cel",
        suite: Suite::Short,
        shows: "every CEL rule accepts a valid object and rejects an invalid one with its message",
        needs: Needs::Node,
        run: cel::rules,
    },
    Scenario {
        name: "harness-cleanup",
        suite: Suite::Short,
        shows: "killing the holder of a second, concurrent run stops all of that run's processes",
        needs: Needs::Node,
        run: cleanup::killed_holder,
    },
    Scenario {
        name: "image",
        suite: Suite::Commit,
        shows: "the image runs as non-root on a read-only root in a namespace that enforces it",
        needs: Needs::Image,
        run: manifests::image,
    },
    Scenario {
        name: "volumes",
        suite: Suite::Short,
        shows: "the test cluster's volumes are writable without root, grow online, and are \
            deleted with their PVC",
        needs: Needs::Image,
        run: manifests::volumes,
    },
    Scenario {
        name: "install",
        suite: Suite::Commit,
        shows: "the chart installs under restricted pod security, and the example becomes a cluster",
        needs: Needs::Operator,
        run: install::first_cluster,
    },
    Scenario {
        name: "scale",
        suite: Suite::Commit,
        shows: "scaling 3, 5, 3, 1, 3 fails no request of twenty etcd clients, and loses nothing",
        needs: Needs::Operator,
        run: lifecycle::scale,
    },
    Scenario {
        name: "member-failures",
        suite: Suite::Commit,
        shows: "deleted pods, a deleted PVC, a killed leader and a full eviction lose no write",
        needs: Needs::Operator,
        run: lifecycle::member_failures,
    },
    Scenario {
        name: "rolling-update",
        suite: Suite::Short,
        shows: "an update restarts the leader last, manual edits are reverted, a cluster \
            hibernates and wakes",
        needs: Needs::Operator,
        run: lifecycle::changes,
    },
    Scenario {
        name: "manual",
        suite: Suite::Commit,
        shows: "the README's commands lead to a write, and the API server accepts those of the manual",
        needs: Needs::Operator,
        run: manual::commands,
    },
    Scenario {
        name: "tls",
        suite: Suite::Short,
        shows: "no port accepts plaintext, bad certificates are rejected, certificates rotate \
            under writes",
        needs: Needs::Operator,
        run: tls::encrypted,
    },
    Scenario {
        name: "users",
        suite: Suite::Short,
        shows: "the example with users grants the declared permissions and follows spec changes",
        needs: Needs::Operator,
        run: users::declared,
    },
    Scenario {
        name: "keyspaces",
        suite: Suite::Short,
        shows: "two tenants share a pool of two clusters, and are moved, suspended and adopted",
        needs: Needs::Operator,
        run: keyspaces::in_a_pool,
    },
    Scenario {
        name: "hosted",
        suite: Suite::Short,
        shows: "two API servers store in one pool, and one keeps its cache right during a move",
        needs: Needs::Operator,
        run: hosted::control_planes,
    },
    Scenario {
        name: "plugin",
        suite: Suite::Short,
        shows: "every kubectl quorate command works over TLS, and client Secrets follow the spec",
        needs: Needs::Operator,
        run: plugin::verbs,
    },
    Scenario {
        name: "dead-operator",
        suite: Suite::Short,
        shows: "without an operator, kubectl quorate status gives the verdict of the members",
        needs: Needs::Operator,
        run: plugin::without_an_operator,
    },
    Scenario {
        name: "recover",
        suite: Suite::Commit,
        shows: "the loss of two of three PVCs is reported, and the quorum is recovered only on \
            request",
        needs: Needs::Operator,
        run: recover::lost_quorum,
    },
    Scenario {
        name: "production",
        suite: Suite::Short,
        shows: "the production example becomes five members and repairs itself",
        needs: Needs::Operator,
        run: production::example,
    },
    Scenario {
        name: "retain",
        suite: Suite::Short,
        shows: "a deleted cluster's volumes are retained, and the printed command adopts them",
        needs: Needs::Operator,
        run: deletion::retain,
    },
    Scenario {
        name: "deletion",
        suite: Suite::Short,
        shows: "a cluster deleted with its volumes leaves nothing behind",
        needs: Needs::Operator,
        run: deletion::delete_all,
    },
    Scenario {
        name: "upgrade",
        suite: Suite::Short,
        shows: "helm upgrade, uninstall and install restart no member, also after kubectl apply",
        needs: Needs::Operator,
        run: upgrade::helm,
    },
    Scenario {
        name: "operator-restarts",
        suite: Suite::Short,
        shows: "the operator converges to the same states when it is killed at random moments",
        needs: Needs::Operator,
        run: operator_faults::few_kills,
    },
    Scenario {
        name: "diagnostics",
        suite: Suite::Faults,
        shows: "kubectl alone shows what is wrong and what to do, in six situations",
        needs: Needs::Operator,
        run: diagnostics::everything,
    },
    Scenario {
        name: "interference",
        suite: Suite::Faults,
        shows: "removed labels, a rejected object and the deletion of all PVCs lose no member \
            and no write",
        needs: Needs::Operator,
        run: interference::by_hand,
    },
    Scenario {
        name: "missing-permissions",
        suite: Suite::Faults,
        shows: "an operator that cannot read Secrets reports an unknown state, not a lost quorum",
        needs: Needs::Operator,
        run: interference::missing_permissions,
    },
    Scenario {
        name: "client-encryption",
        suite: Suite::Faults,
        shows: "client TLS is switched on and off under writes, and no client is cut off",
        needs: Needs::Operator,
        run: client_tls::on_and_off,
    },
    Scenario {
        name: "takeover",
        suite: Suite::Faults,
        shows: "a KvCluster mirrors a running etcd, takes over, and forgets it once it is stopped",
        needs: Needs::Operator,
        run: takeover::from_etcd,
    },
    Scenario {
        name: "two-operators",
        suite: Suite::Faults,
        shows: "two concurrent operators without a Lease create one cluster and no extra member",
        needs: Needs::Operator,
        run: operator_faults::two_operators,
    },
    Scenario {
        name: "operator-crash-loop",
        suite: Suite::Faults,
        shows: "the operator converges to the same states when it is killed a hundred times",
        needs: Needs::Operator,
        run: operator_faults::many_kills,
    },
    Scenario {
        name: "fleet",
        suite: Suite::Fleets,
        shows: "35 idle clusters cost little, and one that is never ready delays no other",
        needs: Needs::Operator,
        run: fleet::at_rest,
    },
    Scenario {
        name: "full-disks",
        suite: Suite::Faults,
        shows: "members on full volumes start, serve reads, and accept writes after expansion",
        needs: Needs::Operator,
        run: full_volumes::volumes,
    },
    Scenario {
        name: "fields",
        suite: Suite::Faults,
        shows: "node ports, extra names, sidecars and PVC labels work, and a cluster without memory hibernates",
        needs: Needs::Operator,
        run: fields::in_effect,
    },
    Scenario {
        name: "copies",
        suite: Suite::Faults,
        shows: "a namespace that is restored with its volumes serves only after the documented adoption",
        needs: Needs::Operator,
        run: copies::adopted,
    },
    Scenario {
        name: "namespace",
        suite: Suite::Faults,
        shows: "deletion protection covers PVCs and namespace, and the manual recovers a deleted namespace",
        needs: Needs::Operator,
        run: namespace::deleted,
    },
    Scenario {
        name: "pool-restore",
        suite: Suite::Fleets,
        shows: "a cluster of a pool loses its PVCs, and is restored underneath its keyspaces",
        needs: Needs::Operator,
        run: pool_restore::underneath_keyspaces,
    },
    Scenario {
        name: "drain",
        suite: Suite::Fleets,
        shows: "30 tenants are moved at once, and none pauses much longer than in a single move",
        needs: Needs::Operator,
        run: drain::thirty_tenants,
    },
    Scenario {
        name: "backup",
        suite: Suite::Fleets,
        shows: "a cluster is restored from S3 after its namespace is deleted, and a standby is promoted",
        needs: Needs::Operator,
        run: backup::restore_and_promote,
    },
    Scenario {
        name: "nodes",
        suite: Suite::Platforms,
        shows: "on three nodes, updates, replacements and drains fail no request, also without the \
            operator; a stalled disk uses up the budget, and a lost node loses nothing",
        needs: Needs::Image,
        run: nodes::three_nodes,
    },
    Scenario {
        name: "power-loss",
        suite: Suite::Platforms,
        shows: "when the leader's node dies, the manual's clients recover within 20 s, the operator \
            moves, and a replacement finishes",
        needs: Needs::Image,
        run: dead_nodes::three_times,
    },
    Scenario {
        name: "ipv6",
        suite: Suite::Platforms,
        shows: "the chart installs and a cluster scales on an IPv6-only Kubernetes",
        needs: Needs::Image,
        run: platforms::ipv6,
    },
    Scenario {
        name: "dual-stack",
        suite: Suite::Platforms,
        shows: "a cluster serves both families of a dual-stack Service",
        needs: Needs::Image,
        run: platforms::dual_stack,
    },
    Scenario {
        name: "assigned-ids",
        suite: Suite::Platforms,
        shows: "the chart installs and a cluster scales where the platform assigns user IDs",
        needs: Needs::Image,
        run: platforms::assigned_user_ids,
    },
    Scenario {
        name: "release",
        suite: Suite::Fleets,
        shows: "a cluster of the latest release is upgraded with Helm and rolled back under writes",
        needs: Needs::Operator,
        run: release::upgrade,
    },
    Scenario {
        name: "domains",
        suite: Suite::Fleets,
        shows: "clusters of the latest release survive the upgrade and the loss of clusterDomain",
        needs: Needs::Operator,
        run: domains::forgotten,
    },
    Scenario {
        name: "store",
        suite: Suite::Platforms,
        shows: "a Kubernetes on Quorate runs 200 pods and lists 20,000 objects while members fail",
        needs: Needs::Node,
        run: store::under_kubernetes,
    },
    Scenario {
        name: "objects",
        suite: Suite::Platforms,
        shows: "a member displays every object of a Kubernetes on Quorate as kubectl does",
        needs: Needs::Node,
        run: |kube| store::on_quorate(kube, objects::are_shown_as_kubectl_does),
    },
    Scenario {
        name: "rewind",
        suite: Suite::Platforms,
        shows: "the caches and controllers of a Kubernetes on Quorate converge after its store is \
            restored to an earlier time",
        needs: Needs::Node,
        run: |kube| store::on_quorate(kube, rewind::informers_converge),
    },
    Scenario {
        name: "kubeadm",
        suite: Suite::Platforms,
        shows: "the guide moves kubeadm's static pod to Quorate and back, and loses no object",
        needs: Needs::Image,
        run: kubeadm::there_and_back,
    },
    Scenario {
        name: "kubeadm-live",
        suite: Suite::Platforms,
        shows: "the guide switches from etcd during a rollout, and no controller loses its leadership",
        needs: Needs::Image,
        run: kubeadm::live,
    },
    Scenario {
        name: "quota",
        suite: Suite::Quota,
        shows: "a controller manager leads for ten minutes with a full quota, and the API server's \
            compaction frees the space of deleted objects",
        needs: Needs::Node,
        run: |kube| store::on_quorate(kube, quota::leadership_survives),
    },
];

/// The scenarios that need only the Kubernetes API, so that they also run with `--kubeconfig`.
pub const PORTABLE: &[&str] = &["crd", "examples", "cel", "image", "install"];

/// Other names that select a scenario, so that existing commands keep working.
const ALIASES: &[(&str, &str)] = &[
    ("ends", "harness-cleanup"),
    ("harm", "member-failures"),
    ("changes", "rolling-update"),
    ("leave", "deletion"),
    ("kills", "operator-restarts"),
    ("tells", "diagnostics"),
    ("mishaps", "interference"),
    ("blind", "missing-permissions"),
    ("switch", "client-encryption"),
    ("hundred", "operator-crash-loop"),
];

impl Scenario {
    /// Returns whether `word` is a part of the name, or an alias.
    pub fn is_selected_by(&self, word: &str) -> bool {
        self.name.contains(word) || ALIASES.contains(&(word, self.name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::ValueEnum;

    fn find(name: &str) -> Option<&'static Scenario> {
        SCENARIOS.iter().find(|scenario| scenario.name == name)
    }

    #[test]
    fn every_commit_installs_scales_and_repairs_a_cluster() {
        for name in ["install", "scale", "member-failures", "recover", "manual"] {
            assert_eq!(find(name).unwrap().suite, Suite::Commit, "{name}");
        }
    }

    #[test]
    fn release_list_runs_every_suite() {
        let list = include_str!("../../../../xtask/src/release_checks.rs");
        let calls = list.split("kube test --suite ").skip(1);
        let named = calls.flat_map(|rest| rest.split('"').next().unwrap().split(','));
        let named = named.map(|name| Suite::from_str(name, false).unwrap());
        assert_eq!(Vec::from_iter(named), Suite::value_variants());
    }

    #[test]
    fn each_alias_selects_exactly_one_scenario() {
        for (alias, _) in ALIASES {
            let selected = SCENARIOS
                .iter()
                .filter(|scenario| scenario.is_selected_by(alias));
            assert_eq!(selected.count(), 1, "{alias}");
        }
    }

    #[test]
    fn portable_scenarios_exist() {
        assert!(PORTABLE.iter().all(|name| find(name).is_some()));
    }
}
