//! The rules of the protocol for durable streams, as a deterministic state machine without I/O.
//!
//! A [`command::Command`] is decided against the [`state::State`] of its shards. The result is a
//! refusal, or the log entries that change the state. `docs/spec/protocol.md` defines the protocol.

pub mod access;
mod apply;
pub mod audit_log;
pub mod batch;
pub mod change;
pub mod codec;
pub mod command;
pub mod content;
pub mod decision;
pub mod entry;
pub mod glob;
pub mod ids;
pub mod invalid;
pub mod json;
mod keys;
pub mod lifetime;
pub mod limits;
mod messages;
pub mod multi_append;
pub mod needed;
pub mod position;
pub mod refusal;
pub mod retention_rule;
mod serialization;
pub mod split;
pub mod state;
pub mod stream;
pub mod subscription;
pub mod units;
pub mod values;
pub mod varint;
pub mod webhook_policy;
pub mod webhook_url;
pub mod wire;
