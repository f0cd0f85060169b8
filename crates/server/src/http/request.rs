//! The head and the body of a request.

pub(super) mod body;
pub(super) mod body_wake;
pub(super) mod client;
mod digest;
pub(super) mod head;
pub(super) mod ids;
pub(super) mod nearby;
pub(super) mod stream_ref;
pub(super) mod unread;
pub(super) mod validation;
