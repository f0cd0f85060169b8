//! The client against the server's binary.

mod answer;
mod blocking;
mod bucket;
mod failures;
mod incarnation;
mod intermediaries;
mod methods;
mod options;
mod projection;
mod raw;
mod readme;
mod readme_more;
mod retention;
mod runtimes;
mod server;
mod sharing;
mod state;
mod state_snapshots;
mod stored_key;
mod stream;
mod subscription;
mod support;
mod webhook;
