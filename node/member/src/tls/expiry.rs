//! When the certificates of a port expire, and when they should have been renewed.

use quorate_api::tls::Certificate;
use quorate_api::tls::certificate::utc;
use rustls::pki_types::CertificateDer;

/// A renewal is overdue this long before the expiry, or in the last fifth of a short lifetime.
const NOTICE_S: i64 = 14 * 86_400;

/// What a port uses a set of certificates for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// The chain that the port presents.
    Serve,
    /// The separate chain with which a peer port dials.
    Dial,
    /// The CAs that the port trusts.
    Trust,
}

impl Purpose {
    /// Returns the value of the label `certificates`.
    pub const fn label(self) -> &'static str {
        match self {
            Self::Serve => "server",
            Self::Dial => "client",
            Self::Trust => "ca",
        }
    }
}

/// The certificate of a set that expires first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Expiry {
    pub purpose: Purpose,
    pub certificate: Certificate,
}

impl Expiry {
    /// A certificate does not count if a later one in the set has the same subject, as after a CA
    /// has been extended.
    pub fn of(purpose: Purpose, set: &[CertificateDer<'_>]) -> Option<Self> {
        let all = Vec::from_iter(set.iter().filter_map(|it| Certificate::parse(it).ok()));
        let is_extended = |old: &Certificate| {
            let extends = |new: &Certificate| {
                new.is_ca && new.subject == old.subject && new.not_after_s > old.not_after_s
            };
            old.is_ca && all.iter().any(extends)
        };
        let current = all.iter().filter(|it| !is_extended(it));
        let certificate = current.min_by_key(|it| it.not_after_s)?.clone();
        Some(Self {
            purpose,
            certificate,
        })
    }

    /// Returns the time from which the renewal is overdue.
    pub fn due_s(&self) -> i64 {
        let lifetime_s = self.certificate.not_after_s - self.certificate.not_before_s;
        self.certificate.not_after_s - NOTICE_S.min(lifetime_s / 5)
    }

    /// Describes an overdue renewal. It names no file or subject, because anyone can read it.
    pub fn warning(&self, port: &str, now_s: i64) -> Option<String> {
        let what = match (self.purpose, self.certificate.is_ca) {
            (Purpose::Trust, _) => "a trusted CA",
            (Purpose::Serve, true) => "a CA in the certificate chain",
            (Purpose::Serve, false) => "the certificate",
            (Purpose::Dial, true) => "a CA in the client certificate chain",
            (Purpose::Dial, false) => "the client certificate",
        };
        let end_s = self.certificate.not_after_s;
        let verb = if end_s < now_s { "expired" } else { "expires" };
        (now_s >= self.due_s()).then(|| {
            format!(
                "{what} of the {port} port {verb} on {}. Replace it in its file, which needs no \
                 restart",
                utc(end_s)
            )
        })
    }
}
