//! A client for the JSON gateway. A response is a stream of JSON messages, one on each line.

use anyhow::Result;
use quorate_support::http;
use serde_json::Value;
use std::io::{BufRead, BufReader};
use std::time::Duration;
use ureq::{Agent, BodyReader};

pub struct Gateway {
    agent: Agent,
    endpoint: String,
}

pub struct Response {
    pub status: u16,
    body: BufReader<BodyReader<'static>>,
}

impl Gateway {
    pub fn new(endpoint: String) -> Self {
        let agent = http::agent();
        Self { agent, endpoint }
    }

    /// Sends a request. Reading the response fails once `timeout` has passed.
    pub fn post(
        &self,
        path: &str,
        token: Option<&String>,
        body: &Value,
        timeout: Duration,
    ) -> Result<Response> {
        let request = self
            .agent
            .post(format!("http://{}/v3/{path}", self.endpoint));
        let mut request = request.config().timeout_global(Some(timeout)).build();
        if let Some(token) = token {
            request = request.header("Authorization", token);
        }
        let response = request.send(body.to_string())?;
        Ok(Response {
            status: response.status().as_u16(),
            body: BufReader::new(response.into_body().into_reader()),
        })
    }
}

impl Response {
    /// Returns the next message, or `None` at the end of the response.
    pub fn message(&mut self) -> Result<Option<Value>> {
        let mut line = Vec::new();
        self.body.read_until(b'\n', &mut line)?;
        let message = (!line.is_empty()).then(|| serde_json::from_slice(&line));
        Ok(message.transpose()?)
    }
}
