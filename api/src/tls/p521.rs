//! ECDSA on the curve P-521, which ring lacks. etcd's `--auto-tls` creates such keys.

use p521::ecdsa::signature::Signer as _;
use p521::ecdsa::signature::hazmat::PrehashVerifier as _;
use p521::ecdsa::{Signature, VerifyingKey};
use p521::pkcs8::EncodePublicKey as _;
use rustls::crypto::{CryptoProvider, KeyProvider, WebPkiSupportedAlgorithms, ring};
use rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, PrivateKeyDer, SignatureVerificationAlgorithm,
    SubjectPublicKeyInfoDer, alg_id,
};
use rustls::sign::{Signer, SigningKey};
use rustls::{Error, SignatureAlgorithm, SignatureScheme};
use sha2::{Digest as _, Sha256, Sha384, Sha512};
use std::sync::Arc;

const SCHEME: SignatureScheme = SignatureScheme::ECDSA_NISTP521_SHA512;
static ALGORITHMS: [&dyn SignatureVerificationAlgorithm; 3] =
    [&Ecdsa::Sha512, &Ecdsa::Sha384, &Ecdsa::Sha256];

/// Returns ring's provider with P-521 added. It leaks two short lists, so call it once.
pub(super) fn provider() -> CryptoProvider {
    #[expect(
        deprecated,
        reason = "docs/internals/dependencies.md says why we use ring"
    )]
    let ring = ring::default_provider();
    let known = ring.signature_verification_algorithms;
    // TLS 1.2 schemes fix only the hash, not the curve, so add P-521 to the other ECDSA schemes.
    let mut mapping = known.mapping.to_vec();
    mapping.push((SCHEME, &ALGORITHMS[..1]));
    for (scheme, algorithms) in &mut mapping {
        let added = match scheme {
            SignatureScheme::ECDSA_NISTP384_SHA384 => &ALGORITHMS[1..2],
            SignatureScheme::ECDSA_NISTP256_SHA256 => &ALGORITHMS[2..],
            _ => continue,
        };
        *algorithms = [*algorithms, added].concat().leak();
    }
    CryptoProvider {
        signature_verification_algorithms: WebPkiSupportedAlgorithms {
            all: [known.all, &ALGORITHMS].concat().leak(),
            mapping: mapping.leak(),
        },
        key_provider: &Keys,
        ..ring
    }
}

#[derive(Debug)]
enum Ecdsa {
    Sha256,
    Sha384,
    Sha512,
}

impl SignatureVerificationAlgorithm for Ecdsa {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let hash = match self {
            Self::Sha256 => Sha256::digest(message).to_vec(),
            Self::Sha384 => Sha384::digest(message).to_vec(),
            Self::Sha512 => Sha512::digest(message).to_vec(),
        };
        VerifyingKey::from_sec1_bytes(public_key)
            .and_then(|key| key.verify_prehash(&hash, &Signature::from_der(signature)?))
            .map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::ECDSA_P521
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        match self {
            Self::Sha256 => alg_id::ECDSA_SHA256,
            Self::Sha384 => alg_id::ECDSA_SHA384,
            Self::Sha512 => alg_id::ECDSA_SHA512,
        }
    }
}

#[derive(Debug)]
struct Keys;

impl KeyProvider for Keys {
    fn load_private_key(&self, der: PrivateKeyDer<'static>) -> Result<Arc<dyn SigningKey>, Error> {
        ring::sign::any_supported_type(&der).or_else(|error| {
            let secret = p521::SecretKey::from_der(der.secret_der()).map_err(|_| error)?;
            Ok(Arc::new(Key(secret.into())))
        })
    }
}

#[derive(Clone, Debug)]
struct Key(p521::ecdsa::SigningKey);

impl SigningKey for Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        offered
            .contains(&SCHEME)
            .then(|| Box::new(self.clone()) as _)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        let public = p521::PublicKey::from(self.0.verifying_key());
        Some(public.to_public_key_der().ok()?.into_vec().into())
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let signature: Result<Signature, _> = self.0.try_sign(message);
        let signature = signature.map_err(|_| Error::General("signing failed".to_owned()))?;
        Ok(signature.to_der().as_bytes().to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        SCHEME
    }
}
