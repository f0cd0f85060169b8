//! The binary from outside: what it prints, where, and how it exits.

mod access;
mod bench;
mod care;
mod care_parts;
mod changes;
mod config;
mod copies;
mod export;
mod fake;
mod follow;
mod golden;
mod help;
mod import;
mod incarnation;
mod modules;
#[cfg(feature = "otel")]
mod otel;
mod retention;
mod saved;
mod serving;
mod streams;
mod subscriptions;
mod support;
mod terminal;
mod tidy;
mod torture;
mod usage;
mod watching;
mod wire;
