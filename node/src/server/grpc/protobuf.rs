//! Decodes a protobuf message from bytes, and encodes one into a gRPC frame.

use crate::service::{Code, Status};
use bytes::Bytes;

/// Bytes before each message: a flag and the length.
pub const FRAME_HEADER_BYTES: usize = 5;

pub fn decode<M: prost::Message + Default>(message: Bytes) -> Result<M, Status> {
    M::decode(message).map_err(undecodable)
}

pub fn undecodable(error: prost::DecodeError) -> Status {
    let text = format!("grpc: error unmarshalling request: {error}");
    Status::new(Code::Internal, text)
}

pub fn encode<M: prost::Message>(message: &M) -> Result<Bytes, Status> {
    let mut frame = Vec::new();
    put_header(&mut frame, message.encoded_len())?;
    message.encode_raw(&mut frame);
    Ok(frame.into())
}

/// Writes a frame header, and reserves capacity for a message of `len` bytes.
pub fn put_header(frame: &mut Vec<u8>, len: usize) -> Result<(), Status> {
    let header = header(len)?;
    frame.reserve(FRAME_HEADER_BYTES + len);
    frame.extend_from_slice(&header);
    Ok(())
}

/// Returns the start of a frame whose message has this length.
pub fn header(len: usize) -> Result<[u8; FRAME_HEADER_BYTES], Status> {
    let Ok([a, b, c, d]) = u32::try_from(len).map(u32::to_be_bytes) else {
        let text = format!(
            "grpc: trying to send message larger than max ({len} vs. {})",
            u32::MAX
        );
        return Err(Status::new(Code::ResourceExhausted, text));
    };
    Ok([0, a, b, c, d])
}
