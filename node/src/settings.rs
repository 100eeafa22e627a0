//! The current values of the settings that can change at runtime.
//!
//! They come from the command line and from the settings file, which overrides it and is reloaded
//! when it changes. Readers get the current values without a lock. If the file is unreadable or
//! invalid, the previous values remain in effect, and the log and the admin service report the
//! reason.
//!
//! Must not know: what writes the file, what a quota or a log level is used for.

use crate::config::{AutoCompaction, Console, HotSettings};
use crate::flags::hot_over;
use crate::logging;
use arc_swap::ArcSwap;
use prometheus::IntCounter;
use quorate_api::settings::{BYTES_MAX, digest, read};
use quorate_base::env::locks::Mutex;
use quorate_base::file_stamp::FileStamp;
use quorate_member::metrics::ServerMetrics;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// How often the file is checked for changes with a `stat`.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, thiserror::Error)]
#[error("settings file {}: {why}", .path.display())]
pub struct SettingsError {
    path: PathBuf,
    why: String,
    /// Whether reading the file failed, in which case its content may be valid.
    unread: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InForce {
    pub hot: HotSettings,
    /// The digest of the settings file that is in effect, or empty if there is no file.
    pub digest: String,
    /// Why the current content of the file is not in effect, or empty if it is.
    pub problem: String,
}

#[derive(Default)]
struct LastRead {
    stamp: Option<FileStamp>,
    /// Whether reading failed, so that it must be retried even if the file is unchanged.
    again: bool,
}

/// The settings that can change at run time. The settings file overrides the flags.
pub struct Settings {
    file: Option<PathBuf>,
    base: HotSettings,
    in_force: ArcSwap<InForce>,
    last_read: Mutex<LastRead>,
    auto_compaction: watch::Sender<AutoCompaction>,
    client_plaintext: watch::Sender<bool>,
    reloaded: IntCounter,
    reload_failed: IntCounter,
}

impl Settings {
    /// Loads the settings from `base`, and from the settings file if one is configured.
    ///
    /// # Errors
    /// `SettingsError` if the file is unreadable or invalid. The node must then not start, because
    /// it would run with unintended settings.
    pub fn open(
        base: HotSettings,
        file: Option<PathBuf>,
        metrics: &ServerMetrics,
    ) -> Result<Self, SettingsError> {
        let reloads = |result| metrics.settings_reloads.with_label_values(&[result]);
        let settings = Self {
            file,
            base,
            in_force: ArcSwap::default(),
            last_read: Mutex::default(),
            auto_compaction: watch::Sender::default(),
            client_plaintext: watch::Sender::default(),
            reloaded: reloads("ok"),
            reload_failed: reloads("failed"),
        };
        let begun = match &settings.file {
            None => InForce {
                hot: settings.base.clone(),
                ..InForce::default()
            },
            Some(path) => {
                settings.last_read.lock().stamp = FileStamp::of(path);
                settings.load(path, bounded)?
            }
        };
        settings.effect(&begun.hot);
        settings.in_force.store(Arc::new(begun));
        Ok(settings)
    }

    /// Returns the current settings, with the file's digest and any error from reloading it.
    pub fn in_force(&self) -> Arc<InForce> {
        self.in_force.load_full()
    }

    /// Returns the current storage quota in bytes, or `None` if there is no limit.
    pub fn quota_backend_bytes(&self) -> Option<u64> {
        self.in_force.load().hot.quota_backend_bytes
    }

    /// Returns whether a new cluster rejects clients until auth is enabled (`--await-auth`).
    pub fn awaits_auth(&self) -> bool {
        self.in_force.load().hot.await_auth
    }

    /// Returns whether the web console is currently off, read-only or fully enabled.
    pub fn console(&self) -> Console {
        self.in_force.load().hot.console
    }

    /// Subscribes to the auto-compaction setting. The receiver starts with the current value.
    pub fn auto_compaction(&self) -> watch::Receiver<AutoCompaction> {
        self.auto_compaction.subscribe()
    }

    /// Subscribes to the setting that lets a TLS client port also accept plaintext connections.
    pub fn client_plaintext(&self) -> watch::Receiver<bool> {
        self.client_plaintext.subscribe()
    }

    /// Reads the file again if it has changed, or could not be read.
    pub fn refresh(&self) {
        self.refresh_by(bounded);
    }

    fn refresh_by(&self, read: fn(&Path) -> io::Result<Vec<u8>>) {
        let Some(path) = &self.file else { return };
        // Another thread is reloading the file, so keep the current settings for this call.
        let Some(mut last_read) = self.last_read.try_lock() else {
            return;
        };
        // Stat the file before reading it, so that the next refresh detects a concurrent change.
        let found = FileStamp::of(path);
        let changed = last_read.stamp != found;
        if !changed && !last_read.again {
            return;
        }
        last_read.stamp = found;
        last_read.again = false;
        match self.load(path, read) {
            Ok(new) => self.take(new),
            Err(error) => {
                // Retry after a read error, such as EMFILE, even if the file does not change.
                last_read.again = error.unread;
                self.keep(&error, changed);
            }
        }
    }

    /// Polls the settings file every second and reloads it on a change, until `stop` is cancelled.
    ///
    /// Returns immediately if there is no settings file.
    pub async fn watch(&self, stop: &CancellationToken) {
        if self.file.is_none() {
            return;
        }
        while stop
            .run_until_cancelled(tokio::time::sleep(POLL_INTERVAL))
            .await
            .is_some()
        {
            self.refresh();
        }
    }

    fn load(
        &self,
        path: &Path,
        content: fn(&Path) -> io::Result<Vec<u8>>,
    ) -> Result<InForce, SettingsError> {
        let error = |why: String| SettingsError {
            path: path.to_path_buf(),
            why,
            unread: false,
        };
        let bytes = content(path).map_err(|why| SettingsError {
            unread: true,
            ..error(format!("cannot be read: {why}"))
        })?;
        self.parse(&bytes).map_err(error)
    }

    fn parse(&self, bytes: &[u8]) -> Result<InForce, String> {
        let values = read(bytes).map_err(|why| why.to_string())?;
        let hot = hot_over(&self.base, values).map_err(|why| why.to_string())?;
        Ok(InForce {
            hot,
            digest: digest(bytes),
            problem: String::new(),
        })
    }

    /// Applies `bytes` as the content of the settings file, for the simulator.
    #[cfg(feature = "sim")]
    pub fn take_file(&self, bytes: &[u8]) -> Result<(), String> {
        self.parse(bytes).map(|new| self.take(new))
    }

    /// Pushes the settings to the logger and to the subscribers, which do not poll them.
    fn effect(&self, hot: &HotSettings) {
        logging::set_level(hot.log_level);
        tell(&self.auto_compaction, hot.auto_compaction);
        tell(&self.client_plaintext, hot.client_plaintext);
    }

    fn take(&self, new: InForce) {
        self.effect(&new.hot);
        self.reloaded.inc();
        tracing::info!(
            log_level = new.hot.log_level,
            quota_backend_bytes = new.hot.quota_backend_bytes,
            auto_compaction = %new.hot.auto_compaction,
            client_plaintext = new.hot.client_plaintext,
            digest = %new.digest,
            "applied the settings file"
        );
        self.in_force.store(Arc::new(new));
    }

    /// Keeps the current settings, and records the error. It is logged once per change of the file.
    fn keep(&self, error: &SettingsError, changed: bool) {
        if changed {
            self.reload_failed.inc();
            tracing::error!(
                reason = %error,
                "the changed settings file cannot be used; keeping the previous settings"
            );
        }
        let problem = error.to_string();
        self.in_force.rcu(|old| InForce {
            problem: problem.clone(),
            ..InForce::clone(old)
        });
    }
}

fn tell<T: PartialEq + Copy>(sender: &watch::Sender<T>, value: T) {
    sender.send_if_modified(|now| {
        let is_new = *now != value;
        *now = value;
        is_new
    });
}

/// Reads the file up to one byte past the size limit, so that an oversized file is detected.
fn bounded(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let limit = BYTES_MAX as u64 + 1;
    File::open(path)?.take(limit).read_to_end(&mut bytes)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_member::metrics::Metrics;

    struct Bench {
        dir: tempfile::TempDir,
        metrics: Metrics,
    }

    impl Bench {
        fn with(text: &str) -> Self {
            let bench = Self {
                dir: tempfile::tempdir().unwrap(),
                metrics: Metrics::default(),
            };
            bench.put(text);
            bench
        }

        fn path(&self) -> PathBuf {
            self.dir.path().join("settings")
        }

        /// Replaces the file by a rename, like an update of a mounted ConfigMap.
        fn put(&self, text: &str) {
            let new = self.dir.path().join("new");
            std::fs::write(&new, text).unwrap();
            std::fs::rename(&new, self.path()).unwrap();
        }

        fn open(&self) -> Result<Settings, SettingsError> {
            let base = HotSettings {
                quota_backend_bytes: Some(7),
                ..HotSettings::default()
            };
            Settings::open(base, Some(self.path()), &self.metrics.server)
        }

        fn reloads(&self, result: &str) -> u64 {
            let reloads = &self.metrics.server.settings_reloads;
            reloads.with_label_values(&[result]).get()
        }
    }

    #[test]
    fn settings_file_overrides_flags_and_removed_keys_fall_back() {
        let bench = Bench::with("quota-backend-bytes=100\n");
        let settings = bench.open().unwrap();
        assert_eq!(settings.quota_backend_bytes(), Some(100));
        bench.put("log-level=debug\n");
        assert_eq!(settings.quota_backend_bytes(), Some(100));
        settings.refresh();
        assert_eq!(settings.quota_backend_bytes(), Some(7));
        let in_force = settings.in_force();
        assert_eq!(in_force.hot.log_level, "debug");
        assert_eq!(in_force.digest, digest(b"log-level=debug\n"));
        settings.refresh();
        assert_eq!(bench.reloads("ok"), 1, "an unchanged file is not read");
        bench.put("quota-backend-bytes=-1\nclient-plaintext=true\n");
        settings.refresh();
        assert_eq!(settings.quota_backend_bytes(), None);
        assert!(*settings.client_plaintext().borrow());
        bench.put("");
        settings.refresh();
        assert!(!*settings.client_plaintext().borrow());
    }

    #[test]
    fn invalid_file_keeps_previous_settings_and_reports_why() {
        let bench = Bench::with("quota-backend-bytes=100\n");
        let settings = bench.open().unwrap();
        let before = settings.in_force();
        let table = [
            ("quota-backend-bytes=much", "is not a size"),
            ("log-level=loud", "must be one of debug, info, warn, error"),
            ("client-plaintext=maybe", "is neither true nor false"),
            ("data-dir=/", "line 1: \"data-dir\" cannot change"),
        ];
        for (number, (text, part)) in (1..).zip(table) {
            bench.put(text);
            settings.refresh();
            let now = settings.in_force();
            assert!(now.problem.contains(part), "{}", now.problem);
            assert_eq!((&now.hot, &now.digest), (&before.hot, &before.digest));
            assert_eq!(bench.reloads("failed"), number);
        }
        std::fs::remove_file(bench.path()).unwrap();
        settings.refresh();
        assert!(settings.in_force().problem.contains("cannot be read"));
        assert_eq!(settings.quota_backend_bytes(), Some(100));
        bench.put("quota-backend-bytes=100\n");
        settings.refresh();
        assert_eq!(settings.in_force(), before);
    }

    #[test]
    fn failed_read_is_retried_although_the_file_is_unchanged() {
        let bench = Bench::with("quota-backend-bytes=100\n");
        let settings = bench.open().unwrap();
        bench.put("quota-backend-bytes=200\n");
        for _ in 0..2 {
            settings.refresh_by(|_| Err(io::Error::other("too many open files")));
            let problem = settings.in_force().problem.clone();
            assert!(problem.contains("too many open files"), "{problem}");
            assert_eq!(settings.quota_backend_bytes(), Some(100));
            assert_eq!(bench.reloads("failed"), 1, "once for every change");
        }
        settings.refresh();
        let in_force = settings.in_force();
        assert_eq!(in_force.hot.quota_backend_bytes, Some(200));
        assert_eq!(in_force.problem, "");
        settings.refresh();
        assert_eq!(bench.reloads("ok"), 1, "what was read is not read again");
    }

    #[test]
    fn invalid_or_missing_settings_file_fails_startup() {
        let bench = Bench::with("log-level=loud\n");
        let Err(error) = bench.open() else {
            panic!("it starts");
        };
        let said = error.to_string();
        assert!(said.contains(&bench.path().display().to_string()), "{said}");
        assert!(said.contains("--log-level \"loud\""), "{said}");
        std::fs::remove_file(bench.path()).unwrap();
        assert!(bench.open().is_err());
    }
}
