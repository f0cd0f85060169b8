//! The result of the check of a permission.

use super::Denied;

/// This is no `Result`, so that no caller can overlook [`Decision::Unread`] with `?` or `is_ok`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use]
pub(crate) enum Decision {
    Granted,
    Denied(Denied),
    /// A scope stream may grant the permission, but it was not read for this request yet. Without
    /// it, the request would be denied for this reason.
    Unread(Denied),
}

impl Decision {
    /// Decides as if the unread scope streams granted nothing.
    pub(crate) fn without_unread(self) -> Result<(), Denied> {
        match self {
            Self::Granted => Ok(()),
            Self::Denied(denied) | Self::Unread(denied) => Err(denied),
        }
    }

    /// `may_be_shared` says whether an unread scope stream could reverse a denial.
    pub(super) fn of(checked: Result<(), Denied>, may_be_shared: impl FnOnce() -> bool) -> Self {
        match checked {
            Ok(()) => Self::Granted,
            Err(denied) if may_be_shared() => Self::Unread(denied),
            Err(denied) => Self::Denied(denied),
        }
    }
}
