//! The permission to close an existing stream. A close cannot be undone, so it needs `create` as
//! well as `append`.
//!
//! The request alone decides, and not the state of its stream. So no other request can change the
//! result, and a repeated close needs the same permissions as the first one.

use headwater_core::access::{Action, Subject};
use headwater_core::ids::StreamName;
use http::StatusCode;

use super::Permissions;
use crate::http::Failure;

impl Permissions<'_> {
    /// Checks a request that may append to the stream `name`, and closes it.
    pub(crate) async fn require_close(self, name: &StreamName) -> Result<(), Failure> {
        self.read_for(self.unread_bucket(Action::Create, [name])).await?;
        self.check_close(name)
    }

    pub(super) fn check_close(self, name: &StreamName) -> Result<(), Failure> {
        self.check_beyond_append(name, "Closing a stream")
    }

    /// Checks the action `create` for `what` an append does besides, and names it in a refusal.
    pub(super) fn check_beyond_append(self, name: &StreamName, what: &str) -> Result<(), Failure> {
        self.check(Action::Create, Subject::Stream(name)).map_err(|it| with_reason(it, what))
    }
}

/// Tells a client that may append why this append is forbidden.
fn with_reason(mut failure: Failure, what: &str) -> Failure {
    if let Failure::Problem(problem, _) = &mut failure
        && problem.status == StatusCode::FORBIDDEN
    {
        problem.detail =
            format!("{} {what} needs the action create as well as append.", problem.detail);
    }
    failure
}
