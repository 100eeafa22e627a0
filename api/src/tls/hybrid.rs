//! The post-quantum key exchange X25519MLKEM768, which ring lacks. etcd and its Go client use it.
//!
//! Without it, a handshake with that client uses P-384, which more than doubles its CPU time.
//! Each key share, and the secret, is the part of ML-KEM followed by the part of X25519.

use ml_kem::ml_kem_768::{DecapsulationKey, EncapsulationKey};
use ml_kem::{Decapsulate as _, Encapsulate as _, Generate as _, KeyExport as _, TryKeyInit as _};
use rustls::crypto::ring::kx_group::X25519;
use rustls::crypto::{ActiveKeyExchange, CompletedKeyExchange, SharedSecret, SupportedKxGroup};
use rustls::{Error, NamedGroup, PeerMisbehaved, ProtocolVersion};

const X25519_SHARE_BYTES: usize = 32;

#[derive(Debug)]
pub(super) struct X25519MlKem768;

impl SupportedKxGroup for X25519MlKem768 {
    /// Takes the client's first step.
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        let kem = DecapsulationKey::try_generate().map_err(|_| Error::FailedToGetRandomBytes)?;
        let curve = X25519.start()?;
        let share = [&kem.encapsulation_key().to_bytes(), curve.pub_key()].concat();
        Ok(Box::new(Offer { kem, curve, share }))
    }

    /// Takes the server's only step.
    fn start_and_complete(&self, client_share: &[u8]) -> Result<CompletedKeyExchange, Error> {
        let (kem_share, curve_share) = split(client_share)?;
        let kem = EncapsulationKey::new_from_slice(kem_share).map_err(|_| invalid_share())?;

        let curve = X25519.start_and_complete(curve_share)?;
        let (ciphertext, kem_secret) = kem.encapsulate();
        Ok(CompletedKeyExchange {
            group: self.name(),
            pub_key: [ciphertext.as_slice(), &curve.pub_key].concat(),
            secret: join(&kem_secret, &curve.secret),
        })
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::X25519MLKEM768
    }

    fn usable_for_version(&self, version: ProtocolVersion) -> bool {
        version == ProtocolVersion::TLSv1_3
    }
}

/// The keys of a client that waits for the server's share.
struct Offer {
    kem: DecapsulationKey,
    curve: Box<dyn ActiveKeyExchange>,
    share: Vec<u8>,
}

impl ActiveKeyExchange for Offer {
    fn complete(self: Box<Self>, server_share: &[u8]) -> Result<SharedSecret, Error> {
        let (ciphertext, curve_share) = split(server_share)?;
        let ciphertext = ciphertext.try_into().map_err(|_| invalid_share())?;

        let kem_secret = self.kem.decapsulate(ciphertext);
        let curve_secret = self.curve.complete(curve_share)?;
        Ok(join(&kem_secret, &curve_secret))
    }

    fn pub_key(&self) -> &[u8] {
        &self.share
    }

    fn group(&self) -> NamedGroup {
        X25519MlKem768.name()
    }
}

/// Returns the parts of a share for ML-KEM and for X25519.
fn split(share: &[u8]) -> Result<(&[u8], &[u8; X25519_SHARE_BYTES]), Error> {
    share.split_last_chunk().ok_or_else(invalid_share)
}

fn join(kem_secret: &[u8], curve_secret: &SharedSecret) -> SharedSecret {
    [kem_secret, curve_secret.secret_bytes()].concat().into()
}

fn invalid_share() -> Error {
    PeerMisbehaved::InvalidKeyShare.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_sides_get_the_same_secret_from_shares_of_the_standard_sizes() {
        let client = X25519MlKem768.start().unwrap();
        assert_eq!(client.pub_key().len(), 1216);

        let server = X25519MlKem768.start_and_complete(client.pub_key()).unwrap();
        assert_eq!(server.pub_key.len(), 1120);

        let secret = client.complete(&server.pub_key).unwrap();
        assert_eq!(secret.secret_bytes().len(), 64);
        assert_eq!(secret.secret_bytes(), server.secret.secret_bytes());
    }

    #[test]
    fn share_of_another_size_is_rejected() {
        for bytes in [0, 31, 32, 1119, 1121, 1215, 1217] {
            let share = vec![1; bytes];
            let client = X25519MlKem768.start().unwrap();

            let on_server = X25519MlKem768.start_and_complete(&share).err();
            let on_client = client.complete(&share).err();

            assert_eq!(on_server, Some(invalid_share()), "{bytes}");
            assert_eq!(on_client, Some(invalid_share()), "{bytes}");
        }
    }

    #[test]
    fn share_with_an_invalid_part_is_rejected() {
        let client = X25519MlKem768.start().unwrap();
        let (kem, curve) = split(client.pub_key()).unwrap();
        let out_of_range = [[0xff; 1184].as_slice(), curve].concat();
        let of_low_order = [kem, &[0; X25519_SHARE_BYTES]].concat();

        for share in [out_of_range, of_low_order] {
            let error = X25519MlKem768.start_and_complete(&share).err();
            assert_eq!(error, Some(invalid_share()));
        }
    }
}
