//! Outgoing HTTP: hyper's client over TCP, the proxies of the environment, and TLS.
//!
//! The server, its client for object stores and the Rust package share this crate. It is internal:
//! each version may change it.

mod addresses;
mod cause;
mod client;
mod connector;
mod early_response;
mod platform;
mod proxies;
mod tcp;

pub use addresses::Peer;
pub use cause::{Cause, CertificateFault, causes, root_cause};
pub use client::{Client, ConnectionLimits};
pub use connector::Connector;
pub use early_response::KeepsResponse;
pub use platform::force_portable;
pub use proxies::{InvalidProxy, Proxies, parse_proxy};
