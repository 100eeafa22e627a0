//! Exports spans of gRPC calls to a collector over OTLP.
//!
//! A call never waits for the collector: spans that it does not accept are dropped. As in etcd,
//! spans contain keys but never values.
//!
//! Must not know: what a call does.

use super::methods::Rpc;
use crate::config::Tracing;
use crate::service::Code;
use bytes::Bytes;
use http::HeaderMap;
use http::uri::PathAndQuery;
use prost::Message;
use quorate_api::etcdserverpb as pb;
use quorate_api::otlp::any_value::Value;
use quorate_api::otlp::{self, KeyValue, Span};
use quorate_base::env::locks::Mutex;
use std::error::Error;
use std::time::Duration;
use tokio::time::Instant;
use tonic::transport::{Channel, Endpoint};
use uuid::Uuid;

const EXPORT_PATH: &str = "/opentelemetry.proto.collector.trace.v1.TraceService/Export";
const EXPORT_INTERVAL: Duration = Duration::from_secs(1);
const EXPORT_TIMEOUT: Duration = Duration::from_secs(10);
const WAITING_MAX: usize = 4096;
const KEY_BYTES_MAX: usize = 256;
const KIND_SERVER: i32 = 2;

pub struct Spans {
    settings: Tracing,
    waiting: Mutex<Vec<Span>>,
}

pub struct Open(Box<Span>, Instant);

impl Spans {
    pub fn new(settings: Tracing) -> Self {
        let waiting = Mutex::default();
        Self { settings, waiting }
    }

    /// Starts a span, or returns `None` if the call is not sampled. The client's `traceparent`
    /// decides. Without one, calls are sampled randomly.
    pub fn begin(&self, path: &str, headers: &HeaderMap, unix_ms: u64) -> Option<Open> {
        let random = || Uuid::new_v4().as_u128();
        let (trace, parent) = match parent(headers) {
            Some((trace, parent, is_sampled)) => {
                is_sampled.then(|| (trace, parent.to_be_bytes().to_vec().into()))?
            }
            None if random() % 1_000_000 < self.settings.per_million.into() => {
                (random(), Bytes::new())
            }
            None => return None,
        };
        let name = path.trim_start_matches('/');
        let (service, method) = name.split_once('/')?;
        let span = Span {
            trace_id: trace.to_be_bytes().to_vec().into(),
            span_id: (random() as u64).to_be_bytes().to_vec().into(),
            parent_span_id: parent,
            name: name.to_owned(),
            kind: KIND_SERVER,
            start_time_unix_nano: unix_ms.saturating_mul(1_000_000),
            end_time_unix_nano: 0,
            attributes: vec![
                text("rpc.system", "grpc"),
                text("rpc.service", service),
                text("rpc.method", method),
            ],
        };
        Some(Open(Box::new(span), Instant::now()))
    }

    pub fn end(&self, Open(mut span, began): Open, code: Code) {
        let took_ns = u64::try_from(began.elapsed().as_nanos()).unwrap_or(u64::MAX);
        span.end_time_unix_nano = span.start_time_unix_nano.saturating_add(took_ns);
        span.attributes
            .push(number("rpc.grpc.status_code", code as i64));
        let mut waiting = self.waiting.lock();
        if waiting.len() < WAITING_MAX {
            waiting.push(*span);
        }
    }

    async fn send(
        &self,
        channel: Channel,
        spans: Vec<Span>,
    ) -> Result<(), Box<dyn Error + Send + Sync>> {
        let mut attributes = vec![text("service.name", &self.settings.service_name)];
        let instance_id = &self.settings.instance_id;
        attributes
            .extend((!instance_id.is_empty()).then(|| text("service.instance.id", instance_id)));
        let resource_spans = vec![otlp::ResourceSpans {
            resource: Some(otlp::Resource { attributes }),
            scope_spans: vec![otlp::ScopeSpans { spans }],
        }];
        let request = tonic::Request::new(otlp::ExportTraceServiceRequest { resource_spans });
        let mut grpc = tonic::client::Grpc::new(channel);
        let codec = tonic_prost::ProstCodec::<_, ()>::default();
        grpc.ready().await?;
        grpc.unary(request, PathAndQuery::from_static(EXPORT_PATH), codec)
            .await?;
        Ok(())
    }
}

impl Open {
    /// Adds the request's fields as span attributes, under the same names as in etcd.
    pub fn describe(&mut self, rpc: Rpc, message: &Bytes) {
        let said = &mut self.0.attributes;
        match rpc {
            Rpc::Range if let Ok(it) = pb::RangeRequest::decode(message.clone()) => said.extend([
                key("range_begin", &it.key),
                key("range_end", &it.range_end),
                number("rev", it.revision),
                number("limit", it.limit),
                attribute("count_only", Value::BoolValue(it.count_only)),
                attribute("keys_only", Value::BoolValue(it.keys_only)),
            ]),
            Rpc::Put if let Ok(it) = pb::PutRequest::decode(message.clone()) => {
                said.push(key("key", &it.key))
            }
            Rpc::DeleteRange if let Ok(it) = pb::DeleteRangeRequest::decode(message.clone()) => {
                said.extend([key("range_begin", &it.key), key("range_end", &it.range_end)]);
            }
            Rpc::Txn if let Ok(it) = super::txn_wire::decode(message.clone()) => {
                let first = it.compare.first();
                said.extend(first.map(|first| key("compare_first_key", &first.key)));
                said.extend([
                    number("compare_len", it.compare.len() as i64),
                    number("success_len", it.success.len() as i64),
                    number("failure_len", it.failure.len() as i64),
                ]);
            }
            _ => {}
        }
    }
}

/// Exports the queued spans periodically. Returns immediately if tracing is disabled.
pub async fn export(spans: Option<&Spans>) {
    let Some(spans) = spans else { return };
    let address = &spans.settings.address;
    let channel = match Endpoint::from_shared(format!("http://{address}")) {
        Ok(to) => to
            .connect_timeout(EXPORT_TIMEOUT)
            .timeout(EXPORT_TIMEOUT)
            .connect_lazy(),
        Err(error) => {
            return tracing::error!(
                %error,
                address,
                "cannot export spans; check --distributed-tracing-address"
            );
        }
    };
    let mut has_failed = false;
    loop {
        tokio::time::sleep(EXPORT_INTERVAL).await;
        let waiting = std::mem::take(&mut *spans.waiting.lock());
        if waiting.is_empty() {
            continue;
        }
        let sent = spans.send(channel.clone(), waiting).await;
        if let (false, Err(error)) = (std::mem::replace(&mut has_failed, sent.is_err()), sent) {
            tracing::warn!(
                %error,
                address,
                "failed to export spans; dropping them until the collector accepts them"
            );
        }
    }
}

/// Parses the trace ID, the span ID and the sampled flag from the W3C `traceparent` header.
fn parent(headers: &HeaderMap) -> Option<(u128, u64, bool)> {
    let header = headers.get("traceparent")?.to_str().ok()?;
    let mut fields = header.split('-').skip(1);
    let mut hex = || u128::from_str_radix(fields.next()?, 16).ok();
    Some((hex()?, hex()?.try_into().ok()?, hex()? & 1 == 1))
}

fn attribute(name: &str, value: Value) -> KeyValue {
    KeyValue {
        key: name.to_owned(),
        value: Some(otlp::AnyValue { value: Some(value) }),
    }
}

fn text(name: &str, text: &str) -> KeyValue {
    attribute(name, Value::StringValue(text.to_owned()))
}

fn key(name: &str, key: &[u8]) -> KeyValue {
    let start = &key[..key.len().min(KEY_BYTES_MAX)];
    text(name, &String::from_utf8_lossy(start))
}

fn number(name: &str, number: i64) -> KeyValue {
    attribute(name, Value::IntValue(number))
}
