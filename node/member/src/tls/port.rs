//! Holds one port's current certificates, reloads them, and reports failed handshakes.
//!
//! A request for the configuration first calls `stat` on each file, and reads the files only if one
//! has changed. One thread reloads while the others keep using the current configuration. This
//! module uses no sockets.

use super::TlsError;
use super::expiry::Expiry;
use super::load::{LoadError, Loaded, load};
use super::settings::{Allowed, Own, PortName, PortTls};
use crate::metrics::TlsPortMetrics;
use arc_swap::ArcSwap;
use quorate_api::tls::certificate::utc;
use quorate_api::tls::{Certificate, FileError, HandshakeFailure, Reason};
use quorate_base::env::Clock;
use quorate_base::env::locks::Mutex;
use quorate_base::file_stamp::FileStamp;
use rustls::{ClientConfig, ServerConfig};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// Each kind of failure is logged at most once per interval, with a count of the suppressed ones.
const COMPLAINT_PAUSE_MS: u64 = 10_000;

/// This node's side of a TLS handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Side {
    /// This node accepted the connection and is the TLS server.
    Accept,
    /// This node opened the connection and is the TLS client.
    Dial,
}

impl Side {
    /// Returns the value of the `side` label in metrics and logs.
    pub const fn label(self) -> &'static str {
        match self {
            Self::Accept => "accept",
            Self::Dial => "dial",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PortReport {
    pub port: PortName,
    pub serial: String,
    pub not_after_s: i64,
    /// Digest of the trusted certificates, lower-case hex; empty when callers are not checked.
    pub bundle_hash: String,
}

struct LastRead {
    stamps: Vec<Option<FileStamp>>,
    /// The files could not be read, so the load is retried even if they have not changed.
    again: bool,
}

/// The TLS configuration of one port, which is reloaded when its files change.
pub struct Port {
    name: PortName,
    settings: PortTls,
    clock: Arc<dyn Clock>,
    metrics: TlsPortMetrics,
    current: ArcSwap<Loaded>,
    read: Mutex<LastRead>,
    /// When a kind of failure was last logged, ms, and how many were not logged since.
    complaints: Mutex<BTreeMap<(Side, Reason), (u64, u64)>>,
}

impl fmt::Debug for Port {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Port").field("name", &self.name).finish()
    }
}

impl Port {
    /// Reads the files.
    ///
    /// # Errors
    /// [`TlsError`] if the files are unusable. A certificate that is expired or not yet valid is
    /// only logged, because it can be replaced without a restart.
    pub fn open(
        name: PortName,
        settings: PortTls,
        clock: Arc<dyn Clock>,
        metrics: TlsPortMetrics,
    ) -> Result<Self, TlsError> {
        let stamps = stamps(&settings);
        let port = name.label();
        let loaded = load(name, &settings, &clock).map_err(|error| match error {
            LoadError::File(source) => TlsError::File { port, source },
            LoadError::Settings(why) => TlsError::Settings { port, why },
        })?;
        let port = Self {
            name,
            settings,
            clock,
            metrics,
            current: ArcSwap::from_pointee(loaded),
            read: Mutex::new(LastRead {
                stamps,
                again: false,
            }),
            complaints: Mutex::default(),
        };
        port.announce("certificate loaded");
        Ok(port)
    }

    /// Returns the configuration for one incoming connection, after reloading changed files.
    pub fn server(&self) -> Arc<ServerConfig> {
        self.refresh();
        Arc::clone(&self.current.load().server)
    }

    /// Returns the configuration for one outgoing connection, or `None` if this port cannot dial.
    pub fn client(&self) -> Option<Arc<ClientConfig>> {
        self.refresh();
        self.current.load().client.clone()
    }

    /// Describes the current certificate and CA bundle, after reloading changed files.
    pub fn report(&self) -> PortReport {
        self.refresh();
        let current = self.current.load();
        PortReport {
            port: self.name,
            serial: current.leaf.serial.clone(),
            not_after_s: current.leaf.not_after_s,
            bundle_hash: current.bundle_hash.clone(),
        }
    }

    /// Describes each overdue renewal with the time of its expiry, after reloading changed files.
    pub(super) fn expiry_warnings(&self) -> Vec<(i64, String)> {
        self.refresh();
        let describe = |expiry: &Expiry| {
            let warning = expiry.warning(self.name.label(), self.now_s())?;
            Some((expiry.certificate.not_after_s, warning))
        };
        let current = self.current.load();
        current.expiries.iter().filter_map(describe).collect()
    }

    fn now_s(&self) -> i64 {
        i64::try_from(self.clock.unix_ms() / 1000).unwrap_or(i64::MAX)
    }

    /// Returns whether this port appears to accept every client of `other`, because both trust the
    /// same CA and this port does not restrict names.
    pub(super) fn admits_callers_of(&self, other: &Self) -> bool {
        let ours = self.current.load();
        let theirs = other.current.load();
        let (Some(ours), Some(theirs)) = (&ours.roots, &theirs.roots) else {
            return false;
        };
        self.settings.allowed == Allowed::Anyone
            && ours.roots.iter().any(|root| theirs.roots.contains(root))
    }

    /// Returns the monotonic time of this port's clock, in milliseconds.
    pub fn now_ms(&self) -> u64 {
        self.clock.monotonic_ns() / 1_000_000
    }

    /// Reads the files again when they have changed.
    pub fn refresh(&self) {
        // Another thread is reloading. The current configuration is good enough for this handshake.
        let Some(mut read) = self.read.try_lock() else {
            return;
        };
        // Stat the files before reading them, so that a concurrent change is detected next time.
        let found = stamps(&self.settings);
        let changed = read.stamps != found;
        if !changed && !read.again {
            return;
        }
        read.stamps = found;
        read.again = false;
        match load(self.name, &self.settings, &self.clock) {
            Ok(loaded) if self.is_worse(&loaded) => {
                self.metrics.reload_failed.inc();
                self.metrics.reload_failing.set(1);
                tracing::error!(
                    port = self.name.label(),
                    reason = loaded.doubts.join("; "),
                    "ignoring the new certificate, which is expired or not yet valid; the current \
                     one is still valid"
                );
            }
            Ok(loaded) => {
                self.current.store(Arc::new(loaded));
                self.metrics.reloaded.inc();
                self.metrics.reload_failing.set(0);
                self.announce("certificate replaced");
            }
            // Files can mismatch while they are being replaced. The next handshake checks again.
            Err(error) => {
                read.again = matches!(error, LoadError::File(FileError::Read { .. }));
                self.metrics.reload_failed.inc();
                self.metrics.reload_failing.set(1);
                if changed {
                    tracing::warn!(
                        port = self.name.label(),
                        reason = %error,
                        "cannot load the changed certificate files; still using the previous ones"
                    );
                }
            }
        }
    }

    /// Counts a successful handshake in this port's metrics.
    pub fn succeeded(&self, side: Side) {
        match side {
            Side::Accept => self.metrics.accepted.inc(),
            Side::Dial => self.metrics.dialled.inc(),
        }
    }

    /// Counts a failed handshake without logging it, for callers that log it themselves.
    pub fn count(&self, side: Side, reason: Reason) {
        self.metrics.failed(side.label(), reason).inc();
    }

    /// Counts a failed handshake, and logs its reason with a rate limit.
    pub fn failed(&self, side: Side, other: &dyn fmt::Display, failure: &HandshakeFailure) {
        self.count(side, failure.reason);
        let now_ms = self.now_ms();
        let mut complaints = self.complaints.lock();
        let unsaid = match complaints.get_mut(&(side, failure.reason)) {
            Some((said_ms, unsaid)) if now_ms.saturating_sub(*said_ms) < COMPLAINT_PAUSE_MS => {
                *unsaid += 1;
                return;
            }
            Some((said_ms, unsaid)) => {
                *said_ms = now_ms;
                std::mem::take(unsaid)
            }
            None => {
                complaints.insert((side, failure.reason), (now_ms, 0));
                0
            }
        };
        drop(complaints);
        tracing::warn!(
            port = self.name.label(),
            side = side.label(),
            %other,
            kind = failure.reason.label(),
            reason = %failure.text,
            unsaid,
            "TLS handshake failed"
        );
    }

    /// Returns whether the new certificate is expired or not yet valid, while the current one is
    /// valid.
    fn is_worse(&self, loaded: &Loaded) -> bool {
        let now_s = self.now_s();
        let valid =
            |loaded: &Loaded| (loaded.leaf.not_before_s..=loaded.leaf.not_after_s).contains(&now_s);
        !valid(loaded) && valid(&self.current.load())
    }

    fn announce(&self, what: &str) {
        let current = self.current.load();
        self.metrics.expiry.set(current.leaf.not_after_s);
        tracing::info!(
            port = self.name.label(),
            serial = %current.leaf.serial,
            subject = %current.leaf.subject,
            names = %current.leaf.names(),
            not_after = %utc(current.leaf.not_after_s),
            trusted = %current.bundle_hash,
            "{what}"
        );
        for expiry in &current.expiries {
            let Certificate {
                not_after_s,
                subject,
                ..
            } = &expiry.certificate;
            self.metrics
                .set_expiry(expiry.purpose.label(), *not_after_s, expiry.due_s());
            if let Some(warning) = expiry.warning(self.name.label(), self.now_s()) {
                tracing::warn!(%subject, "{warning}");
            }
        }
        for doubt in &current.doubts {
            tracing::error!(port = self.name.label(), "{doubt}");
        }
    }
}

fn stamps(settings: &PortTls) -> Vec<Option<FileStamp>> {
    let dial = settings.dial_with.as_ref();
    let (cert, key) = match &settings.own {
        Own::Files { cert, key } => (Some(cert), Some(key)),
        Own::SelfSigned { .. } => (None, None),
    };
    let files = [
        cert,
        key,
        settings.trusted_ca_file.as_ref(),
        settings.crl_file.as_ref(),
        dial.map(|(certificate, _)| certificate),
        dial.map(|(_, key)| key),
    ];
    files
        .into_iter()
        .map(|path| path.and_then(|path| FileStamp::of(path)))
        .collect()
}
