//! The content of every object: a header, a compressed and possibly encrypted body, and a checksum.
//!
//! ```text
//! QRBACKUP | version 2 | zeros 6 | key ID 8 | plain length 8 | salt 32 | body | SHA-256 32
//! ```
//!
//! The checksum and the encryption both cover the object's name, so a renamed object is rejected.
//! The checksum needs no key, so damage can be told apart from a wrong key.

use crate::keys::Keys;
use quorate_base::codec::u64_at;
use ring::aead::{Aad, Nonce};
use ring::digest::{Context, SHA256};

const MAGIC: [u8; 8] = *b"QRBACKUP";
/// The version of the archive format, which covers both object contents and object names.
const FORMAT: u16 = 1;
const HEADER_BYTES: usize = 64;
const SALT_AT: usize = 32;
const CHECKSUM_BYTES: usize = 32;
/// The maximum size of an object or its body. A larger declared size is rejected before allocation.
pub(crate) const OBJECT_BYTES_MAX: u64 = 1 << 30;
/// LZ4 cannot compress further than this.
const RATIO_MAX: u64 = 256;

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Rejected {
    Damaged(&'static str),
    Unreadable(String),
}

/// Builds the object `name`. The salt must be random if there are keys.
pub(crate) fn seal(name: &str, plain: &[u8], keys: &Keys, salt: [u8; 32]) -> Vec<u8> {
    let mut object = [&MAGIC[..], &FORMAT.to_le_bytes(), &[0; 6]].concat();
    object.extend_from_slice(&keys.writing_id().to_le_bytes());
    object.extend_from_slice(&(plain.len() as u64).to_le_bytes());
    object.extend_from_slice(&salt);
    let body_max = lz4_flex::block::get_maximum_output_size(plain.len());
    object.reserve_exact(body_max + ring::aead::MAX_TAG_LEN + CHECKSUM_BYTES);
    object.resize(HEADER_BYTES + body_max, 0);
    let packed = lz4_flex::block::compress_into(plain, &mut object[HEADER_BYTES..]);
    object.truncate(HEADER_BYTES + packed.expect("the buffer has the maximum size"));
    if let Some(key) = keys.writing() {
        let (header, body) = object.split_at_mut(HEADER_BYTES);
        let tag = key
            .derive(&salt)
            .seal_in_place_separate_tag(nonce(), bound(name, header), body)
            .expect("an object is far below the limit of AES-GCM");
        object.extend_from_slice(tag.as_ref());
    }
    let checksum = checksum(name, &object);
    object.extend_from_slice(&checksum);
    object
}

/// Checks the object `name` and returns its content.
pub(crate) fn open(name: &str, mut object: Vec<u8>, keys: &Keys) -> Result<Vec<u8>, Rejected> {
    if object.len() < HEADER_BYTES + CHECKSUM_BYTES || object[..8] != MAGIC {
        return Err(Rejected::Damaged("it is not a Quorate backup object"));
    }
    let end = object.len() - CHECKSUM_BYTES;
    let (content, stored) = object.split_at_mut(end);
    if checksum(name, content) != *stored {
        return Err(Rejected::Damaged("its checksum does not match"));
    }
    let (header, body) = content.split_at_mut(HEADER_BYTES);
    let format = u16::from_le_bytes([header[8], header[9]]);
    if format != FORMAT {
        return Err(Rejected::Unreadable(format!(
            "has archive format {format}, but this version reads format {FORMAT}. Use the version \
             of Quorate that wrote it"
        )));
    }
    let packed = decrypt(name, header, body, keys)?;
    let len = u64_at(header, 24);
    let undecodable = || Rejected::Damaged("it cannot be decompressed");
    if len > OBJECT_BYTES_MAX.min(RATIO_MAX * packed.len() as u64) {
        return Err(undecodable());
    }
    let plain = lz4_flex::block::decompress(packed, len as usize).ok();
    plain
        .filter(|it| it.len() as u64 == len)
        .ok_or_else(undecodable)
}

fn decrypt<'a>(
    name: &str,
    header: &[u8],
    body: &'a mut [u8],
    keys: &Keys,
) -> Result<&'a [u8], Rejected> {
    let id = u64_at(header, 16);
    let why = match (id, keys.writing(), keys.find(id)) {
        (0, None, _) => return Ok(body),
        // Reject plaintext, or anyone with write access could replace an encrypted archive.
        (0, Some(_), _) => "is not encrypted. To read it anyway, remove --backup-key-file or the field `encryption`".to_owned(),
        (_, None, _) => format!("is encrypted with key {id:016x}. Give the key file with --backup-key-file, or its Secret in the field `encryption`"),
        (_, Some(_), None) => format!(
            "is encrypted with key {id:016x}, but the key file has only {}. Add that key to the \
             file",
            keys.ids()
        ),
        (_, _, Some(key)) => {
            let key = key.derive(&header[SALT_AT..]);
            let opened = key.open_in_place(nonce(), bound(name, header), body);
            return Ok(opened.or(Err(Rejected::Damaged("it fails authentication")))?);
        }
    };
    Err(Rejected::Unreadable(why))
}

fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; 12])
}

fn bound(name: &str, header: &[u8]) -> Aad<Vec<u8>> {
    Aad::from([header, name.as_bytes()].concat())
}

fn checksum(name: &str, content: &[u8]) -> [u8; CHECKSUM_BYTES] {
    let mut digest = Context::new(&SHA256);
    for part in [name.as_bytes(), &[0], content] {
        digest.update(part);
    }
    let mut checksum = [0; CHECKSUM_BYTES];
    checksum.copy_from_slice(digest.finish().as_ref());
    checksum
}
