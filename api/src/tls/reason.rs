//! Explains a failed handshake with a metric label from a fixed list and a message for the user.
//!
//! Must not know: which side of the connection we are on, which metric uses the label.

use super::certificate::utc;
use rustls::pki_types::UnixTime;
use rustls::{AlertDescription, CertificateError, Error, OtherError};
use std::io;
use std::sync::Arc;

/// The kind of handshake failure. The list is fixed, because it is used as a metric label.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    Expired,
    NotYetValid,
    UnknownAuthority,
    WrongName,
    Revoked,
    NoCertificate,
    /// The certificate is valid, but its holder is not on the allowlist.
    NotAllowed,
    /// The certificate is malformed, made for another purpose, or its signature is wrong.
    BadCertificate,
    RefusedByOther,
    Plaintext,
    /// The two sides have no version, cipher or protocol in common.
    Incompatible,
    Timeout,
    Closed,
    /// Any other failure, such as a protocol violation.
    Protocol,
}

impl Reason {
    pub const ALL: [Self; 14] = [
        Self::Expired,
        Self::NotYetValid,
        Self::UnknownAuthority,
        Self::WrongName,
        Self::Revoked,
        Self::NoCertificate,
        Self::NotAllowed,
        Self::BadCertificate,
        Self::RefusedByOther,
        Self::Plaintext,
        Self::Incompatible,
        Self::Timeout,
        Self::Closed,
        Self::Protocol,
    ];

    pub const fn label(self) -> &'static str {
        match self {
            Self::Expired => "expired",
            Self::NotYetValid => "not_yet_valid",
            Self::UnknownAuthority => "unknown_authority",
            Self::WrongName => "wrong_name",
            Self::Revoked => "revoked",
            Self::NoCertificate => "no_certificate",
            Self::NotAllowed => "not_allowed",
            Self::BadCertificate => "bad_certificate",
            Self::RefusedByOther => "refused_by_other",
            Self::Plaintext => "plaintext",
            Self::Incompatible => "incompatible",
            Self::Timeout => "timeout",
            Self::Closed => "closed",
            Self::Protocol => "protocol",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct HandshakeFailure {
    pub reason: Reason,
    pub text: String,
}

impl HandshakeFailure {
    pub fn new(reason: Reason, text: impl Into<String>) -> Self {
        let text = text.into();
        Self { reason, text }
    }
}

/// The error that a verifier returns for a valid certificate whose holder is not on the allowlist.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct NotAllowed(pub String);

/// A certificate error that rustls has no variant for. The message includes the remedy.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Unusable(pub String);

impl From<Unusable> for Error {
    fn from(why: Unusable) -> Self {
        CertificateError::Other(OtherError(Arc::new(why))).into()
    }
}

const UNSUPPORTED_ALGORITHM: &str = "its certificate has a signature algorithm that is not \
    supported, such as SHA-1; issue it with `-sha256`";

const UNKNOWN_CA: &str = "its certificate is signed by an unknown CA; issue it from the trusted \
    CA, or add its CA to the trusted CAs";
const CERTIFICATE_REQUIRED: &str = "it requires a client certificate, and we sent none";

/// Finds a certificate problem that this module has explained in the text of a connection error,
/// such as [`crate::client::Error::Unreachable`], which does not keep the [`Reason`].
///
/// Returns [`Reason::NoCertificate`] if the server requires a certificate from us,
/// [`Reason::UnknownAuthority`] if we do not trust its CA, and [`Reason::BadCertificate`] for any
/// other problem with either side's certificate.
pub fn certificate_problem(text: &str) -> Option<Reason> {
    if text.contains(CERTIFICATE_REQUIRED) {
        Some(Reason::NoCertificate)
    } else if text.contains(UNKNOWN_CA) {
        Some(Reason::UnknownAuthority)
    } else {
        text.contains("certificate")
            .then_some(Reason::BadCertificate)
    }
}

/// Converts a webpki error to a rustls error, which determines the TLS alert that is sent.
pub(super) fn webpki_error(error: webpki::Error) -> Error {
    use CertificateError as C;
    use webpki::Error as W;
    let why = match error {
        W::CertExpired { time, not_after } => return C::ExpiredContext { time, not_after }.into(),
        W::CertNotValidYet { time, not_before } => {
            return C::NotValidYetContext { time, not_before }.into();
        }
        W::InvalidCertValidity => return C::Expired.into(),
        W::UnknownIssuer => return C::UnknownIssuer.into(),
        W::CertRevoked => return C::Revoked.into(),
        W::InvalidSignatureForPublicKey => return C::BadSignature.into(),
        W::RequiredEkuNotFoundContext(_) | W::EmptyEkuExtension => return C::InvalidPurpose.into(),
        W::UnsupportedSignatureAlgorithmContext(_) => UNSUPPORTED_ALGORITHM,
        W::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => {
            "its certificate's signature does not match the trusted CA's key. Another CA with the \
             same name issued it, or a P-256 or P-384 CA signed with SHA-512 instead of `-sha256`"
        }
        W::EndEntityUsedAsCa | W::PathLenConstraintViolated => {
            "an issuer in its chain is not allowed to sign it; reissue that CA with \
             `basicConstraints=CA:TRUE` and a sufficient `pathlen`"
        }
        W::NameConstraintViolation => {
            "its certificate has a name that the name constraints of its CA forbid; remove that \
             name from `subjectAltName`"
        }
        W::MalformedDnsIdentifier => {
            "its CA has name constraints, which cannot be applied to a name in its certificate, \
             such as a wildcard with one label after the star; use a longer name in \
             `subjectAltName`"
        }
        W::UnsupportedCriticalExtension => {
            "its certificate has an unknown extension that is marked `critical`; reissue it \
             without that flag"
        }
        W::InvalidCrlSignatureForPublicKey | W::IssuerNotCrlSigner => {
            "the revocation list was not signed by its CA; create it with `openssl ca -gencrl`"
        }
        _ => "its certificate chain is malformed or too long; issue it with `openssl x509 -req`",
    };
    Unusable(why.to_owned()).into()
}

pub fn explain(error: &Error) -> HandshakeFailure {
    let failure = |reason, text: &str| HandshakeFailure::new(reason, text);
    match error {
        Error::InvalidCertificate(error) => explain_certificate(error),
        Error::NoCertificatesPresented => failure(
            Reason::NoCertificate,
            "it presented no certificate, but one is required; configure it with a certificate \
             from the trusted CA",
        ),
        Error::AlertReceived(alert) => failure(
            Reason::RefusedByOther,
            &format!(
                "the other side rejected the handshake: {}",
                alert_text(*alert)
            ),
        ),
        Error::InvalidMessage(_) => failure(
            Reason::Plaintext,
            "the data received is not TLS; use http:// for a plaintext port, and https:// for a \
             TLS port",
        ),
        Error::PeerIncompatible(_) => failure(
            Reason::Incompatible,
            "the two sides have no TLS version, cipher suite or signature algorithm in common",
        ),
        Error::NoApplicationProtocol => failure(
            Reason::Incompatible,
            "the two sides have no application protocol in common",
        ),
        Error::General(why) => failure(Reason::Protocol, why),
        _ => failure(Reason::Protocol, "the other side violated the TLS protocol"),
    }
}

fn explain_certificate(error: &CertificateError) -> HandshakeFailure {
    use CertificateError as E;
    let (reason, text) = match error {
        E::Expired => (
            Reason::Expired,
            "its certificate has expired; renew it".to_owned(),
        ),
        E::ExpiredContext { time, not_after } => (
            Reason::Expired,
            format!(
                "its certificate expired on {}; renew it, or correct the clock",
                compared(*not_after, *time)
            ),
        ),
        E::NotValidYet => (
            Reason::NotYetValid,
            "its certificate is not valid yet; synchronize the clocks of both hosts with NTP"
                .to_owned(),
        ),
        E::NotValidYetContext { time, not_before } => (
            Reason::NotYetValid,
            format!(
                "its certificate is not valid before {}; synchronize the clocks of both hosts with \
                 NTP",
                compared(*not_before, *time)
            ),
        ),
        E::UnknownIssuer => (Reason::UnknownAuthority, UNKNOWN_CA.to_owned()),
        E::NotValidForName => (
            Reason::WrongName,
            "its certificate is issued for another name; reissue it with the dialed host in \
             `subjectAltName`"
                .to_owned(),
        ),
        E::NotValidForNameContext {
            expected,
            presented,
        } => (
            Reason::WrongName,
            format!(
                "its certificate is not issued for {}, but for [{}]; reissue it with the dialed \
                 host in `subjectAltName`",
                expected.to_str(),
                presented.join(", ")
            ),
        ),
        E::Revoked => (
            Reason::Revoked,
            "its certificate or its intermediate CA has been revoked; compare their serial numbers \
             with the revocation list, and issue a new one".to_owned(),
        ),
        E::Other(other) if other.0.is::<NotAllowed>() => (Reason::NotAllowed, other.0.to_string()),
        other => (Reason::BadCertificate, explain_unusable(other)),
    };
    HandshakeFailure::new(reason, text)
}

fn explain_unusable(error: &CertificateError) -> String {
    use CertificateError as E;
    match error {
        E::Other(other) if other.0.is::<Unusable>() => return other.0.to_string(),
        E::InvalidPurpose | E::InvalidPurposeContext { .. } => {
            "its certificate or its intermediate CA was issued for another purpose; issue both \
             with `extendedKeyUsage=serverAuth,clientAuth`"
        }
        E::BadSignature => {
            "its certificate cannot be used, because a signature does not verify. Another CA with \
             the same name issued it, or an RSA key has fewer than 2048 bits (`-newkey rsa:2048`)"
        }
        E::UnsupportedSignatureAlgorithmContext { .. }
        | E::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => UNSUPPORTED_ALGORITHM,
        _ => "its certificate is malformed; issue it again with `openssl x509 -req`",
    }
    .to_owned()
}

/// Formats a certificate's start or expiry time next to the current time, to reveal a wrong clock.
fn compared(limit: UnixTime, time: UnixTime) -> String {
    let shown = |time: UnixTime| utc(i64::try_from(time.as_secs()).unwrap_or(i64::MAX));
    format!("{} (the current time is {})", shown(limit), shown(time))
}

fn alert_text(alert: AlertDescription) -> String {
    match alert {
        AlertDescription::CertificateExpired => {
            "our certificate has expired or is not valid yet, according to its clock; renew the \
             certificate, or synchronize the clocks"
                .to_owned()
        }
        AlertDescription::UnknownCA => {
            "it does not trust the CA of our certificate; use a certificate from a CA that it \
             trusts"
                .to_owned()
        }
        AlertDescription::CertificateRequired => CERTIFICATE_REQUIRED.to_owned(),
        AlertDescription::CertificateRevoked => "our certificate has been revoked".to_owned(),
        AlertDescription::BadCertificate
        | AlertDescription::CertificateUnknown
        | AlertDescription::DecryptError
        | AlertDescription::UnsupportedCertificate => {
            "it does not accept our certificate; see its log for the reason".to_owned()
        }
        AlertDescription::AccessDenied => {
            "the name in our certificate is not on its allowlist".to_owned()
        }
        AlertDescription::ProtocolVersion | AlertDescription::HandshakeFailure => {
            "it supports none of our TLS versions or cipher suites".to_owned()
        }
        other => format!(
            "it sent TLS alert {}; see its log for the reason",
            u8::from(other)
        ),
    }
}

pub fn explain_io(error: &io::Error) -> HandshakeFailure {
    if let Some(tls) = tls_error(error) {
        return explain(tls);
    }
    match error.kind() {
        io::ErrorKind::TimedOut | io::ErrorKind::WouldBlock => HandshakeFailure::new(
            Reason::Timeout,
            "the other side did not finish the handshake in time",
        ),
        io::ErrorKind::UnexpectedEof
        | io::ErrorKind::ConnectionReset
        | io::ErrorKind::ConnectionAborted
        | io::ErrorKind::BrokenPipe => HandshakeFailure::new(
            Reason::Closed,
            "the other side closed the connection during the handshake; check its log, and that \
             the port serves TLS",
        ),
        _ => HandshakeFailure::new(Reason::Closed, error.to_string()),
    }
}

/// Finds a TLS alert that rejects our certificate in an error message from a higher-level library.
///
/// With TLS 1.3, a client learns of the rejection only on its first read. Such an alert aborts the
/// handshake, so the server has read nothing that was sent on the connection.
pub fn verdict_within(text: &str) -> Option<HandshakeFailure> {
    use AlertDescription as Alert;
    [
        Alert::CertificateExpired,
        Alert::UnknownCA,
        Alert::CertificateRequired,
        Alert::CertificateRevoked,
        Alert::BadCertificate,
        Alert::CertificateUnknown,
        Alert::UnsupportedCertificate,
        Alert::AccessDenied,
        Alert::DecryptError,
    ]
    .into_iter()
    .map(Error::AlertReceived)
    .find(|alert| text.ends_with(&alert.to_string()))
    .map(|alert| explain(&alert))
}

/// Returns whether the alert in `text` rejects our certificate as expired or not yet valid. If the
/// certificate is valid by the local clock, the two clocks differ.
pub fn is_about_time(text: &str) -> bool {
    let alert = Error::AlertReceived(AlertDescription::CertificateExpired);
    text.ends_with(&alert.to_string())
}

/// Returns the TLS error that an I/O error wraps, if any.
pub fn tls_error(error: &io::Error) -> Option<&Error> {
    error
        .get_ref()
        .and_then(|inner| inner.downcast_ref::<Error>())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn handshake_failure_reasons_have_distinct_metric_labels() {
        let labels: BTreeSet<_> = Reason::ALL.iter().map(|reason| reason.label()).collect();
        assert_eq!(labels.len(), Reason::ALL.len());
    }

    #[test]
    fn a_refused_certificate_is_explained_with_a_remedy() {
        let not_allowed = rustls::OtherError(Arc::new(NotAllowed("its CN is x".to_owned())));
        for (error, reason, text) in [
            (CertificateError::Expired, Reason::Expired, "renew"),
            (
                CertificateError::UnknownIssuer,
                Reason::UnknownAuthority,
                "unknown CA",
            ),
            (
                CertificateError::NotValidForName,
                Reason::WrongName,
                "reissue it with",
            ),
            (CertificateError::NotValidYet, Reason::NotYetValid, "clocks"),
            (CertificateError::Revoked, Reason::Revoked, "new one"),
            (
                CertificateError::BadSignature,
                Reason::BadCertificate,
                "cannot be used",
            ),
            (
                CertificateError::Other(not_allowed),
                Reason::NotAllowed,
                "its CN is x",
            ),
        ] {
            let wrapped = io::Error::new(io::ErrorKind::InvalidData, Error::from(error));
            let failure = explain_io(&wrapped);
            assert_eq!(failure.reason, reason);
            assert!(failure.text.contains(text), "{}", failure.text);
        }
    }

    #[test]
    fn certificate_problem_is_found_in_a_connection_error() {
        let alert = Error::AlertReceived;
        let bad = Some(Reason::BadCertificate);
        for (error, problem) in [
            (
                alert(AlertDescription::CertificateRequired),
                Some(Reason::NoCertificate),
            ),
            (
                CertificateError::UnknownIssuer.into(),
                Some(Reason::UnknownAuthority),
            ),
            (CertificateError::Expired.into(), bad),
            (CertificateError::NotValidForName.into(), bad),
            (alert(AlertDescription::UnknownCA), bad),
            (alert(AlertDescription::ProtocolVersion), None),
        ] {
            let text = format!("transport error: {}", explain(&error));
            assert_eq!(certificate_problem(&text), problem, "{text}");
        }
    }

    #[test]
    fn validity_error_shows_the_bound_and_the_current_time() {
        let at = |seconds| UnixTime::since_unix_epoch(std::time::Duration::from_secs(seconds));
        let early = CertificateError::NotValidYetContext {
            time: at(0),
            not_before: at(1200),
        };
        let text = explain(&Error::from(early)).text;
        assert!(
            text.contains("before 1970-01-01T00:20:00Z (the current time is 1970-01-01T00:00:00Z)"),
            "{text}"
        );
        let late = CertificateError::ExpiredContext {
            time: at(1200),
            not_after: at(0),
        };
        let text = explain(&Error::from(late)).text;
        assert!(text.contains("time is 1970-01-01T00:20:00Z"), "{text}");
    }

    #[test]
    fn timeout_and_eof_are_not_reported_as_certificate_errors() {
        for (kind, reason) in [
            (io::ErrorKind::TimedOut, Reason::Timeout),
            (io::ErrorKind::UnexpectedEof, Reason::Closed),
        ] {
            assert_eq!(explain_io(&kind.into()).reason, reason);
        }
    }
}
