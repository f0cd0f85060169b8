//! A client for Headwater, a server for durable streams over HTTP.
//!
//! Start with [`AsyncHeadwater`] on Tokio, or with the blocking [`Headwater`]. Requests are
//! repeated while the server is unavailable, and a repeated append is stored once.
//!
//! ```no_run
//! use headwater_client::Headwater;
//! use serde_json::json;
//!
//! let order = Headwater::new("http://127.0.0.1:4437", None).stream("demo/order-1")?;
//! order.create()?;
//! order.append(json!({ "type": "placed" }))?;
//! # headwater_client::Result::<()>::Ok(())
//! ```
//!
//! | to | on Tokio | blocking |
//! | --- | --- | --- |
//! | append and read | [`AsyncStream`] | [`Stream`] |
//! | fold events into a state | [`AsyncStateHandle`] | [`StateHandle`] |
//! | keep the states of many streams | [`AsyncStateCache`] | [`StateCache`] |
//! | update several streams at once | [`update_all`] | [`update_all_blocking`] |
//! | append in the background | [`AsyncWriter`] | [`Writer`] |
//! | list or follow many streams | [`AsyncBucket`] | [`Bucket`] |
//! | process messages in workers | [`AsyncSubscription`] | [`Subscription`] |
//!
//! Each operation fails with a [`HeadwaterError`].

mod answer;
mod append;
mod attributes;
mod blocking;
mod bootstrap;
mod bucket;
mod cancellation;
mod changes;
mod client;
mod credentials;
mod error;
mod first_contact;
mod follow;
mod form;
#[doc(hidden)]
pub mod internal;
mod items;
mod keys;
mod lease;
mod message;
mod page;
mod path;
mod pin;
mod position;
mod producer;
mod projection;
mod range;
mod read;
mod read_many;
mod redirect;
mod request;
mod request_limit;
mod response;
mod retry;
mod runtime;
mod scope_queue;
mod scopes;
mod session;
mod short_wait;
mod snapshot_info;
mod sse;
mod state;
mod stream;
mod subscription;
mod transport;
mod warning;
mod writer;

pub use answer::{AnswerDecoder, AnswerEvent, AsyncAnswer, EndReason};
pub use append::{AppendOptions, Appended};
pub use blocking::{
    Answer, Bootstrap, Bucket, Headwater, Pools, RawBody, RawRequest, StateCache, StateHandle,
    Stream, Subscription, Writer, update_all_blocking,
};
pub use bootstrap::AsyncBootstrap;
pub use bucket::{AsyncBucket, ListOptions, StreamEntry};
pub use cancellation::Cancellation;
pub use changes::Changes;
pub use client::AsyncHeadwater;
pub use error::{BoxError, Fault, HeadwaterError, Result};
pub use items::Items;
pub use keys::{ApiKey, KeyOptions, NewApiKey};
pub use lease::Lease;
pub use message::Message;
pub use page::{Batch, Gap, ReadOptions};
pub use path::escape;
pub use projection::{BucketBatch, BucketFollowOptions, BucketItem, Position, ProjectionOptions};
pub use read::Start;
pub use scopes::Share;
pub use state::{
    AsyncStateCache, AsyncStateHandle, HandleSet, Loaded, State, Updated, VersionedState,
    update_all,
};
pub use stream::{AsyncStream, CreateOptions, Head, Link};
pub use subscription::{
    AsyncPools, AsyncSubscription, Delivery, LinkedStream, RetryAfter, SubscriptionConfig,
    SubscriptionInfo, Wake, WorkOptions,
};
pub use transport::{HttpClient, ResponseBody, ResponseFuture};
pub use writer::AsyncWriter;

/// The crates whose types are in this package's signatures, in the versions that it uses.
pub mod reexports {
    pub use {bytes, futures_util, http, serde, serde_json};
}
