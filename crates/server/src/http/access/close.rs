//! The permission to close an existing stream. A close cannot be undone, so from the level 0.11 of
//! `--defaults` on, it needs `create` as well as `append`.
//!
//! The request alone decides, and not the state of its stream. So no other request can change the
//! result, and a repeated close needs the same permissions as the first one.

use headwater_core::access::{Action, Subject};
use headwater_core::ids::StreamName;
use http::StatusCode;
use http::request::Parts;

use super::Access;
use super::admission::principal;
use crate::auth::Principal;
use crate::http::Failure;

impl Access {
    /// Checks a request that closes the stream `name`, and may append to it.
    pub(crate) fn check_close(&self, head: &Parts, name: &StreamName) -> Result<(), Failure> {
        let stream = Subject::Stream(name);
        if self.config.close_needs_create {
            return self.check(head, Action::Create, stream).map_err(with_reason);
        }
        if let Some(sender) = principal(head)
            && !sender.may(Action::Create, stream)
            && self.is_close_warning_due(sender)
        {
            tracing::warn!(
                stream = name.key(),
                credential = sender.kind_name(),
                key_id = sender.key_id().map(tracing::field::display),
                subject = sender.subject(),
                "a credential without the action create closes a stream; defaults = \"0.11\" \
                 would refuse that"
            );
        }
        Ok(())
    }

    fn is_close_warning_due(&self, sender: &Principal) -> bool {
        let credential = (sender.key_id(), sender.user());
        self.close_warnings.lock().is_due(credential, self.source.now().node)
    }
}

/// Tells a client that may append why this append is forbidden.
fn with_reason(mut failure: Failure) -> Failure {
    if let Failure::Problem(problem, _) = &mut failure
        && problem.status == StatusCode::FORBIDDEN
    {
        problem.detail.push_str(" Closing a stream needs the action create as well as append.");
    }
    failure
}
