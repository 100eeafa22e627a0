//! `--auth-token`. No key file is opened here.

use super::error::UsageError;
use crate::config::{JwtSettings, Tokens};
use crate::jwt::Method;
use quorate_api::units::{DURATION_EXAMPLES, duration_ms};

const JWT_TTL_MS: u64 = 300_000;

pub(super) fn tokens(text: &str) -> Result<Tokens, UsageError> {
    let refused = |why| UsageError::invalid(format!("--auth-token: {why}"));
    let options = match text {
        "" => return Ok(Tokens::Off),
        _ if text.split(',').next() == Some("simple") => return Ok(Tokens::Simple),
        _ => text.strip_prefix("jwt,").ok_or_else(|| {
            refused(format!(
                "{text:?} is neither simple nor jwt,sign-method=ES256,priv-key=FILE"
            ))
        })?,
    };
    let mut jwt = JwtSettings {
        method: String::new(),
        private_key: None,
        public_key: None,
        ttl_ms: JWT_TTL_MS,
    };
    for option in options.split(',') {
        match option.split_once('=') {
            Some(("sign-method", name)) => jwt.method = name.to_owned(),
            Some(("priv-key", path)) => jwt.private_key = Some(path.into()),
            Some(("pub-key", path)) => jwt.public_key = Some(path.into()),
            Some(("ttl", time)) => {
                let why = || format!("ttl={time} is not a duration such as {DURATION_EXAMPLES}");
                jwt.ttl_ms = duration_ms(time).ok_or_else(|| refused(why()))?;
            }
            _ => {
                return Err(refused(format!(
                    "unknown option {option:?}; the options are sign-method=, priv-key=, pub-key= \
                     and ttl="
                )));
            }
        }
    }
    Method::named(&jwt.method).map_err(refused)?;
    Ok(Tokens::Jwt(jwt))
}
