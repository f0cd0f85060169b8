//! The server: sockets, async tasks and threads in front of `headwater-engine`.
//!
//! The folders are in the order in which a request passes them. Each imports only those below it.
//!
//! | folder | its job |
//! | --- | --- |
//! | `run` | starts and stops a server |
//! | `net` | turns connections into requests |
//! | `dispatch` | decides which node serves a request, and takes it there |
//! | `pipeline` | leads a request through its stages: route, audit record, admission, handler |
//! | `api` | declares the routes, and has their handlers |
//! | `node` | offers a handler what it can ask of its node: the engine, permissions, caches |
//! | `http` | reads, checks and writes one HTTP message, whatever its route is |
//! | `config` | has the settings, and what follows from them |
//! | `auth` | finds out who has sent a request, and what their credential allows |
//! | `common` | has the parts that know no `Config` and no credential, such as limits and metrics |
//!
//! To follow a request, start at `App::serve` in `pipeline.rs`.

mod api;
pub mod auth;
mod common;
pub mod config;
mod dispatch;
mod http;
mod net;
mod node;
mod pipeline;
mod run;

pub use api::handlers::store::describe_nodes;
pub use common::certificates::{BadCertificate, acme, beside, check_certificate, self_signed};
pub use common::{limits, text_file};
pub use config::memory::MemoryPlan;
pub use headwater_core::access::hide_tokens;
pub use headwater_core::audit_log::escape_controls;
pub use headwater_core::units;
pub use headwater_core::wire::path::decode as decode_path;
pub use headwater_format::disk::is_portable_forced;
pub use run::{
    RunError, Server, SteppedServer, check_data_directory, check_settings, is_restarted,
    own_process, run, upgraded_from,
};

/// The origins whose pages may use a bucket (`--cors`).
pub mod cors {
    pub use crate::config::cors::*;
}

/// The proxies whose forwarding headers count (`--trusted-proxies`).
pub mod forwarded {
    pub use crate::config::trusted_proxies::*;
}

/// The host names that the server responds to (`--allowed-hosts`).
pub mod hosts {
    pub use crate::config::hosts::*;
}
