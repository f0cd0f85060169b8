//! The head and the body of a request.

pub(crate) mod body;
pub(super) mod body_wake;
pub(crate) mod client;
mod digest;
pub(crate) mod head;
pub(crate) mod ids;
pub(super) mod nearby;
pub(super) mod stream_ref;
pub(crate) mod substitute;
pub(super) mod unread;
pub(crate) mod validation;
