//! Tests of a store with an owner or a replicator. The simulator adds concurrent nodes.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod audit;
mod cache;
mod cold_reads;
mod commits;
mod compression;
mod failover_costs;
mod golden;
mod known_ends;
mod point_in_time;
mod position;
mod purge;
mod replica;
mod segment_lists;
mod slow_listings;
mod start_repair;
mod support;
mod takeover;
