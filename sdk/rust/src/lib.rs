//! A blocking client for Headwater, a server for durable streams over HTTP.
//!
//! Start with [`Headwater`]. Requests are repeated while the server is unavailable, and a repeated
//! append is stored once.

mod append;
mod bucket;
mod client;
mod error;
mod message;
mod path;
mod pin;
mod producer;
mod read;
mod session;
mod stream;
mod update;
mod writer;

pub use append::{AppendOptions, Appended};
pub use bucket::{Bucket, Changes, ListOptions, StreamEntry};
pub use client::Headwater;
pub use error::{HeadwaterError, Result};
pub use message::Message;
pub use read::{Batch, Bootstrap, Gap, ReadOptions};
pub use stream::{CreateOptions, Head, Link, Stream};
pub use update::State;
pub use writer::Writer;
