//! Outgoing connections for hyper's client: TCP, the proxies of the environment, and TLS.
//!
//! The server, its client for object stores and the Rust package share this crate. It is internal:
//! each version may change it.

mod connector;
mod early_response;
mod platform;
mod proxies;
mod tcp;

pub use connector::{Connector, root_cause};
pub use early_response::KeepsResponse;
pub use platform::force_portable;
pub use proxies::{InvalidProxy, Proxies, parse_proxy};
