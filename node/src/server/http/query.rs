//! Method and parameters of a plain HTTP request, and what to say about a wrong one.

use super::reply::Problem;
use crate::server::percent;
use crate::service::Code;
use http::{Method, StatusCode, request};

pub fn query(head: &request::Parts) -> Result<Vec<(String, Vec<u8>)>, Problem> {
    percent::query(head.uri.query().unwrap_or("")).map_err(|bad| malformed("query", head, bad))
}

pub fn malformed(part: &str, head: &request::Parts, bad: percent::Malformed) -> Problem {
    Problem::bad(
        format!(
            "the {part} of {} has a broken escape at byte {}",
            head.uri, bad.position
        ),
        "Write each byte that cannot stand for itself as % and two hexadecimal digits; a percent \
         sign is %25.",
    )
}

pub fn unknown_parameter(name: &str, known: &str) -> Problem {
    Problem::bad(
        format!("unknown parameter {name:?}"),
        format!("Known here: {known}."),
    )
}

pub fn flag(name: &str, value: &[u8]) -> Result<bool, Problem> {
    match value {
        b"" | b"true" | b"1" => Ok(true),
        b"false" | b"0" => Ok(false),
        _ => Err(Problem::bad(
            format!(
                "{name}={} is neither true nor false",
                String::from_utf8_lossy(value)
            ),
            format!("Write {name}=true or leave it out."),
        )),
    }
}

pub fn number(name: &str, value: &[u8], min: i64, max: i64) -> Result<i64, Problem> {
    let parsed = std::str::from_utf8(value)
        .ok()
        .and_then(|text| text.parse().ok());
    parsed
        .filter(|number| (min..=max).contains(number))
        .ok_or_else(|| {
            Problem::bad(
                format!(
                    "{name}={} is not a number in range",
                    String::from_utf8_lossy(value)
                ),
                format!("Give a whole number from {min} to {max}."),
            )
        })
}

pub fn get<T>(
    head: &request::Parts,
    answer: impl FnOnce() -> Result<T, Problem>,
) -> Result<T, Problem> {
    if head.method == Method::GET {
        answer()
    } else {
        Err(wrong_method(head, "GET"))
    }
}

pub fn wrong_method(head: &request::Parts, allow: &'static str) -> Problem {
    Problem {
        status: StatusCode::METHOD_NOT_ALLOWED,
        code: Code::Unimplemented,
        message: format!("{} is not supported on {}", head.method, head.uri.path()),
        remedy: format!("Use one of: {allow}."),
        allow: Some(allow),
    }
}
