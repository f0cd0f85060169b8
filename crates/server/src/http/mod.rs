//! HTTP: turns requests into engine calls, and receipts into responses. The rules of the protocol
//! are in `core`. `routes/` lists every route with its permission and its handler, and
//! `dispatch.rs` is the way of each request.

mod access;
mod app;
mod arrivals;
mod bodies;
mod budgets;
mod call;
mod dispatch;
mod engine_handle;
mod forwarding;
mod handlers;
mod held_batches;
mod owner;
mod proxy;
mod request;
mod response;
mod route;
mod router;
mod routes;
mod scope_streams;
mod service;
mod shutdown;
mod snapshot_cache;
mod sse_cache;
mod standby;
mod stream;
mod telemetry;
mod uplink;

// What most modules below need.
use access::Access;
use app::App;
use bodies::Bodies;
use budgets::Budgets;
use call::{Call, Node};
use engine_handle::EngineHandle;
use owner::OwnerHandle;
use request::stream_ref::StreamRef;
use response::encoders::Encoders;
use response::respond::{self, Failure, HandlerResult};

pub(crate) use arrivals::arrivals;
pub(crate) use handlers::health;
pub(crate) use request::body::{RequestBody, skip};
pub(crate) use request::body_wake::connection_waker;
pub(crate) use request::client::Peer;
pub(crate) use request::head::{header_elements, is_live_read, is_read};
pub(crate) use request::nearby::skip_compression_if_nearby;
#[cfg(test)]
pub(crate) use request::unread::UNREAD_BYTES_MAX;
pub(crate) use request::unread::{UnreadBodies, UnreadBody};
pub(crate) use response::body::{Body, DetachedBody, Stream};
pub(crate) use response::respond::{CLOSE, Reply};
pub(crate) use response::sendfile::{SendfileBody, SendfilePart, allow_sendfile};
pub(crate) use response::signals::ConnectionSignals;
pub(crate) use response::whole_read::WholeRead;
pub(crate) use router::names as route_names;
pub(crate) use service::{Service, StartAs};
pub(crate) use shutdown::Shutdown;
pub(crate) use telemetry::Telemetry;
pub(crate) use telemetry::otel::Traces;
pub(crate) use uplink::identity::{Upgrade, closing_response, is_owner_check, names_store};
