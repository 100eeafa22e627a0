//! gRPC server reflection, which is delegated to a library.

use super::frame::{send, trailers};
use super::refuse;
use crate::server::conn::connection::Connection;
use crate::server::conn::receive::RequestBody;
use crate::service::budget::Transfer;
use crate::service::{Code, Status, errors};
use bytes::Bytes;
use h2::RecvStream;
use h2::server::SendResponse;
use http::{HeaderMap, Response, request};
use http_body::{Body, Frame};
use http_body_util::BodyExt;
use std::sync::LazyLock;
use tonic::service::Routes;
use tower::ServiceExt;

/// The maximum size of a reflection request, in bytes. It only contains a name.
const REFLECTION_BYTES_MAX: usize = 16 << 10;

/// The bytes that a reflection call reserves in its connection's memory budget.
const DESCRIPTORS_BYTES: usize = 128 << 10;

/// tonic's reflection service. It is built once, because decoding the descriptors blocks a server
/// thread for a millisecond.
static ROUTES: LazyLock<Result<Routes, Status>> = LazyLock::new(|| {
    reflection_routes().map_err(|error| {
        let text = format!("quorate: cannot decode the protobuf descriptors: {error}");
        Status::new(Code::Internal, text)
    })
});

fn reflection_routes() -> Result<Routes, tonic_reflection::server::Error> {
    let builder = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(quorate_api::DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };
    let v1 = builder().build_v1()?;
    let v1alpha = builder().build_v1alpha()?;
    Ok(
        Routes::new(v1.max_decoding_message_size(REFLECTION_BYTES_MAX))
            .add_service(v1alpha.max_decoding_message_size(REFLECTION_BYTES_MAX))
            .prepare(),
    )
}

pub async fn serve(
    connection: &Connection,
    head: request::Parts,
    body: RecvStream,
    mut respond: SendResponse<Bytes>,
) -> Code {
    let ready = async {
        let room = connection.client.unsent.wait(DESCRIPTORS_BYTES).await;
        let room = room.ok_or(errors::TOO_MANY_REQUESTS)?;
        Ok((room, ROUTES.clone()?))
    };
    let (_room, routes) = match ready.await {
        Ok(ready) => ready,
        Err(status) => {
            refuse(&mut respond, &status);
            return status.code;
        }
    };
    let _window = connection.open_window(&body);
    let request = http::Request::from_parts(head, RequestBody::new(body));
    let Ok(response) = routes.oneshot(request).await;
    let (head, mut body) = response.into_parts();
    let code = code_of(&head.headers);
    let Ok(mut stream) =
        respond.send_response(Response::from_parts(head, ()), body.is_end_stream())
    else {
        return Code::Cancelled;
    };
    // An idle reflection stream still holds reserved memory, so it must be evictable.
    let unsent = &connection.client.unsent;
    while let Some(frame) = Transfer::new(unsent)
        .unless_evicted(body.frame())
        .await
        .flatten()
    {
        let sent = match frame.map(Frame::into_data) {
            Ok(Ok(data)) => send(&mut stream, unsent, data).await,
            Ok(Err(frame)) => match frame.into_trailers() {
                Ok(trailers) => {
                    let code = code_of(&trailers);
                    let _ = stream.send_trailers(trailers);
                    return code.unwrap_or(Code::Unknown);
                }
                // Skip a body frame that is neither data nor trailers, as HTTP/2 cannot carry it.
                Err(_) => Ok(()),
            },
            Err(status) => {
                let code = Code::from_number(status.code() as usize);
                let status = Status::new(code, status.message().to_owned());
                let _ = stream.send_trailers(trailers(&status));
                return code;
            }
        };
        if sent.is_err() {
            return Code::Cancelled;
        }
    }
    code.unwrap_or(Code::Ok)
}

fn code_of(headers: &HeaderMap) -> Option<Code> {
    let number = headers.get("grpc-status")?.to_str().ok()?.parse();
    Some(number.map_or(Code::Unknown, Code::from_number))
}
