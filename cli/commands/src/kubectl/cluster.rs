//! Runs kubectl, and reads and updates a KvCluster through it.

use std::os::unix::process::CommandExt as _;
use std::process::Stdio;

use quorate_operator::condition::{Truth, Type};
use quorate_operator::{ConditionStatus, KvClusterStatus, MemberStatus};
use serde_json::Value;
use tokio::process::Command;

use super::options::Options;
use crate::failure::Failure;

const RESOURCE: &str = "kvclusters.quorate.dev";

#[derive(Clone, Debug)]
pub struct Kubectl {
    pub(super) options: Options,
}

impl Kubectl {
    pub(super) fn new(options: Options) -> Self {
        Self { options }
    }

    pub fn command(&self, args: &[&str]) -> Command {
        let Options {
            namespace,
            context,
            kubeconfig,
            ..
        } = &self.options;
        let given = [
            ("namespace", namespace),
            ("context", context),
            ("kubeconfig", kubeconfig),
        ];
        let flag =
            |(name, value): (&str, &Option<String>)| Some(format!("--{name}={}", value.as_ref()?));
        let mut command = Command::new("kubectl");
        command
            .args(given.into_iter().filter_map(flag))
            .args(args)
            .kill_on_drop(true);
        command
    }

    pub async fn text(&self, args: &[&str]) -> Result<String, Failure> {
        let output = self
            .command(args)
            .stdin(Stdio::null())
            .output()
            .await
            .map_err(not_run)?;
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }
        Err(Failure::refused(
            String::from_utf8_lossy(&output.stderr).trim(),
        ))
    }

    pub async fn get(&self, args: &[&str]) -> Result<Value, Failure> {
        let text = self
            .text(&[&["get", "--output=json"], args].concat())
            .await?;
        serde_json::from_str(&text)
            .map_err(|why| Failure::refused(format!("kubectl did not print JSON: {why}")))
    }
}

pub fn not_run(why: std::io::Error) -> Failure {
    Failure::refused(format!("cannot run kubectl: {why}. Add it to the PATH."))
}

#[derive(Clone, Debug)]
pub struct Cluster {
    pub kubectl: Kubectl,
    pub name: String,
    pub namespace: String,
    pub object: Value,
    pub status: KvClusterStatus,
}

impl Cluster {
    pub fn of(kubectl: Kubectl, object: Value) -> Result<Self, Failure> {
        let text = |field: &str| {
            object["metadata"][field]
                .as_str()
                .unwrap_or_default()
                .to_owned()
        };
        let status: Option<KvClusterStatus> = serde_json::from_value(object["status"].clone())
            .map_err(|why| {
                Failure::refused(format!(
                    "cannot parse the KvCluster's status: {why}. Use the same version as the operator."
                ))
            })?;
        Ok(Self {
            kubectl,
            name: text("name"),
            namespace: text("namespace"),
            status: status.unwrap_or_default(),
            object,
        })
    }

    pub async fn all(kubectl: &Kubectl) -> Result<Vec<Self>, Failure> {
        let list = kubectl.get(&[RESOURCE, "--all-namespaces"]).await?;
        let objects = list["items"].as_array().into_iter().flatten();
        objects
            .map(|it| Self::of(kubectl.clone(), it.clone()))
            .collect()
    }

    /// Returns the named KvCluster, or the only one in the namespace if no name is given.
    pub async fn find(kubectl: Kubectl, name: Option<String>) -> Result<Self, Failure> {
        if let Some(name) = name.or(kubectl.options.kvcluster.clone()) {
            let object = kubectl.get(&[&format!("{RESOURCE}/{name}")]).await?;
            return Self::of(kubectl, object);
        }
        let list = kubectl.get(&[RESOURCE]).await?;
        match list["items"].as_array().map_or(&[][..], Vec::as_slice) {
            [only] => Self::of(kubectl, only.clone()),
            [] => Err(Failure::refused(
                "there is no KvCluster in this namespace. List all with `kubectl quorate status -A`, and select a namespace with -n.",
            )),
            several => {
                let names = several
                    .iter()
                    .filter_map(|it| it["metadata"]["name"].as_str());
                let names = Vec::from_iter(names).join(", ");
                Err(Failure::usage(format!(
                    "this namespace has several KvClusters: {names}. Select one with -k."
                )))
            }
        }
    }

    pub async fn of_pod(kubectl: Kubectl, pod: &str) -> Result<Self, Failure> {
        match pod.rsplit_once('-') {
            Some((name, ordinal)) if ordinal.parse::<u32>().is_ok() => {
                let name = kubectl
                    .options
                    .kvcluster
                    .clone()
                    .unwrap_or_else(|| name.to_owned());
                Self::find(kubectl, Some(name)).await
            }
            _ => Err(Failure::usage(format!(
                "{pod:?} is not a member's pod, such as NAME-0. `kubectl quorate status` lists the pods."
            ))),
        }
    }

    /// Finds a cluster by its name, or else by the name of one of its pods.
    pub async fn find_by_either(kubectl: Kubectl, name: Option<String>) -> Result<Self, Failure> {
        match (Self::find(kubectl.clone(), name.clone()).await, name) {
            (Err(why), Some(pod)) => Self::of_pod(kubectl, &pod).await.or(Err(why)),
            (found, _) => found,
        }
    }

    /// Returns the status condition of this type, if its status is `True`.
    pub fn condition(&self, type_: Type) -> Option<&ConditionStatus> {
        self.status
            .condition(type_)
            .filter(|it| it.status == Truth::True)
    }

    pub fn member(&self, pod: &str) -> Result<&MemberStatus, Failure> {
        self.check_awake()?;
        let found = self
            .status
            .members
            .iter()
            .find(|member| member.pod == pod && member.member_id.is_some());
        found.ok_or_else(|| {
            Failure::refused(format!(
                "{} has no member in pod {pod}. See `kubectl quorate status`.",
                self.name
            ))
        })
    }

    pub fn leads(&self, member: &MemberStatus) -> bool {
        self.status
            .leader
            .as_ref()
            .is_some_and(|leader| leader.pod == member.pod)
    }

    /// Returns the pod to connect to. It prefers a ready member, then the leader, then any member
    /// that responds.
    pub fn best_pod(&self) -> Result<&str, Failure> {
        self.check_awake()?;
        if self.status.phase.as_deref() == Some("Standby") {
            let name = &self.name;
            let namespace = &self.namespace;
            return Err(Failure::refused(format!(
                "{name} is a standby, which serves no clients. To fail over to it: kubectl quorate promote {name} -n {namespace}"
            )));
        }
        let members = self.status.members.iter();
        let best = members
            .max_by_key(|member| (member.ready, self.leads(member), member.version.is_some()));
        let none = || {
            Failure::refused(format!(
                "{} has no pod yet. See `kubectl quorate status`.",
                self.name
            ))
        };
        best.map(|it| it.pod.as_str()).ok_or_else(none)
    }

    pub fn selector(&self) -> String {
        format!(
            "--selector=app.kubernetes.io/name=quorate,app.kubernetes.io/instance={}",
            self.name
        )
    }

    /// Replaces this process with `kubectl logs`. Returns only if that fails.
    pub fn logs(&self, pod: Option<&str>, flags: &str) -> Failure {
        let selector = self.selector();
        let mut command = self.kubectl.command(&["logs"]);
        match pod {
            Some(pod) => command.arg(pod),
            None => command.args([
                &selector,
                "--prefix",
                "--ignore-errors",
                "--max-log-requests=16",
            ]),
        };
        not_run(command.args(flags.split(' ')).as_std_mut().exec())
    }

    /// Sends the operator a request in an annotation, and prints what happens next.
    pub async fn annotate(&self, annotation: &str, value: &str, next: &str) -> Result<(), Failure> {
        self.check_unpaused()?;
        let request = format!("{annotation}={value}");
        self.kubectl
            .text(&["annotate", "--overwrite", RESOURCE, &self.name, &request])
            .await?;
        self.print_request(&request, next);
        Ok(())
    }

    /// Waits until `Ready` is false, which shows that the operator is acting on an annotation. A
    /// later `kubectl wait` would otherwise return early, because the generation is unchanged.
    pub async fn wait_until_started(&self) {
        let wait = [
            "wait",
            RESOURCE,
            &self.name,
            "--for=condition=Ready=false",
            "--timeout=15s",
        ];
        if self.kubectl.text(&wait).await.is_err() {
            eprintln!("warning: the operator has not started yet; check that it is running");
        }
    }

    /// Sets `spec.hibernate`, and prints what happens next.
    pub async fn set_hibernate(&self, hibernate: bool, next: &str) -> Result<(), Failure> {
        let patch = serde_json::json!({"spec": {"hibernate": hibernate}});
        self.patch(&patch, &format!("spec.hibernate={hibernate}"), next)
            .await
    }

    /// Applies a merge patch, and prints the request that it makes and what happens next.
    pub async fn patch(&self, patch: &Value, request: &str, next: &str) -> Result<(), Failure> {
        self.check_unpaused()?;
        let patch = patch.to_string();
        self.kubectl
            .text(&[
                "patch",
                RESOURCE,
                &self.name,
                "--type=merge",
                "--patch",
                &patch,
            ])
            .await?;
        self.print_request(request, next);
        Ok(())
    }

    /// Fails if the members are stopped, because the operator cannot act on them then.
    pub fn check_awake(&self) -> Result<(), Failure> {
        if self.object["spec"]["hibernate"] != true {
            return Ok(());
        }
        let name = &self.name;
        let namespace = &self.namespace;
        Err(Failure::refused(format!(
            "{name} is hibernated. Start it first: kubectl quorate wake {name} -n {namespace}"
        )))
    }

    fn check_unpaused(&self) -> Result<(), Failure> {
        if self.object["spec"]["paused"] != true {
            return Ok(());
        }
        Err(Failure::refused(
            "spec.paused is true, so the operator would ignore the request. Set it to false first.",
        ))
    }

    fn print_request(&self, request: &str, next: &str) {
        println!(
            "Set {request}\n{next}\nTo follow the progress: kubectl quorate status {} -n {}",
            self.name, self.namespace
        );
    }
}
