//! Parses request heads and writes the protocol's parts of answers: paths, queries, headers and
//! error bodies.
//!
//! All functions are pure. Parsers fail with [`Invalid`](crate::invalid::Invalid), which always has
//! status 400. The only exception is a path that names nothing, which has status 404 ([`path`]).

pub mod accept;
pub mod attachment;
pub mod batch;
pub mod changes;
pub mod coding;
pub mod content_digest;
pub mod cors;
pub mod cursor;
pub mod etag;
pub mod headers;
pub mod incarnation;
pub mod lease;
pub mod limits;
mod list;
pub mod multi;
pub mod multipart;
pub mod path;
pub mod pools;
pub mod problem;
pub mod query;
pub mod range;
pub mod resume;
pub mod sse;
pub mod subscription;
