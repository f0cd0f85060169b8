//! The response that stands in for a request which cannot be served a second time.
//!
//! A long-poll that began at `now` would miss messages if it began again. Its handler therefore
//! offers its current positions before it waits, and returns any failure as usual. Whoever would
//! repeat the request after that failure sends the substitute instead.

use std::sync::Arc;

use http::request::Parts;
use parking_lot::Mutex;

use crate::http::response::respond::Reply;

/// The extension of a request that has a use for a substitute.
#[derive(Clone, Default)]
pub(crate) struct Substitute(Arc<Mutex<Option<Reply>>>);

impl Substitute {
    /// Replaces an earlier offer. `reply` is called only if the request has this extension.
    pub(crate) fn offer(head: &Parts, reply: impl FnOnce() -> Reply) {
        if let Some(Self(offered)) = head.extensions.get() {
            *offered.lock() = Some(reply());
        }
    }

    pub(crate) fn take(head: &Parts) -> Option<Reply> {
        head.extensions.get::<Self>()?.0.lock().take()
    }
}
