//! Makes the leaf certificates that Go accepts readable for webpki.
//!
//! webpki rejects a leaf of X.509 version 1, and one that is marked `CA:TRUE`. Neither matters for
//! the holder's identity. Such a leaf is re-encoded as version 3 without basic constraints, so that
//! webpki still performs every other check. The issuer signed the original bytes, so the signature
//! is verified against those.

use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm,
};
use x509_parser::asn1_rs::Any;
use x509_parser::prelude::{FromDer as _, X509Certificate, X509Version};

const SEQUENCE: u8 = 0x30;
pub(super) const EXTENSIONS: u8 = 0xa3;
const VERSION_3: &[u8] = &[0xa0, 3, 2, 1, 2];
const BASIC_CONSTRAINTS_OID: &[u8] = &[6, 3, 0x55, 0x1d, 0x13];

/// A leaf certificate in a form that webpki parses.
#[derive(Debug)]
pub(super) struct Leaf<'a> {
    pub der: CertificateDer<'a>,
    /// The re-encoded and the original `TBSCertificate`, or `None` if it was not re-encoded.
    signed: Option<(Vec<u8>, &'a [u8])>,
}

impl<'a> Leaf<'a> {
    pub fn new(der: &'a [u8]) -> Self {
        Self::re_encoded(der).unwrap_or_else(|| Self {
            der: der.into(),
            signed: None,
        })
    }

    fn re_encoded(der: &'a [u8]) -> Option<Self> {
        let ([], parsed) = X509Certificate::from_der(der).ok()? else {
            return None;
        };
        // `extensions_map` fails if an extension appears twice.
        parsed.extensions_map().ok()?;
        let [issued, algorithm, signature] = children(der)?.try_into().ok()?;
        let fields = children(issued)?;
        let signed = match (parsed.version(), fields.split_last()?) {
            (X509Version::V1, _) if fields.len() == 6 => [VERSION_3, &fields.concat()].concat(),
            (X509Version::V3, (last, others)) if parsed.is_ca() => {
                let [list] = children(last)?.try_into().ok()?;
                let mut extensions = children(list)?;
                extensions.retain(|extension| {
                    children(extension).is_none_or(|it| it.first() != Some(&BASIC_CONSTRAINTS_OID))
                });
                let extensions = match extensions.concat() {
                    none if none.is_empty() => none,
                    some => encode(EXTENSIONS, &encode(SEQUENCE, &some)),
                };
                [others.concat(), extensions].concat()
            }
            _ => return None,
        };
        let signed = encode(SEQUENCE, &signed);
        Some(Self {
            der: encode(SEQUENCE, &[&signed, algorithm, signature].concat()).into(),
            signed: Some((signed, issued)),
        })
    }

    /// Wraps `inner` so that it verifies the signature against the leaf's original encoding.
    pub fn algorithm(&self, inner: &'static dyn SignatureVerificationAlgorithm) -> AsIssued<'_> {
        AsIssued { leaf: self, inner }
    }
}

#[derive(Debug)]
pub(super) struct AsIssued<'a> {
    leaf: &'a Leaf<'a>,
    inner: &'static dyn SignatureVerificationAlgorithm,
}

impl SignatureVerificationAlgorithm for AsIssued<'_> {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        // The re-encoded leaf is not a CA, so it cannot also appear as an issuer in the chain.
        let message = match &self.leaf.signed {
            Some((re_encoded, issued)) if re_encoded == message => issued,
            Some(_) | None => message,
        };
        self.inner.verify_signature(public_key, message, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.inner.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.inner.signature_alg_id()
    }
}

/// Splits a constructed DER value into the encodings of its elements.
pub(super) fn children(der: &[u8]) -> Option<Vec<&[u8]>> {
    let mut rest = Any::from_der(der).ok()?.1.data;
    let mut all = Vec::new();
    while !rest.is_empty() {
        let (tail, _) = Any::from_der(rest).ok()?;
        all.push(&rest[..rest.len() - tail.len()]);
        rest = tail;
    }
    Some(all)
}

fn encode(tag: u8, content: &[u8]) -> Vec<u8> {
    let len = content.len().to_be_bytes();
    match &len[content.len().leading_zeros() as usize / 8..] {
        [] => vec![tag, 0],
        [short @ ..0x80] => [&[tag, *short], content].concat(),
        long => [&[tag, 0x80 | long.len() as u8], long, content].concat(),
    }
}
