//! Derives the state of a scheduled pod from the statuses of its containers. Pure.
//!
//! Only the member's own container can be in a crash loop. A failing init container or sidecar says
//! nothing about the data, so it must never lead to a replacement.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{ContainerState, ContainerStateTerminated, ContainerStatus, Pod};
use serde_json::Value;

use crate::crd::MEMBER_CONTAINER;
use crate::ids::UnixMs;
use crate::message::shorten;
use crate::observed::{LifeState, Pending};

/// A run of this length ends a series of crashes. The kubelet resets its backoff after the same
/// time.
pub(super) const STAYED_UP_MS: i64 = 600_000;
/// The most characters of a last log line that are shown.
const LAST_WORDS_MAX: usize = 300;

pub(super) fn member(pod: &Pod) -> Option<&ContainerStatus> {
    let mut all = pod.status.as_ref()?.container_statuses.iter().flatten();
    all.find(|container| container.name == MEMBER_CONTAINER)
}

/// Returns the state of the pod, and a description of its problem if it has one.
pub(super) fn state(pod: &Pod) -> (LifeState, Option<String>) {
    let (Some(status), Some(member)) = (&pod.status, member(pod)) else {
        return (LifeState::Starting, None);
    };
    let mut inits = status.init_container_statuses.iter().flatten();
    let init = inits.find_map(|status| failure("init container", "initContainers", status));
    let others = status.container_statuses.iter().flatten();
    let mut sidecars = others.filter(|it| it.name != MEMBER_CONTAINER);
    let sidecar = sidecars.find_map(|it| failure("sidecar", "sidecars", it));
    match of_member(member) {
        (LifeState::Starting, _) if init.is_some() => (LifeState::Pending(Pending::Other), init),
        (LifeState::Running, _) => (LifeState::Running, init.or(sidecar)),
        other => other,
    }
}

/// Describes why an init container or a sidecar is not running.
fn failure(kind: &str, field: &str, container: &ContainerStatus) -> Option<String> {
    let state = container.state.as_ref()?;
    let last = last_exit(container).filter(|last| last.exit_code != 0);
    let waiting = state.waiting.as_ref().and_then(|it| it.reason.as_deref());
    let what = match (last, waiting) {
        _ if state.running.is_some() => return None,
        (Some(last), _) => format!("exited with code {}", last.exit_code),
        (None, None | Some("PodInitializing" | "ContainerCreating")) => return None,
        (None, Some(reason)) => format!("cannot run ({reason})"),
    };
    let name = &container.name;
    Some(format!("its {kind} {name} {what}. Check spec.{field}."))
}

fn last_exit(container: &ContainerStatus) -> Option<&ContainerStateTerminated> {
    let current = container
        .state
        .as_ref()
        .and_then(|it| it.terminated.as_ref());
    current.or_else(|| container.last_state.as_ref()?.terminated.as_ref())
}

/// Returns the container's restart count as of its last long run, or `None` if neither its current
/// nor its previous run lasted `STAYED_UP_MS`.
pub(super) fn restarts_until_long_run(container: &ContainerStatus, now: UnixMs) -> Option<i32> {
    let running = container.state.as_ref().and_then(|it| it.running.as_ref());
    let since = running
        .and_then(|it| it.started_at.as_ref())
        .map(UnixMs::from);
    let runs_long = since.is_some_and(|since| now >= since.plus(STAYED_UP_MS));
    let ran_long = last_exit(container).is_some_and(ran_long);
    (runs_long || ran_long).then_some(container.restart_count)
}

fn ran_long(exit: &ContainerStateTerminated) -> bool {
    let times = exit.started_at.as_ref().zip(exit.finished_at.as_ref());
    // A container that could not be started has the start time 0.
    times.is_some_and(|(from, to)| {
        let from = UnixMs::from(from);
        from.0 > 0 && UnixMs::from(to) >= from.plus(STAYED_UP_MS)
    })
}

fn of_member(container: &ContainerStatus) -> (LifeState, Option<String>) {
    let ContainerState {
        running, waiting, ..
    } = container.state.clone().unwrap_or_default();
    if running.is_some() {
        return (LifeState::Running, None);
    }
    let waiting = waiting.unwrap_or_default();
    let reason = waiting.reason.unwrap_or_default();
    let last = last_exit(container);
    match (reason.as_str(), last) {
        ("ErrImagePull" | "ImagePullBackOff" | "InvalidImageName" | "ErrImageNeverPull", _) => {
            let trouble = image(container, waiting.message);
            (LifeState::Pending(Pending::Image), Some(trouble))
        }
        (_, Some(last)) if is_out_of_memory(last) => crashed(container, last),
        ("CreateContainerConfigError" | "CreateContainerError" | "RunContainerError", _) => {
            let trouble = format!("{reason}: {}", waiting.message.unwrap_or_default());
            (LifeState::Pending(Pending::Other), Some(trouble))
        }
        (_, Some(last)) => crashed(container, last),
        (_, None) => (LifeState::Starting, None),
    }
}

/// Returns whether the container ran out of memory. With a very low limit, the runtime is killed
/// before the member starts.
fn is_out_of_memory(exit: &ContainerStateTerminated) -> bool {
    let message = exit.message.as_deref().unwrap_or_default();
    match exit.reason.as_deref() {
        Some("OOMKilled") => true,
        Some("StartError") => message.contains("OOM") || message.contains("memory"),
        _ => false,
    }
}

/// Describes a crash loop. `Crashes` later reduces the restart count to consecutive crashes.
fn crashed(
    container: &ContainerStatus,
    last: &ContainerStateTerminated,
) -> (LifeState, Option<String>) {
    let restarts = match ran_long(last) {
        true => 0,
        false => u32::try_from(container.restart_count).unwrap_or(0),
    };
    let out_of_memory = is_out_of_memory(last);
    let exit = match last
        .message
        .as_deref()
        .filter(|message| !message.is_empty())
    {
        _ if out_of_memory => "OOMKilled; raise spec.resources.limits.memory".to_owned(),
        Some(message) => format!("exit code {}: {}", last.exit_code, last_log_line(message)),
        None => format!("exit code {}", last.exit_code),
    };
    let trouble = format!("its process exited with {exit}");
    let state = LifeState::CrashLooping {
        restarts,
        exit,
        out_of_memory,
    };
    (state, Some(trouble))
}

/// Describes an image pull failure, without the prefixes that vary between the kubelet's retries.
fn image(container: &ContainerStatus, text: Option<String>) -> String {
    let text = text.unwrap_or_default();
    let quoted = format!("Back-off pulling image \"{}\": ", container.image);
    let text = text.strip_prefix(&quoted).unwrap_or(&text);
    let text = text.strip_prefix("ErrImagePull: ").unwrap_or(text);
    let why = match text.is_empty() || text.starts_with("Back-off") {
        true => String::new(),
        false => format!(": {}", text.trim_end_matches('.')),
    };
    format!(
        "its image {} cannot be pulled{why}. Correct spec.image or spec.version, or add the \
         registry's credentials to spec.image.pullSecrets; the pod is then recreated.",
        container.image
    )
}

/// Returns the message of the last log line, truncated to `LAST_WORDS_MAX` characters.
fn last_log_line(message: &str) -> String {
    let lines = message.lines().map(str::trim);
    let last = lines
        .rev()
        .find(|line| !line.is_empty())
        .unwrap_or_default();
    let line = serde_json::from_str::<BTreeMap<String, Value>>(last).unwrap_or_default();
    let field = |name: &str| line.get(name).and_then(Value::as_str);
    let words = match (field("msg"), field("error")) {
        (Some(what), Some(why)) => format!("{what}: {why}"),
        (Some(what), None) => what.to_owned(),
        (None, _) => last.to_owned(),
    };
    shorten(&words, LAST_WORDS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_log_line_is_quoted_without_its_prefix() {
        let json = "{\"level\":\"info\",\"msg\":\"begin\"}\n\
                    {\"level\":\"fatal\",\"msg\":\"cannot open\",\"error\":\"no room\"}\n\n";
        assert_eq!(last_log_line(json), "cannot open: no room");
        assert_eq!(last_log_line("{\"msg\":\"bye\"}"), "bye");
        assert_eq!(
            last_log_line("first\nquorate node: no such flag\n"),
            "quorate node: no such flag"
        );
        assert_eq!(last_log_line(""), "");
        let long = last_log_line(&"x".repeat(4096));
        assert_eq!(long.chars().count(), LAST_WORDS_MAX);
    }
}
