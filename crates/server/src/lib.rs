//! The server crate: sockets, async tasks, threads and clocks. It moves data between
//! `headwater-core`, which has the protocol rules, and `headwater-storage`, which stores the bytes.

mod abort;
pub mod auth;
mod blocking;
mod certificates;
pub mod clock;
mod cluster;
pub mod config;
pub mod cors;
mod descriptors;
mod digest;
mod embed;
pub mod engine;
mod engine_threads;
pub mod forwarded;
pub mod hosts;
mod http;
pub mod limits;
pub mod log;
mod memory;
mod metrics;
mod net;
mod node_url;
mod notifier;
pub mod offline;
mod platform;
mod random;
mod run;
pub mod text_file;
mod wake;

pub use certificates::{BadCertificate, acme, beside, check_certificate, self_signed};
pub use embed::Server;
pub use headwater_core::json::split as json_messages;
pub use headwater_core::units;
pub use headwater_core::wire::path::decode as decode_path;
pub use headwater_format::disk::is_portable_forced;
pub use run::{RunError, SteppedServer, is_restarted, run, upgraded_from};
