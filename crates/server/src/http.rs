//! Reads, checks and writes one HTTP message. Nothing here knows a route, a handler or the node.

pub(crate) mod access;
pub(crate) mod bodies;
pub(crate) mod budgets;
pub(crate) mod request;
pub(crate) mod response;
mod shutdown;
pub(crate) mod telemetry;

pub(crate) use access::Access;
pub(crate) use bodies::Bodies;
pub(crate) use budgets::Budgets;
pub(crate) use request::body::{RequestBody, skip};
pub(crate) use request::body_wake::connection_waker;
pub(crate) use request::client::Peer;
pub(crate) use request::head::{Head, header_elements, is_read};
pub(crate) use request::nearby::skip_compression_if_nearby;
pub(crate) use request::stream_ref::StreamRef;
#[cfg(test)]
pub(crate) use request::unread::UNREAD_BYTES_MAX;
pub(crate) use request::unread::{UnreadBodies, UnreadBody};
pub(crate) use response::body::{Body, DetachedBody, Stream};
pub(crate) use response::encoders::Encoders;
pub(crate) use response::respond::{self, Failure, HandlerResult};
pub(crate) use response::respond::{CLOSE, Reply};
pub(crate) use response::sendfile::{SendfileBody, SendfilePart};
pub(crate) use response::signals::ConnectionSignals;
pub(crate) use response::whole_read::WholeRead;
pub(crate) use shutdown::Shutdown;
pub(crate) use telemetry::Telemetry;
pub(crate) use telemetry::otel::Traces;
