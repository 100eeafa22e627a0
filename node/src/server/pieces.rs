//! Sends a large response in chunks (*pieces*), without holding all of it in memory.
//!
//! The response is first encoded as an *outline*, with a placeholder for each list of pairs or
//! events. Each placeholder is replaced by the list's items, read as the client accepts them.

use super::grpc::convert;
use super::grpc::protobuf::{FRAME_HEADER_BYTES, header};
use crate::service::{Client, List, Lists, Piece, Status};
use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt};
use prost::encoding::{self, DecodeContext, WireType};
use quorate_kv::{Event, PLACEHOLDER};
use std::sync::Arc;

/// Encoded gRPC frames. For a large response, one frame with a placeholder for each of `lists`.
pub struct Answer {
    pub frames: Bytes,
    pub lists: Lists,
}

impl From<Bytes> for Answer {
    fn from(frames: Bytes) -> Self {
        let lists = Lists::default();
        Self { frames, lists }
    }
}

impl Answer {
    pub fn is_outline(&self) -> bool {
        !self.lists.lists.is_empty()
    }
}

pub type Pieces = BoxStream<'static, Result<Bytes, Status>>;
/// Encodes one chunk of a list. The second argument is true for the list's first chunk.
type Encoder = Arc<dyn Fn(Piece, bool) -> Result<Vec<u8>, Status> + Send + Sync>;

enum Part {
    Bytes(Bytes),
    List(Box<List>, Encoder),
}

/// The protobuf message types that can contain a long list of key-value pairs or events.
#[derive(Clone, Copy)]
pub enum Shape {
    Range,
    Put,
    DeleteRange,
    Txn,
    ResponseOp,
    Watch,
}

enum Field {
    List,
    Message(Shape),
    Other,
}

impl Shape {
    const fn field(self, number: u32) -> Field {
        match (self, number) {
            (Self::Range | Self::Put, 2) | (Self::DeleteRange, 3) | (Self::Watch, 11) => {
                Field::List
            }
            (Self::Txn, 3) => Field::Message(Self::ResponseOp),
            (Self::ResponseOp, 1) => Field::Message(Self::Range),
            (Self::ResponseOp, 2) => Field::Message(Self::Put),
            (Self::ResponseOp, 3) => Field::Message(Self::DeleteRange),
            (Self::ResponseOp, 4) => Field::Message(Self::Txn),
            _ => Field::Other,
        }
    }
}

/// Streams a large gRPC frame in chunks. The frame starts with its length, so each list of pairs or
/// events is read twice. Corruption is therefore detected before the first byte is sent.
pub async fn protobuf(client: &Client, shape: Shape, answer: Answer) -> Result<Pieces, Status> {
    let Answer {
        frames,
        lists: Lists { lists, held },
    } = answer;
    let measure = move || {
        let message = frames.slice(FRAME_HEADER_BYTES..);
        let (mut parts, len) = expand(shape, message, &mut lists.into_iter())?;
        parts.insert(0, Part::Bytes(header(len)?.to_vec().into()));
        Ok((parts, held))
    };
    let (parts, held) = client.offload(measure).await?;
    Ok(send(client, parts, held))
}

/// Splits a message at its placeholders, which stand for `lists`. Also returns the full length.
fn expand(
    shape: Shape,
    mut message: Bytes,
    lists: &mut dyn Iterator<Item = List>,
) -> Result<(Vec<Part>, usize), Status> {
    const VALID: &str = "the outline is a message that this server has encoded";
    let mut parts = Vec::new();
    let mut len = 0;
    while !message.is_empty() {
        let mut field = message.clone();
        let (number, wire_type) = encoding::decode_key(&mut message).expect(VALID);
        let mut content = message.clone();
        encoding::skip_field(wire_type, number, &mut message, DecodeContext::default())
            .expect(VALID);
        field.truncate(field.len() - message.len());
        match shape.field(number) {
            Field::Other => {
                len += field.len();
                parts.push(Part::Bytes(field));
            }
            Field::List => {
                let list = lists.next().expect("each placeholder has a list");
                let mut measured = list.clone();
                while let Some(piece) = measured.next_piece()? {
                    len += encode_items(number, piece).len();
                }
                parts.push(Part::List(
                    Box::new(list),
                    Arc::new(move |piece, _| Ok(encode_items(number, piece))),
                ));
            }
            Field::Message(inner) => {
                content.truncate(content.len() - message.len());
                encoding::decode_varint(&mut content).expect(VALID);
                let (inner, inner_len) = expand(inner, content, lists)?;
                let mut head = Vec::new();
                encoding::encode_key(number, WireType::LengthDelimited, &mut head);
                encoding::encode_varint(inner_len as u64, &mut head);
                len += head.len() + inner_len;
                parts.push(Part::Bytes(head.into()));
                parts.extend(inner);
            }
        }
    }
    Ok((parts, len))
}

/// Encodes a chunk of key-value pairs or events as the repeated protobuf field `number`.
pub fn encode_items(number: u32, piece: Piece) -> Vec<u8> {
    fn repeated(number: u32, items: &[impl prost::Message]) -> Vec<u8> {
        let mut out = Vec::with_capacity(encoding::message::encoded_len_repeated(number, items));
        encoding::message::encode_repeated(number, items, &mut out);
        out
    }
    match piece {
        Piece::Pairs(all) => repeated(
            number,
            &Vec::from_iter(all.into_iter().map(convert::key_value)),
        ),
        Piece::Events(all) => {
            repeated(number, &Vec::from_iter(all.into_iter().map(convert::event)))
        }
    }
}

/// Streams the JSON text `outline`, and replaces each placeholder with the items of its list.
/// `array` converts a chunk of items to JSON. Only the text inside its outer `[` and `]` is used.
pub fn json(
    client: &Client,
    mut outline: Bytes,
    Lists { lists, held }: Lists,
    array: impl Fn(Piece) -> Result<Bytes, Status> + Send + Sync + 'static,
) -> Result<Pieces, Status> {
    let encoder: Encoder = Arc::new(move |piece, is_first| {
        let text = array(piece)?;
        let start = text
            .iter()
            .position(|byte| *byte == b'[')
            .expect("an array starts");
        let end = text
            .iter()
            .rposition(|byte| *byte == b']')
            .expect("an array ends");
        let comma: &[u8] = if is_first { b"" } else { b"," };
        Ok([comma, &text[start + 1..end]].concat())
    });
    let mut parts = Vec::new();
    for list in lists {
        let placeholder = match list.revision().is_some() {
            true => Piece::Events(vec![Event {
                kv: PLACEHOLDER,
                prev_kv: None,
            }]),
            false => Piece::Pairs(vec![PLACEHOLDER]),
        };
        // A text search is safe: `outline` has no user data that could look like the placeholder.
        let placeholder = encoder(placeholder, true)?;
        let at = outline
            .windows(placeholder.len())
            .position(|window| window == placeholder);
        parts.push(Part::Bytes(
            outline.split_to(at.expect("each list has a placeholder")),
        ));
        parts.push(Part::List(Box::new(list), Arc::clone(&encoder)));
        outline = outline.slice(placeholder.len()..);
    }
    parts.push(Part::Bytes(outline));
    Ok(send(client, parts, held))
}

/// Streams `parts` lazily, and keeps the memory reservation `held` until the stream is dropped.
fn send(client: &Client, parts: Vec<Part>, held: impl Send + 'static) -> Pieces {
    let client = Arc::new(client.clone());
    let pieces = stream::iter(parts).map(move |part| {
        let _held = &held;
        Ok::<_, Status>(match part {
            Part::Bytes(bytes) => stream::iter([Ok(bytes)]).boxed(),
            Part::List(list, encoder) => read(Arc::clone(&client), list, encoder),
        })
    });
    pieces.try_flatten().boxed()
}

fn read(client: Arc<Client>, list: Box<List>, encoder: Encoder) -> Pieces {
    let pieces = stream::try_unfold((list, true), move |(mut list, is_first)| {
        let client = Arc::clone(&client);
        let encoder = Arc::clone(&encoder);
        async move {
            let next = move || {
                let piece = list.next_piece()?.map(|piece| encoder(piece, is_first));
                Ok(piece.transpose()?.map(|bytes| (bytes, list)))
            };
            let next = client.offload(next).await?;
            Ok(next.map(|(bytes, list)| (client.unsent.count(bytes.into()), (list, false))))
        }
    });
    pieces.boxed()
}
