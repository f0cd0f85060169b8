//! Connects [`headwater_uplink`] to the server. `request.rs` is what the handlers of a standby
//! call. `accept.rs` and `host.rs` are the owner's end. `standby/link.rs` opens the connection.

mod accept;
mod host;
mod members;
mod request;
mod settings;

pub(super) use members::Members;
pub(super) use request::{Retry, UplinkRequest};
pub(super) use settings::shared_settings;
