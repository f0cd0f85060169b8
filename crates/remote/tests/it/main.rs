//! Tests of a store with an owner or a replicator. The simulator adds concurrent nodes.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod cache;
mod commits;
mod golden;
mod replica;
mod support;
mod takeover;
