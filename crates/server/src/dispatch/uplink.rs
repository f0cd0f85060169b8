//! The owner's end of [`headwater_uplink`]. `standby/link.rs` opens the connection, and
//! `node/engine_handle/uplink.rs` makes the calls.

mod accept;
mod clear_text;
mod host;
pub(crate) mod identity;

pub(super) use accept::serve;
pub(super) use clear_text::ClearTextLink;
