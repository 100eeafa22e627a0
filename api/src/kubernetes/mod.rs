//! Decodes the protobuf that the Kubernetes API server stores into the JSON that it would serve.
//!
//! Protobuf descriptors are not enough for this. Only the Go types define which fields are inlined,
//! which are omitted when empty, and how times are formatted, so `types.txt` is generated from
//! them. A field that was added in a later Kubernetes version is shown by its number.
//!
//! Must not know: keys, revisions.

mod definition;
mod schema;

pub(crate) use definition::as_served;

use crate::document::{self, Unreadable, VALUES_MAX};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use jiff::Timestamp;
use prost::encoding::decode_varint;
use schema::{Field, SCHEMA, Shape};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// The maximum nesting depth. It is far above that of real objects, and far from a stack overflow.
const DEPTH_MAX: usize = 48;

/// Decodes a stored object from the bytes after its four-byte magic prefix.
pub(crate) fn decode(envelope: &[u8]) -> Result<Value, Unreadable> {
    let envelope = Message::read(envelope)?;
    let about = Message::read(envelope.last(1).bytes())?;
    let version = about.last(1).text();
    let kind = about.last(2).text();
    let name = format!("{version}/{kind}");
    let Some(of) = SCHEMA.kinds.get(name.as_str()) else {
        return Err(Unreadable::UnknownKind(name.chars().take(200).collect()));
    };
    let mut object = Decoder { left: VALUES_MAX }.value(of, envelope.last(2), 0)?;
    (object["apiVersion"], object["kind"]) = (version.into(), kind.into());
    Ok(object)
}

#[derive(Clone, Copy)]
enum Wire<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

impl<'a> Wire<'a> {
    fn number(self) -> i64 {
        match self {
            Self::Number(number) => number.cast_signed(),
            Self::Bytes(_) => 0,
        }
    }

    fn bytes(self) -> &'a [u8] {
        match self {
            Self::Number(_) => &[],
            Self::Bytes(bytes) => bytes,
        }
    }

    fn text(self) -> String {
        String::from_utf8_lossy(self.bytes()).into_owned()
    }
}

/// The fields of one protobuf message, by field number.
struct Message<'a>(BTreeMap<u64, Vec<Wire<'a>>>);

impl<'a> Message<'a> {
    fn read(mut rest: &'a [u8]) -> Result<Self, Unreadable> {
        let number = |rest: &mut &[u8]| decode_varint(rest).or(Err(Unreadable::Malformed));
        let mut fields: BTreeMap<u64, Vec<Wire>> = BTreeMap::new();
        for _ in 0..VALUES_MAX {
            if rest.is_empty() {
                return Ok(Self(fields));
            }
            let tag = number(&mut rest)?;
            let wire = match (tag & 7, number(&mut rest)?) {
                (0, number) => Wire::Number(number),
                (2, len) => {
                    let bytes = usize::try_from(len)
                        .ok()
                        .and_then(|len| rest.split_off(..len));
                    Wire::Bytes(bytes.ok_or(Unreadable::Malformed)?)
                }
                _ => return Err(Unreadable::Malformed),
            };
            fields.entry(tag >> 3).or_default().push(wire);
        }
        Err(Unreadable::TooLarge)
    }

    /// Returns the last occurrence of a field, or an empty value if it is absent.
    fn last(&self, number: u64) -> Wire<'a> {
        let last = self.0.get(&number).and_then(|all| all.last());
        last.copied().unwrap_or(Wire::Bytes(&[]))
    }
}

struct Decoder {
    /// How many more values may be decoded before the object is rejected as too large.
    left: usize,
}

impl Decoder {
    fn spend(&mut self, values: usize) -> Result<(), Unreadable> {
        self.left = self.left.checked_sub(values).ok_or(Unreadable::TooLarge)?;
        Ok(())
    }

    fn value(&mut self, of: &str, wire: Wire<'_>, depth: usize) -> Result<Value, Unreadable> {
        self.spend(1)?;
        let inner = || Message::read(wire.bytes());
        Ok(match of {
            "string" => wire.text().into(),
            "bool" => (wire.number() != 0).into(),
            "int" => wire.number().into(),
            "bytes" => BASE64.encode(wire.bytes()).into(),
            "quantity" => inner()?.last(1).text().into(),
            "intorstring" => match inner()? {
                either if either.last(1).number() == 0 => either.last(2).number().into(),
                either => either.last(3).text().into(),
            },
            "time" | "microtime" if wire.bytes().is_empty() => Value::Null,
            "time" => format!("{:.0}", time(&inner()?)?).into(),
            "microtime" => format!("{:.6}", time(&inner()?)?).into(),
            "json" => {
                let text = inner()?.last(1).bytes();
                self.spend(text.len() / 16)?;
                document::json(text)?.unwrap_or_default()
            }
            "strings" => {
                let all = inner()?.0.remove(&1).unwrap_or_default();
                self.spend(all.len())?;
                all.into_iter().map(Wire::text).collect()
            }
            _ if depth > DEPTH_MAX => return Err(Unreadable::TooLarge),
            _ => self.object(&SCHEMA.types[of], inner()?, depth + 1)?.into(),
        })
    }

    fn object(
        &mut self,
        fields: &[Field],
        mut message: Message<'_>,
        depth: usize,
    ) -> Result<Map<String, Value>, Unreadable> {
        let mut object = Map::new();
        for field in fields {
            let Some(all) = message.0.remove(&field.number) else {
                if !field.omits_empty && field.shape != Shape::Plain {
                    self.spend(1)?;
                    object.insert(field.name.to_owned(), Value::Null);
                }
                continue;
            };
            match self.field(field, &all, depth)? {
                Value::Object(inline) if field.name.is_empty() => object.extend(inline),
                value if field.omits_empty && field.shape == Shape::Plain && is_empty(&value) => {}
                value => drop(object.insert(field.name.to_owned(), value)),
            }
        }
        // Show non-empty fields from later Kubernetes versions by their field number.
        for (number, all) in message.0 {
            self.spend(all.len())?;
            let shown = all.into_iter().map(|wire| match wire {
                Wire::Number(number) => json!(number),
                Wire::Bytes(bytes) => json!(bytes.escape_ascii().to_string()),
            });
            let shown = Vec::from_iter(shown.filter(|value| !is_empty(value)));
            if !shown.is_empty() {
                object.insert(format!("unknownField{number}"), shown.into());
            }
        }
        Ok(object)
    }

    fn field(&mut self, field: &Field, all: &[Wire], depth: usize) -> Result<Value, Unreadable> {
        let mut value = |wire| self.value(field.of, wire, depth);
        match field.shape {
            Shape::Plain | Shape::Optional => value(all[all.len() - 1]),
            Shape::List => all.iter().copied().map(value).collect(),
            Shape::Map => {
                let entries = all.iter().map(|entry| {
                    let entry = Message::read(entry.bytes())?;
                    Ok((entry.last(1).text(), value(entry.last(2))?))
                });
                entries.collect::<Result<_, _>>().map(Value::Object)
            }
        }
    }
}

fn time(message: &Message<'_>) -> Result<Timestamp, Unreadable> {
    let nanos = i32::try_from(message.last(2).number()).or(Err(Unreadable::Malformed))?;
    Timestamp::new(message.last(1).number(), nanos).or(Err(Unreadable::Malformed))
}

/// Returns whether Go considers `value` empty.
fn is_empty(value: &Value) -> bool {
    match value {
        Value::Object(fields) => fields.is_empty(),
        _ => value.is_null() || *value == false || *value == 0 || *value == "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn field(number: u32, bytes: impl AsRef<[u8]>) -> Vec<u8> {
        let mut encoded = Vec::new();
        prost::encoding::bytes::encode(number, &bytes.as_ref().to_vec(), &mut encoded);
        encoded
    }

    fn stored(version: &str, kind: &str, fields: &[Vec<u8>]) -> Vec<u8> {
        let about = [field(1, version), field(2, kind)].concat();
        [field(1, about), field(2, fields.concat())].concat()
    }

    fn pod() -> Vec<u8> {
        let metadata = [
            field(1, "web"),
            field(2, ""),
            field(8, [8, 60, 16, 0]),
            field(11, [field(1, "app"), field(2, "")].concat()),
        ];
        let volume = [field(1, "scratch"), field(2, field(2, ""))];
        // Field 4 is a grace period of 0, which must be decoded as 0 and not as absent.
        let spec = [
            field(1, volume.concat()),
            vec![4 << 3, 0],
            field(999, "new"),
        ];
        stored(
            "v1",
            "Pod",
            &[field(1, metadata.concat()), field(2, spec.concat())],
        )
    }

    #[test]
    fn an_object_is_read_as_its_api_server_would_serve_it() {
        let expected = json!({
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {
                "name": "web", "creationTimestamp": "1970-01-01T00:01:00Z", "labels": {"app": ""},
            },
            "spec": {
                "containers": null,
                "terminationGracePeriodSeconds": 0,
                "unknownField999": ["new"],
                "volumes": [{"name": "scratch", "emptyDir": {}}],
            },
        });
        assert_eq!(decode(&pod()), Ok(expected));
    }

    #[test]
    fn corrupt_or_truncated_object_does_not_panic() {
        let pod = pod();
        for at in 0..pod.len() {
            let _ = decode(&pod[..at]);
            for byte in 0..=u8::MAX {
                let _ = decode(&[&pod[..at], &[byte], &pod[at + 1..]].concat());
            }
        }
    }

    #[test]
    fn oversized_objects_and_unknown_kinds_are_rejected() {
        let containers = field(2, field(1, "")).repeat(VALUES_MAX / 2);
        let flood = stored("v1", "Pod", &[field(2, containers)]);
        assert_eq!(decode(&flood), Err(Unreadable::TooLarge));
        let unknown = Unreadable::UnknownKind("v9/Pod".to_owned());
        assert_eq!(decode(&stored("v9", "Pod", &[])), Err(unknown));
    }

    #[test]
    fn every_type_referenced_in_the_kubernetes_schema_is_decodable() {
        let named = SCHEMA.types.values().flatten().map(|field| field.of);
        for of in named.chain(SCHEMA.kinds.values().copied()) {
            let mut decoder = Decoder { left: VALUES_MAX };
            assert!(decoder.value(of, Wire::Bytes(&[]), 0).is_ok(), "{of}");
        }
    }
}
