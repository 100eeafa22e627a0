//! Fuzzes the parsers of text that comes from users and token issuers.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use prost::Message as _;
use quorate_api::etcdserverpb::TxnRequest;
use quorate_node::config::JwtSettings;
use quorate_node::sim::Jwt;
use ring::hmac;
use ring::rand::{SystemRandom, generate};
use serde_json::Value;
use std::sync::LazyLock;

const NOW_S: u32 = 1000;

static KEYS: LazyLock<(Jwt, hmac::Key)> = LazyLock::new(|| {
    let secret: [u8; 32] = generate(&SystemRandom::new()).expect("randomness").expose();
    let file = tempfile::NamedTempFile::new().expect("a temporary file");
    std::fs::write(&file, secret).expect("space for the key");
    let jwt = Jwt::open(&JwtSettings {
        method: "HS256".to_owned(),
        private_key: Some(file.path().to_owned()),
        public_key: None,
        ttl_ms: 1,
    });
    (
        jwt.expect("a key"),
        hmac::Key::new(hmac::HMAC_SHA256, &secret),
    )
});

/// Verifies the input as a forged token, which must fail. Then signs and verifies a token whose
/// header is the first line of the input and whose claims are the rest.
pub fn jwt(bytes: &[u8]) {
    let (jwt, key) = &*KEYS;
    let verify = |token: &str| jwt.verify(token, 1000 * u64::from(NOW_S));
    assert_eq!(verify(&String::from_utf8_lossy(bytes)), None);
    let line_end = bytes.iter().position(|byte| *byte == b'\n');
    let (header, claims) = bytes.split_at(line_end.unwrap_or(0));
    let message = [header, claims].map(|part| BASE64.encode(part)).join(".");
    let signature = BASE64.encode(hmac::sign(key, message.as_bytes()));
    if let Some(credentials) = verify(&format!("{message}.{signature}")) {
        let claims: Value = serde_json::from_slice(claims).expect("accepted claims are JSON");
        assert!(claims["exp"].as_f64() > Some(NOW_S.into()));
        assert_eq!(claims["username"], *credentials.user);
    }
}

/// Fuzzes the parser for the input of `quorate txn`.
pub fn txn(bytes: &[u8]) {
    match quorate_cli::parse_txn(bytes) {
        Ok(txn) => assert_eq!(TxnRequest::decode(&txn.encode_to_vec()[..]), Ok(txn)),
        Err(message) => assert!(!message.is_empty()),
    }
}
