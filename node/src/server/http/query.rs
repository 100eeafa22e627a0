//! Parses the method and query parameters of an HTTP request, and builds the errors for invalid
//! ones.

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
            "the {part} of {} has an invalid percent escape at byte {}",
            head.uri, bad.position
        ),
        "Encode each reserved or non-ASCII byte as % and two hexadecimal digits. Encode a percent \
         sign as %25.",
    )
}

pub fn unknown_parameter(name: &str, known: &str) -> Problem {
    Problem::bad(
        format!("unknown parameter {name:?}"),
        format!("Supported parameters: {known}."),
    )
}

pub fn flag(name: &str, value: &[u8]) -> Result<bool, Problem> {
    match &*String::from_utf8_lossy(value) {
        "" | "true" | "1" => Ok(true),
        "false" | "0" => Ok(false),
        other => Err(Problem::bad(
            format!("{name}={other} is neither true nor false"),
            format!("Use {name}=true, or omit the parameter."),
        )),
    }
}

pub fn number(name: &str, value: &[u8], min: i64, max: i64) -> Result<i64, Problem> {
    let text = String::from_utf8_lossy(value);
    match text.parse::<i64>() {
        Ok(number) if (min..=max).contains(&number) => Ok(number),
        _ => Err(Problem::bad(
            format!("{name}={text} is not an integer in the allowed range"),
            format!("Use an integer from {min} to {max}."),
        )),
    }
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
        cause: None,
    }
}
