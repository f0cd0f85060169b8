//! The permissions of a request on subscriptions. A subscription outlasts its request, and so would
//! keep a share that is taken back. Therefore scope streams do not count here, and none is read.
//! All other handlers use [`crate::node::Permissions`].

use headwater_core::access::{Action, Subject};

use crate::api::App;
use crate::auth::{Denied, Principal};
use crate::http::access::admission::principal;
use crate::http::{Access, Failure, Head};

/// What the credential allows without scope streams. Without authentication, that is everything.
#[derive(Clone, Copy)]
pub(super) struct SubscriberPermissions<'a> {
    access: &'a Access,
    sender: Option<&'a Principal>,
}

impl<'a> SubscriberPermissions<'a> {
    pub(super) fn of(app: &'a App, head: &'a Head) -> Self {
        Self::of_sender(app, principal(head))
    }

    /// For a route whose handler has checked the credential itself.
    pub(super) fn of_sender(app: &'a App, sender: Option<&'a Principal>) -> Self {
        Self { access: &app.access, sender }
    }

    /// Refuses the request unless it has `action` on `subject`.
    pub(super) fn require(self, action: Action, subject: Subject<'_>) -> Result<(), Failure> {
        self.check(action, subject).map_err(|denied| self.access.deny(denied, subject))
    }

    /// Whether [`Self::require`] would succeed. This counts no denial.
    pub(super) fn has(self, action: Action, subject: Subject<'_>) -> bool {
        self.check(action, subject).is_ok()
    }

    fn check(self, action: Action, subject: Subject<'_>) -> Result<(), Denied> {
        self.sender.map_or(Ok(()), |it| it.decide(action, subject).without_unread())
    }
}
