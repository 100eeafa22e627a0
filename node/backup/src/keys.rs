//! The keys that encrypt an archive, and the format of the key file.

use quorate_api::text;
use ring::{aead, hkdf};
use sha2::{Digest, Sha256};

const KEY_BYTES: usize = 32;
const HOW_TO_CREATE: &str = "Create one with `openssl rand -base64 32`";

/// The keys of an archive. The first one encrypts, and all of them decrypt. Without keys, objects
/// are not encrypted.
#[derive(Clone, Default)]
pub struct Keys(Vec<Key>);

#[derive(Clone)]
pub(crate) struct Key {
    /// A fingerprint that identifies the key in objects and messages. It is never 0.
    pub id: u64,
    secret: [u8; KEY_BYTES],
}

impl Keys {
    /// Parses a key file, which has one key per line in base64 or hexadecimal. Empty lines and
    /// comments that start with `#` are skipped. A binary file of 32 bytes is one key. Errors never
    /// quote the file.
    pub fn parse(file: &[u8]) -> Result<Self, String> {
        let raw = file
            .strip_suffix(b"\n")
            .filter(|key| key.len() == KEY_BYTES)
            .unwrap_or(file);
        if let (Ok(secret), Err(_)) = (raw.try_into(), std::str::from_utf8(file)) {
            return Ok(Self(vec![Key::new(secret)]));
        }
        let file = text::decode(file).map_err(|error| error.to_string())?;
        let mut keys = Vec::new();
        let lines = file
            .lines()
            .map(|line| line.split('#').next().unwrap_or_default().trim());
        let mut lines = (1..).zip(lines).filter(|(_, line)| !line.is_empty());
        while let Some((number, line)) = lines.next() {
            // `xxd -p` and `od` wrap a key after 30 or 16 bytes.
            let wrapped = || decode(&format!("{line}{}", lines.next()?.1));
            let secret = decode(line).or_else(wrapped).ok_or_else(|| {
                format!(
                    "has an invalid key in line {number}. A key is {KEY_BYTES} bytes in base64 or \
                     hexadecimal. {HOW_TO_CREATE}"
                )
            })?;
            keys.push(Key::new(secret));
        }
        match keys.is_empty() {
            true => Err(format!("has no key. {HOW_TO_CREATE}")),
            false => Ok(Self(keys)),
        }
    }

    /// Returns the ID of the key that encrypts, or 0 if there is none.
    pub fn writing_id(&self) -> u64 {
        self.writing().map_or(0, |key| key.id)
    }

    /// Makes the key with this ID encrypt, or no key for 0. Returns false if that is impossible.
    pub(crate) fn write_with(&mut self, id: u64) -> bool {
        self.0.sort_by_key(|key| key.id != id);
        self.writing_id() == id
    }

    pub(crate) fn writing(&self) -> Option<&Key> {
        self.0.first()
    }

    pub(crate) fn find(&self, id: u64) -> Option<&Key> {
        self.0.iter().find(|key| key.id == id)
    }

    pub(crate) fn ids(&self) -> String {
        Vec::from_iter(self.0.iter().map(|key| format!("{:016x}", key.id))).join(", ")
    }
}

impl Key {
    fn new(secret: [u8; KEY_BYTES]) -> Self {
        let digest = Sha256::digest([b"quorate backup key ID".as_slice(), &secret].concat());
        let id = quorate_base::codec::u64_at(&digest, 0).max(1);
        Self { id, secret }
    }

    /// Derives the key of one object. It is used once, so its nonce can be fixed.
    pub fn derive(&self, salt: &[u8]) -> aead::LessSafeKey {
        let extracted = hkdf::Salt::new(hkdf::HKDF_SHA256, salt).extract(&self.secret);
        let expanded = extracted.expand(&[b"quorate backup object"], &aead::AES_256_GCM);
        aead::LessSafeKey::new(expanded.expect("one block is a valid length").into())
    }
}

fn decode(line: &str) -> Option<[u8; KEY_BYTES]> {
    let line = line.trim_matches(['"', '\'']).replace(' ', "");
    let is_hex = line.len() == 2 * KEY_BYTES && line.bytes().all(|it| it.is_ascii_hexdigit());
    let bytes = match is_hex {
        true => (0..KEY_BYTES)
            .map(|at| u8::from_str_radix(&line[2 * at..][..2], 16).ok())
            .collect(),
        false => {
            let standard = line
                .trim_end_matches('=')
                .replace('-', "+")
                .replace('_', "/");
            text::base64(&format!("{standard}="))
        }
    };
    bytes?.try_into().ok()
}
