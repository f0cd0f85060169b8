//! What a failure of placement means for a request that a node would pass on after it.

use crate::http::request::substitute::Substitute;
use crate::http::{HandlerResult, Head};

/// Replaces a failure that a split may have caused by the [`Substitute`] of the request, if its
/// handler has offered one. Keys move with their bucket, so that includes a refused credential.
pub(super) fn or_substitute(head: &Head, answer: HandlerResult) -> HandlerResult {
    match (answer, Substitute::take(head)) {
        (Err(failure), Some(reply)) if failure.is_of_placement() || failure.is_of_credential() => {
            Ok(reply)
        }
        (answer, _) => answer,
    }
}
