//! The operations on streams and buckets. Each file has the command of one operation, its refusals
//! and its effect on the state.

pub mod append;
pub mod attributes;
pub mod bucket;
pub mod condition;
pub mod create;
pub mod delete;
pub mod expiry;
pub mod fork;
pub mod idle_producers;
pub(crate) mod limits;
pub mod producer;
pub mod read;
pub mod redact;
pub mod retention;
pub mod rule;
pub mod snapshot;
pub mod usage;
