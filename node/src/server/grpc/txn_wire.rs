//! Decodes transactions, which can be nested more deeply than the protobuf library allows.
//!
//! The library limits recursion to 100 messages, so that no input overflows the stack. Each nested
//! transaction uses two of those levels, and etcd accepts 128 nested transactions. This module
//! therefore recurses through the transactions itself, with a separate limit. The library decodes
//! everything inside them, under its own limit.
//!
//! Must not know: what a transaction does.

use super::protobuf::undecodable;
use crate::service::Status;
use bytes::{Buf, Bytes};
use prost::encoding::{DecodeContext, WireType, decode_key, merge_loop, skip_field};
use prost::{DecodeError, Message};
use quorate_api::etcdserverpb::request_op::Request;
use quorate_api::etcdserverpb::{RequestOp, TxnRequest};
use quorate_kv::command::TXN_DEPTH_MAX;

/// The protobuf field numbers on the path from a transaction to its nested transactions.
const SUCCESS: u32 = 2;
const FAILURE: u32 = 3;
const NESTED: u32 = 4;

/// Decodes a transaction. One that is nested deeper than [`TXN_DEPTH_MAX`] is decoded as empty, and
/// validation then rejects the request for its depth.
pub fn decode(mut message: Bytes) -> Result<TxnRequest, Status> {
    let mut txn = TxnRequest::default();
    while message.has_remaining() {
        merge_field(&mut txn, &mut message, TXN_DEPTH_MAX).map_err(undecodable)?;
    }
    Ok(txn)
}

fn merge_field(txn: &mut TxnRequest, from: &mut Bytes, depth: usize) -> Result<(), DecodeError> {
    let (field, wire_type) = decode_key(from)?;
    let branch = match (field, wire_type) {
        (SUCCESS, WireType::LengthDelimited) => &mut txn.success,
        (FAILURE, WireType::LengthDelimited) => &mut txn.failure,
        _ => return txn.merge_field(field, wire_type, from, DecodeContext::default()),
    };
    let mut op = RequestOp::default();
    merge_loop(&mut op, from, DecodeContext::default(), |op, from, _| {
        merge_op_field(op, from, depth)
    })?;
    branch.push(op);
    Ok(())
}

fn merge_op_field(op: &mut RequestOp, from: &mut Bytes, depth: usize) -> Result<(), DecodeError> {
    let (field, wire_type) = decode_key(from)?;
    if (field, wire_type) != (NESTED, WireType::LengthDelimited) {
        return op.merge_field(field, wire_type, from, DecodeContext::default());
    }
    if depth == 0 {
        op.request = Some(Request::RequestTxn(TxnRequest::default()));
        return skip_field(wire_type, field, from, DecodeContext::default());
    }
    // A nested transaction field that occurs twice is merged, as prost does.
    let mut nested = match op.request.take() {
        Some(Request::RequestTxn(nested)) => nested,
        _ => TxnRequest::default(),
    };
    merge_loop(
        &mut nested,
        from,
        DecodeContext::default(),
        |nested, from, _| merge_field(nested, from, depth - 1),
    )?;
    op.request = Some(Request::RequestTxn(nested));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::grpc::convert;
    use quorate_api::etcdserverpb::{PutRequest, RangeRequest};
    use quorate_kv::validate;

    fn nested(depth: usize) -> TxnRequest {
        (1..depth).fold(TxnRequest::default(), |inner, _| TxnRequest {
            success: vec![RequestOp {
                request: Some(Request::RequestTxn(inner)),
            }],
            ..TxnRequest::default()
        })
    }

    fn decoded(txn: &TxnRequest) -> TxnRequest {
        decode(txn.encode_to_vec().into()).unwrap()
    }

    #[test]
    fn transactions_nest_as_deep_as_in_etcd_and_no_deeper() {
        let deepest = nested(TXN_DEPTH_MAX);
        assert!(decoded(&deepest) == deepest);
        let ops_max = TXN_DEPTH_MAX - 1;
        assert_eq!(validate::txn(&convert::txn(deepest), ops_max), Ok(()));
        for depth in [TXN_DEPTH_MAX + 1, TXN_DEPTH_MAX + 2, 2000] {
            let txn = convert::txn(decoded(&nested(depth)));
            assert!(validate::txn(&txn, usize::MAX).is_err(), "{depth}");
        }
    }

    #[test]
    fn txn_decoder_agrees_with_prost() {
        let op = |request| RequestOp {
            request: Some(request),
        };
        let put = op(Request::RequestPut(PutRequest {
            key: "k".into(),
            value: "v".into(),
            ..PutRequest::default()
        }));
        let range = op(Request::RequestRange(RangeRequest::default()));
        let inner = TxnRequest {
            success: vec![put.clone()],
            failure: vec![range.clone(), RequestOp { request: None }],
            ..TxnRequest::default()
        };
        let txn = TxnRequest {
            compare: vec![quorate_api::etcdserverpb::Compare::default()],
            success: vec![op(Request::RequestTxn(inner)), range],
            failure: vec![put],
        };
        let mut bytes = txn.encode_to_vec();
        assert!(decoded(&txn) == txn);
        // Every truncation and every changed byte must give the same result as with the library.
        for at in 0..bytes.len() {
            let both = |bytes: &[u8]| {
                let ours = decode(Bytes::copy_from_slice(bytes)).ok();
                assert!(ours == TxnRequest::decode(bytes).ok(), "{at}: {bytes:?}");
            };
            both(&bytes[..at]);
            for flip in [1, 2, 8, 0x80] {
                bytes[at] ^= flip;
                both(&bytes);
                bytes[at] ^= flip;
            }
        }
    }

    #[test]
    fn deeply_nested_protobuf_groups_are_rejected_without_stack_overflow() {
        // Each byte is the start-group tag of the unknown field 9, and no group is closed.
        let bytes = vec![9 << 3 | 3; 1 << 20];
        assert!(decode(bytes.clone().into()).is_err());
        let mut op = vec![2 << 3 | 2];
        prost::encoding::encode_varint(bytes.len() as u64, &mut op);
        op.extend(bytes);
        assert!(decode(op.into()).is_err());
    }
}
