//! The server: sockets, async tasks and threads in front of `headwater-engine`.

mod audit_log;
pub mod auth;
mod blocking;
mod certificates;
mod cluster;
mod compared_settings;
pub mod config;
pub mod cors;
mod descriptors;
mod embed;
mod engine_threads;
pub mod forwarded;
pub mod hosts;
mod http;
mod http_client;
pub mod limits;
mod memory;
mod metrics;
mod net;
mod node_url;
mod notifier;
mod run;
mod socket_options;
mod split_settings;
pub mod text_file;
mod wake;
mod webhook_proxy;

pub use certificates::{BadCertificate, acme, beside, check_certificate, self_signed};
pub use embed::Server;
pub use headwater_core::audit_log::escape_controls;
pub use headwater_core::json::split as json_messages;
pub use headwater_core::units;
pub use headwater_core::wire::path::decode as decode_path;
pub use headwater_format::disk::is_portable_forced;
pub use memory::MemoryPlan;
pub use run::{RunError, SteppedServer, check_settings, is_restarted, run, upgraded_from};
