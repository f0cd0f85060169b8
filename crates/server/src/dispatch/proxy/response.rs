//! Streams the owner's response to the client.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;

use futures_util::{TryStreamExt as _, stream};
use headwater_core::wire::problem::Effect;
use http::{Method, Response, StatusCode, header};
use http_body::Body as _;
use hyper::body::Incoming;
use serde_json::Value;

use super::connection::Connection;
use super::headers::remove_hop_by_hop;
use super::pool::ConnectionPool;
use crate::common::limits::{SMALL_BYTES, Tenant};
use crate::config::Config;
use crate::http::request::head::is_read;
use crate::http::response::PIECE_BYTES_MAX;
use crate::http::response::body::Stream;
use crate::http::{Body, Budgets, HandlerResult, Head, Reply};

/// The body of the owner's response.
pub(in crate::dispatch) struct Pieces {
    stream: Stream,
    len: Option<u64>,
}

/// Reads `body` from `connection`, which goes to `pool` afterwards. The result ends with an error
/// if the body breaks off, or if `interrupted` resolves while the owner sends nothing. It
/// keeps `permits` for as long as the connection.
pub(in crate::dispatch) fn pieces(
    mut body: Incoming,
    connection: Connection,
    permits: impl Send + 'static,
    pool: Option<Arc<ConnectionPool>>,
    interrupted: impl Future<Output = &'static str> + Send + 'static,
) -> Pieces {
    let len = body.size_hint().exact();
    let (mut connection, mut interrupted) = (Some((connection, permits)), Box::pin(interrupted));
    let stream = stream::poll_fn(move |cx| {
        if connection.is_none() {
            return Poll::Ready(None);
        }
        let Poll::Ready(frame) = Pin::new(&mut body).poll_frame(cx) else {
            return interrupted.as_mut().poll(cx).map(|reason| Some(Err(io::Error::other(reason))));
        };
        let piece = frame.transpose().map_err(io::Error::other)?.and_then(|it| it.into_data().ok());
        // A body with a length is not polled again after its last byte.
        let unused = connection.take_if(|_| piece.is_none() || body.is_end_stream());
        if let (Some((connection, _permits)), Some(pool)) = (unused, &pool) {
            pool.put(connection);
        }
        Poll::Ready(piece.map(Ok))
    });
    Pieces { stream: Box::pin(stream), len }
}

/// The response for the client. A small body is read first, and leaves together with the head. A
/// read is refused if there is no memory for a long body in time.
pub(in crate::dispatch) async fn reply(
    budgets: &Budgets,
    tenant: Tenant,
    response: Response<Pieces>,
    is_read: bool,
    is_live: bool,
) -> io::Result<HandlerResult> {
    let (mut head, Pieces { stream, len }) = response.into_parts();
    remove_hop_by_hop(&mut head.headers);
    let media_type = head.headers.get(header::CONTENT_TYPE);
    let has_events = media_type.is_some_and(|it| it.as_bytes().starts_with(b"text/event-stream"));
    let body = match len {
        Some(..=SMALL_BYTES) => Body::several(stream.try_collect().await?),
        None if is_live && has_events => Body::Live(stream),
        _ => {
            // One permit covers the whole body. If the standby waited for memory between pieces,
            // the owner would take it for a slow reader.
            let bytes = PIECE_BYTES_MAX as u64;
            let room = if is_read {
                match budgets.room(tenant, bytes).await {
                    Ok(room) => room,
                    Err(failure) => return Ok(Err(failure)),
                }
            } else {
                budgets.response_memory().for_piece(tenant, bytes).await
            };
            let room = Arc::new(room);
            Body::pieces(stream.map_ok(move |piece| room.share(piece)))
        }
    };
    Ok(Ok(Response::from_parts(head, body)))
}

/// The store that `reply` names, if it is a 421.
pub(in crate::dispatch) fn moved_to(reply: &Reply) -> Option<&str> {
    if reply.status() != StatusCode::MISDIRECTED_REQUEST {
        return None;
    }
    let link = str::from_utf8(reply.headers().get(header::LINK)?.as_bytes()).ok()?;
    Some(link.strip_prefix('<')?.rsplit_once('>')?.0)
}

/// Whether `reply` says that a split has moved the bucket to this node's own store.
pub(in crate::dispatch) fn has_moved_here(config: &Config, reply: &Reply) -> bool {
    moved_to(reply).zip(config.store.url()).is_some_and(|(store, own)| store == own.to_string())
}

/// The owner's reason, if `reply` shows that it cannot serve and the request may be sent again.
/// Refusals under overload are not meant: they must reach the client.
pub(in crate::dispatch) fn declined(head: &Head, reply: &Reply) -> Option<String> {
    if reply.status() != StatusCode::SERVICE_UNAVAILABLE {
        return None;
    }
    let body = match reply.body() {
        // Without a body, the reason is unknown.
        _ if head.method == Method::HEAD => return Some("it has answered 503".into()),
        Body::Full(bytes) => bytes.to_vec(),
        Body::Several(pieces) => pieces.iter().rev().flatten().copied().collect(),
        _ => return None,
    };
    let problem: Value = serde_json::from_slice(&body).ok()?;
    let is_repeatable =
        is_read(&head.method, &head.uri) || problem["effect"] == Effect::NotApplied.as_str();
    let title = problem["title"].as_str()?;
    (problem["code"] == "UNAVAILABLE" && is_repeatable)
        .then(|| format!("it has answered 503 ({title})"))
}
