//! A model of the HTTP interface, and tests that compare the real server with it, request by
//! request.
//!
//! [`model`] implements the specification and shares no code with the server. [`drive`] sends
//! random requests ([`generate`]) over real connections, and compares each response with the
//! model's ([`check`]). The test controls the clock and sometimes restarts the server. Everything
//! follows from a seed and a case number, so these two replay a case. [`mixed`] cases add the
//! features with background work. These cases have no credentials: `tests/it/sharing.rs` is the
//! model of access.
//!
//! Gaps: background work runs only between requests, and a crash loses no write. There is no
//! `--paused` and no limit of links, and there are too few streams to fill a wake. A write soon
//! after a start may end one delay of a stalled subscription. No claim waits, and a case has either
//! pools or other subscriptions. No request is in flight during a redaction, and none reaches its
//! limits of ranges and streams.

pub mod ask;
pub mod check;
pub mod coverage;
pub mod drive;
pub mod generate;
pub mod host;
pub mod injected_fault;
pub mod json;
pub mod mixed;
pub mod model;
pub mod ranges;
pub mod receiver;
pub mod rng;
