//! The uplink: one connection from each worker of a standby to the owner. The standby does HTTP,
//! TLS, authentication and fan-out, and calls the owner's engine over it.
//!
//! ```text
//! requests ─► Client ── calls, pings ──────────────────► Session ─► Engine
//!               │    ◄─ replies, updates, keys, pongs ──    │
//!      cache, watches, AccessCopy                          Host: disk, limits, metrics
//! ```
//! Both ends take and return messages, and have no socket and no clock. So the server and the
//! simulator run the same code. Their rules:
//!
//! 1. Replies and updates have only durable data, and replies need the owner's lease.
//! 2. A response rests on a call that was sent after its request had arrived. Only messages are
//!    cached, by incarnation and offset: they never change.
//! 3. The first call of a request, and each append, names the version of the keys that has admitted
//!    it. If that is outdated, the owner does nothing. New keys precede all later messages.
//! 4. An append may be sent again only after a [`Fault`] that says that nothing was applied.
//! 5. The owner makes an update when the connection has room, so a slow standby lags alone.
//! 6. All state ends with its uplink.
//!
//! [`trust`] decides who may open an uplink, and whether a connection needs TLS.

mod access;
mod client;
pub mod codec;
mod fault;
mod reads;
mod session;
pub mod trust;
pub mod wire;

pub use access::{AccessCopy, KeyChanges};
pub use client::{
    BucketReader, CONNECT_TIMEOUT, Client, PAUSE_AFTER_REFUSAL, PING_INTERVAL, RETRY_PAUSE,
    SILENCE_MAX, Watch,
};
pub use fault::{Cause, Fault};
pub use reads::ReadCounts;
pub use session::{Host, Session};

/// The name of the protocol in the header `Upgrade`. Its number rises with each change in the bytes
/// of a message, or in the settings that a hello has. A standby whose owner has another number gets
/// no uplink, and proxies all requests.
pub const PROTOCOL: &str = "headwater-uplink/7";

/// The most calls of an uplink without a reply. Further ones wait at the standby.
const CALLS_MAX: usize = 8192;

/// The most bytes of a stream in one reply.
const PIECE_BYTES_MAX: u64 = 256 << 10;
