//! Follows Kubernetes objects with one `kubectl get --watch`, which runs until the value is
//! dropped.
//!
//! This avoids polling and reveals states that last only milliseconds. The stream can lag, so
//! callers must wait for a state and never for its absence.

use super::Kube;
use anyhow::{Context, Result, bail};
use quorate_support::process::Process;
use quorate_support::wait;
use serde_json::{Deserializer, Value};
use std::collections::BTreeMap;
use std::io::BufReader;
use std::process::Stdio;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

pub type Objects = BTreeMap<String, Value>;

/// A callback for every change. It receives the name of the changed object, and all objects.
pub type Each = Box<dyn FnMut(&str, &Objects) + Send>;

pub struct Follow {
    kubectl: Process,
    reader: Option<JoinHandle<()>>,
    seen: Arc<Mutex<Seen>>,
    what: String,
}

#[derive(Default)]
struct Seen {
    objects: Objects,
    ended: bool,
}

impl Follow {
    /// Watches what `kubectl get` with these arguments lists.
    pub fn start(kube: &Kube, args: &[&str], mut each: Each) -> Result<Self> {
        let mut kubectl = kube
            .command("kubectl")
            .arg("get")
            .args(args)
            .args(["--watch", "--output-watch-events", "--output=json"])
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .map(Process::from)
            .context("cannot start kubectl")?;
        let output = kubectl.stdout.take().context("a pipe from kubectl")?;
        let seen = Arc::new(Mutex::new(Seen::default()));
        let shared = seen.clone();
        let reader = std::thread::spawn(move || {
            let events = Deserializer::from_reader(BufReader::new(output)).into_iter::<Value>();
            for event in events.map_while(Result::ok) {
                let object = &event["object"];
                let name = text(&object["metadata"]["name"]);
                let mut seen = lock(&shared);
                if event["type"] == "DELETED" {
                    seen.objects.remove(&name);
                } else {
                    seen.objects.insert(name.clone(), object.clone());
                }
                each(&name, &seen.objects);
            }
            lock(&shared).ended = true;
        });
        Ok(Self {
            kubectl,
            reader: Some(reader),
            seen,
            what: args.join(" "),
        })
    }

    pub fn objects(&self) -> Objects {
        lock(&self.seen).objects.clone()
    }

    pub fn wait(
        &self,
        what: &str,
        longest: Duration,
        holds: impl Fn(&Objects) -> bool,
    ) -> Result<()> {
        let mut ended = false;
        wait::until(what, longest, || {
            let seen = lock(&self.seen);
            ended = seen.ended;
            ended || holds(&seen.objects)
        })?;
        if ended && !holds(&self.objects()) {
            bail!(
                "the watch of {} ended while waiting until {what}",
                self.what
            );
        }
        Ok(())
    }
}

impl Drop for Follow {
    fn drop(&mut self) {
        self.kubectl.end();
        if let Some(reader) = self.reader.take() {
            let _ = reader.join();
        }
    }
}

/// Returns a JSON string, or an empty string for any other value.
pub fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

/// Locks a mutex and ignores poisoning, because the panic that caused it already fails the test.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
