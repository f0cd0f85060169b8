//! How far the task of an answer has come.

use super::event::EndReason;
use crate::error::Result;

#[derive(Debug, Clone)]
pub(super) enum Progress {
    Starting,
    Started,
    Ended(Result<EndReason>),
}

impl Progress {
    pub(super) fn has_ended(&self) -> bool {
        matches!(self, Self::Ended(_))
    }
}
