//! The rules of Go's `crypto/x509` that webpki does not enforce.
//!
//! Quorate must never admit a client that etcd denies. webpki skips the fields that it has no use
//! for, and reads only the name, the key and the name constraints of a trusted CA. Go parses every
//! certificate completely, and applies the limits of a trusted CA like those of any other issuer.
//! `cargo xtask compat certificates` compares the two with generated chains.

use super::certificate::{attribute_text, utc};
use super::leaf::{EXTENSIONS, children};
use super::names;
use super::reason::Unusable;
use std::collections::BTreeSet;
use x509_parser::extensions::{GeneralName, NameConstraints, ParsedExtension, X509Extension};
use x509_parser::prelude::{FromDer as _, X509Certificate, X509Version};

/// The DER tag `[0]`, which marks a first optional field such as a certificate's version.
const FIRST: u8 = 0xa0;
/// The encoded object identifier `anyPolicy`.
const ANY_POLICY: &[u8] = &[0x55, 0x1d, 0x20, 0];

/// The role in which the holder of a certificate connects.
#[derive(Clone, Copy)]
pub(super) enum Purpose {
    Client,
    Server,
}

/// Parses a certificate, and rejects it if Go cannot parse it.
pub(super) fn parse(der: &[u8]) -> Result<X509Certificate<'_>, Unusable> {
    let malformed = |what: &str| {
        Unusable(format!(
            "a certificate in its chain has {what}; issue it again"
        ))
    };
    let Ok(([], parsed)) = X509Certificate::from_der(der) else {
        return Err(malformed("a malformed encoding"));
    };
    if is_complete(der, &parsed) != Some(true) {
        return Err(malformed(
            "a malformed subject, issuer or list of extensions",
        ));
    }
    if parsed.raw_serial().first().is_none_or(|byte| *byte >= 0x80) {
        return Err(malformed("a negative serial number"));
    }
    let is_readable = [parsed.subject(), parsed.issuer()]
        .into_iter()
        .flat_map(|name| name.iter_attributes())
        .all(|attribute| attribute_text(attribute).is_some());
    if !is_readable {
        return Err(malformed("an invalid string in its subject or issuer"));
    }
    if parsed.extensions_map().is_err() {
        return Err(malformed("the same extension twice"));
    }
    if let Some(extension) = parsed.iter_extensions().find(|one| !is_well_formed(one)) {
        let what = format!("an invalid extension {}", extension.oid);
        return Err(malformed(&what));
    }
    Ok(parsed)
}

/// x509-parser silently ends a list at the first element that it cannot parse, which could hide the
/// last common name. This compares its result with the number of encoded elements.
fn is_complete(der: &[u8], parsed: &X509Certificate<'_>) -> Option<bool> {
    let nested = |der: &[u8]| -> Option<usize> {
        let lists = children(der)?.into_iter();
        lists.map(|list| Some(children(list)?.len())).sum()
    };
    let fields = children(children(der)?.first()?)?;
    let fields = fields.iter().skip_while(|field| field[0] == FIRST);
    let [_, _, issuer, _, subject, rest @ ..] = &Vec::from_iter(fields)[..] else {
        return None;
    };
    let extensions = rest.iter().find(|field| field[0] == EXTENSIONS);
    Some(
        nested(issuer)? == parsed.issuer().iter_attributes().count()
            && nested(subject)? == parsed.subject().iter_attributes().count()
            && extensions.map_or(Some(0), |list| nested(list))? == parsed.extensions().len(),
    )
}

fn is_well_formed(extension: &X509Extension<'_>) -> bool {
    match extension.parsed_extension() {
        ParsedExtension::ParseError { .. } => !matches!(
            extension.oid.as_bytes(),
            [0x55, 0x1d, 14 | 15 | 17 | 19 | 30..=33 | 35..=37 | 54] | [0x2b, 6, 1, 5, 5, 7, 1, 1]
        ),
        ParsedExtension::SubjectKeyIdentifier(_)
        | ParsedExtension::AuthorityKeyIdentifier(_)
        | ParsedExtension::AuthorityInfoAccess(_) => !extension.critical,
        ParsedExtension::SubjectAlternativeName(all) => {
            all.general_names.iter().all(names::is_valid)
        }
        ParsedExtension::NameConstraints(limits) => {
            subtrees(limits).next().is_some() && subtrees(limits).all(names::is_valid_constraint)
        }
        ParsedExtension::CRLDistributionPoints(_) => {
            // Go requires each `distributionPoint` to be a `fullName`. Both fields have tag [0].
            let first_tagged = |der| {
                children(der)?
                    .first()
                    .copied()
                    .filter(|one| one[0] == FIRST)
            };
            let points = children(extension.value).into_iter().flatten();
            points
                .filter_map(first_tagged)
                .all(|name| first_tagged(name).is_some())
        }
        ParsedExtension::CertificatePolicies(all) => {
            let distinct = BTreeSet::from_iter(all.iter().map(|one| one.policy_id.as_bytes()));
            distinct.len() == all.len()
        }
        _ => true,
    }
}

fn subtrees<'a>(limits: &'a NameConstraints<'a>) -> impl Iterator<Item = &'a GeneralName<'a>> {
    let lists = [&limits.permitted_subtrees, &limits.excluded_subtrees];
    let subtrees = lists.into_iter().flatten().flatten();
    subtrees.map(|subtree| &subtree.base)
}

/// Rejects a critical extension that Go does not process.
pub(super) fn check_critical(certificate: &X509Certificate<'_>) -> Result<(), Unusable> {
    let is_processed = |extension: &X509Extension<'_>| match extension.parsed_extension() {
        ParsedExtension::SubjectAlternativeName(all) => {
            all.general_names.iter().any(names::is_known)
        }
        ParsedExtension::NameConstraints(limits) => subtrees(limits).all(names::is_known),
        ParsedExtension::KeyUsage(_)
        | ParsedExtension::BasicConstraints(_)
        | ParsedExtension::CRLDistributionPoints(_)
        | ParsedExtension::ExtendedKeyUsage(_)
        | ParsedExtension::CertificatePolicies(_)
        | ParsedExtension::PolicyConstraints(_)
        | ParsedExtension::PolicyMappings(_)
        | ParsedExtension::InhibitAnyPolicy(_) => true,
        _ => false,
    };
    let mut extensions = certificate.iter_extensions();
    match extensions.find(|one| one.critical && !is_processed(one)) {
        Some(extension) => Err(Unusable(format!(
            "the certificate of {} has an unknown extension {} that is marked `critical`; reissue \
             it without that flag",
            certificate.subject(),
            extension.oid
        ))),
        None => Ok(()),
    }
}

/// Checks a trusted or an intermediate CA. `below` is the chain from the leaf up to that CA.
pub(super) fn check_issuer(
    ca: &X509Certificate<'_>,
    below: &[X509Certificate<'_>],
    purpose: Purpose,
    now_s: i64,
) -> Result<(), Unusable> {
    let name = ca.subject();
    let validity = ca.validity();
    let [from, to] = [validity.not_before, validity.not_after].map(|time| time.timestamp());
    if !(from..=to).contains(&now_s) {
        let [from, to] = [from, to].map(utc);
        return Err(Unusable(format!(
            "the certificate of its CA ({name}) is valid only from {from} to {to}; renew the CA, or \
             check the clock"
        )));
    }
    let cannot_sign = || {
        Unusable(format!(
            "its issuer ({name}) is not allowed to sign certificates; create the CA with `-addext \
             basicConstraints=CA:TRUE -addext keyUsage=keyCertSign,cRLSign`"
        ))
    };
    if !ca.is_ca() && ca.version() != X509Version::V1 {
        return Err(cannot_sign());
    }
    for extension in ca.iter_extensions() {
        match extension.parsed_extension() {
            ParsedExtension::KeyUsage(usage) if !usage.key_cert_sign() => {
                return Err(cannot_sign());
            }
            ParsedExtension::BasicConstraints(limits) => {
                let limit = limits.path_len_constraint;
                if let Some(limit) = limit.filter(|limit| below.len() - 1 > *limit as usize) {
                    return Err(Unusable(format!(
                        "its CA ({name}) allows only {limit} intermediate CAs; issue the \
                         certificate from that CA, or reissue the CA with a higher `pathlen`"
                    )));
                }
            }
            ParsedExtension::NameConstraints(limits) if subtrees(limits).any(names::is_known) => {
                let lists = below
                    .iter()
                    .filter_map(|one| one.subject_alternative_name().ok()?);
                let mut all = lists.flat_map(|list| &list.value.general_names);
                if let Some(odd) = all.find(|one| !names::is_comparable(one)) {
                    return Err(Unusable(format!(
                        "its CA ({name}) has name constraints, which cannot be applied to {:?}; \
                         remove that name from `subjectAltName`",
                        odd.to_string()
                    )));
                }
            }
            ParsedExtension::ExtendedKeyUsage(usage) if !usage.any => {
                let (is_allowed, needed) = match purpose {
                    Purpose::Client => (usage.client_auth, "clientAuth"),
                    Purpose::Server => (usage.server_auth, "serverAuth"),
                };
                if !is_allowed {
                    return Err(Unusable(format!(
                        "its CA ({name}) is limited to other purposes; use another CA, or reissue \
                         it with `{needed}` in `extendedKeyUsage`"
                    )));
                }
            }
            _ => {}
        }
    }
    check_critical(ca)
}

/// Checks the certificate policies of `chain`, which excludes the trusted CA.
///
/// If any certificate requires a policy, all certificates must share a policy and none may have
/// policy mappings. This is stricter than RFC 5280, which Go implements in full.
pub(super) fn check_policies(chain: &[X509Certificate<'_>]) -> Result<(), Unusable> {
    let mut is_required = false;
    let mut is_mapped = false;
    let mut any_counts = true;
    let mut lists = vec![Vec::new(); chain.len()];
    for (below, (certificate, list)) in chain.iter().zip(&mut lists).enumerate() {
        for extension in certificate.iter_extensions() {
            match extension.parsed_extension() {
                ParsedExtension::CertificatePolicies(all) => {
                    list.extend(all.iter().map(|one| one.policy_id.as_bytes()));
                }
                ParsedExtension::PolicyConstraints(limits) => {
                    let skipped = limits.require_explicit_policy;
                    is_required |= skipped.is_some_and(|skipped| skipped as usize <= below);
                }
                ParsedExtension::PolicyMappings(all) => {
                    is_mapped = true;
                    // Mapping from or to anyPolicy makes a chain invalid.
                    is_required |= all.mappings.iter().any(|mapping| {
                        mapping.issuer_domain_policy.as_bytes() == ANY_POLICY
                            || mapping.subject_domain_policy.as_bytes() == ANY_POLICY
                    });
                }
                ParsedExtension::InhibitAnyPolicy(_) => any_counts = false,
                _ => {}
            }
        }
    }
    let allows = |list: &[&[u8]], policy: &[u8]| {
        let mut listed = list.iter();
        listed.any(|one| {
            if *one == ANY_POLICY {
                any_counts
            } else {
                *one == policy
            }
        })
    };
    let mut candidates = lists.iter().flatten();
    let is_shared = candidates.any(|policy| lists.iter().all(|list| allows(list, policy)));
    if is_required && (is_mapped || !is_shared) {
        return Err(Unusable(
            "its chain requires a certificate policy, but has no common one or maps policies; \
             give every certificate below the trusted CA the same `certificatePolicies`"
                .to_owned(),
        ));
    }
    Ok(())
}
