//! Converts protobuf messages to and from the JSON of etcd's gateway.

use crate::server::grpc::frame::messages;
use crate::service::{Code, Status};
use bytes::Bytes;
use prost::Message as _;
use prost_reflect::{
    DeserializeOptions, DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, SerializeOptions,
};
use quorate_api::text;
use serde_json::Value;

/// The factor by which base64 and field names enlarge a response of large values.
pub const GROWTH: usize = 2;
/// The maximum number of JSON values per request. A three-byte value needs hundreds of bytes during
/// conversion.
const VALUES_MAX: usize = 1 << 15;

pub fn from_json(descriptor: MessageDescriptor, json: &[u8]) -> Result<Bytes, Status> {
    let json = text::json(json).map_err(|why| invalid(format!("quorate: the request {why}")))?;
    if json.trim_ascii().is_empty() {
        return Ok(Bytes::new());
    }
    // Estimate the number of JSON values from `,` and `{`, which base64 strings never contain.
    if json.iter().filter(|byte| b",{".contains(byte)).count() > VALUES_MAX {
        let text = format!("quorate: the request has more than {VALUES_MAX} JSON values; use gRPC");
        return Err(Status::new(Code::ResourceExhausted, text));
    }
    let options = DeserializeOptions::new().deny_unknown_fields(false);
    let mut from = serde_json::Deserializer::from_slice(&json);
    let message = DynamicMessage::deserialize_with_options(descriptor.clone(), &mut from, &options)
        .or_else(|error| {
            // Line breaks in base64 are rare, so strip them and retry only after a failed parse.
            let is_base64 = error.to_string().contains("base64");
            let value = is_base64.then(|| serde_json::from_slice(&json).ok());
            let mut value = value.flatten().ok_or(error)?;
            join_base64_lines(&descriptor, &mut value);
            DynamicMessage::deserialize_with_options(descriptor, value, &options)
        });
    let message = message.map_err(|error| invalid(error.to_string()))?;
    Ok(message.encode_to_vec().into())
}

fn invalid(message: String) -> Status {
    Status::new(Code::InvalidArgument, message)
}

/// Removes CR and LF from every field of bytes.
fn join_base64_lines(descriptor: &MessageDescriptor, message: &mut Value) {
    for (name, value) in message.as_object_mut().into_iter().flatten() {
        let field = descriptor.get_field_by_name(name);
        let field = field.or_else(|| descriptor.get_field_by_json_name(name));
        let values = match value {
            Value::Array(items) => &mut items[..],
            one => std::slice::from_mut(one),
        };
        for value in values {
            match (field.as_ref().map(FieldDescriptor::kind), value) {
                (Some(Kind::Bytes), Value::String(text)) => text.retain(|c| c != '\r' && c != '\n'),
                (Some(Kind::Message(inner)), value) => join_base64_lines(&inner, value),
                _ => {}
            }
        }
    }
}

/// Converts each message in `frames` to JSON, and wraps it in `before` and `after`.
pub fn to_json(
    descriptor: &MessageDescriptor,
    frames: &[u8],
    [before, after]: [&str; 2],
) -> Result<Bytes, Status> {
    let failed = |error: &dyn std::error::Error| Status::new(Code::Internal, error.to_string());
    let mut json = Vec::with_capacity(frames.len() / 3 * 4 + 1024);
    let options = SerializeOptions::new().use_proto_field_name(true);
    for message in messages(frames) {
        let message =
            DynamicMessage::decode(descriptor.clone(), message).map_err(|e| failed(&e))?;
        json.extend_from_slice(before.as_bytes());
        let mut to = serde_json::Serializer::new(&mut json);
        message
            .serialize_with_options(&mut to, &options)
            .map_err(|e| failed(&e))?;
        json.extend_from_slice(after.as_bytes());
    }
    Ok(json.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::grpc::methods::DESCRIPTORS;

    #[test]
    fn json_request_with_too_many_values_is_rejected_before_conversion() {
        let txn = DESCRIPTORS.get_message_by_name("etcdserverpb.TxnRequest");
        let json = format!(r#"{{"success":[{}{{}}]}}"#, "{},".repeat(VALUES_MAX));
        let refusal = from_json(txn.unwrap(), json.as_bytes()).unwrap_err();
        assert_eq!(refusal.code, Code::ResourceExhausted);
    }

    #[test]
    fn base64_with_line_breaks_is_accepted_in_nested_json_fields() {
        let txn = DESCRIPTORS
            .get_message_by_name("etcdserverpb.TxnRequest")
            .unwrap();
        let json = r#"{"success":[{"requestPut":{"key":"YW|Jj|","value":"|bg==|"}}]}"#;
        let [whole, broken] = ["", r"\r\n"].map(|end| {
            from_json(
                txn.clone(),
                format!("\u{feff}{}", json.replace('|', end)).as_bytes(),
            )
        });
        assert_eq!(whole.unwrap(), broken.unwrap());
    }
}
