//! The fields of the built-in Kubernetes kinds, parsed from `types.txt`.
//!
//! That file has a line `VERSION/KIND = TYPE` for each kind, and a line `TYPE: FIELD FIELD …` for
//! each type. A field is `number,name,shape,type`. The name is empty if the field is inlined. The
//! shape is empty for a plain value, `*` for an optional value, `[` for a list and `{` for a map. A
//! trailing `?` means that JSON omits the field when it is empty.

use std::collections::BTreeMap;
use std::sync::LazyLock;

pub(super) static SCHEMA: LazyLock<Schema> = LazyLock::new(|| read(include_str!("types.txt")));

#[derive(Default)]
pub(super) struct Schema {
    pub kinds: BTreeMap<&'static str, &'static str>,
    pub types: BTreeMap<&'static str, Vec<Field>>,
}

pub(super) struct Field {
    pub number: u64,
    pub name: &'static str,
    pub shape: Shape,
    pub omits_empty: bool,
    pub of: &'static str,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    Plain,
    Optional,
    List,
    Map,
}

fn read(text: &'static str) -> Schema {
    let mut schema = Schema::default();
    for line in text.lines() {
        if let Some((kind, of)) = line.split_once(" = ") {
            schema.kinds.insert(kind, of);
        } else if let Some((name, fields)) = line.split_once(':') {
            let fields = fields.split_whitespace().map(field);
            let fields = fields.collect::<Option<_>>();
            schema.types.insert(name, fields.expect("it is generated"));
        }
    }
    schema
}

fn field(text: &'static str) -> Option<Field> {
    let [number, name, shape, of] = Vec::from_iter(text.split(',')).try_into().ok()?;
    Some(Field {
        number: number.parse().ok()?,
        name,
        shape: match shape.as_bytes().first() {
            Some(b'*') => Shape::Optional,
            Some(b'[') => Shape::List,
            Some(b'{') => Shape::Map,
            _ => Shape::Plain,
        },
        omits_empty: shape.ends_with('?'),
        of,
    })
}
