//! Passes a request on to another node over HTTP/1.1, and its response back. A standby reaches its
//! owner in this way (`standby/via_proxy.rs`), and each node another cluster (`forward_moved.rs`).

pub(super) mod client_address;
pub(super) mod connection;
pub(super) mod events;
pub(super) mod headers;
pub(super) mod hold;
pub(super) mod identity;
pub(super) mod long_poll;
pub(super) mod pool;
pub(super) mod relay;
pub(super) mod response;
pub(super) mod upload;
