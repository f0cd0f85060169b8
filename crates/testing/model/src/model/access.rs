//! The credentials of mixed cases. A request has the root key, unless it is that of an editor.

use super::{Model, asks_to_close};
use crate::ask::{Ask, Expect};

/// What the server of a case requires.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Access {
    /// No credential.
    #[default]
    Open,
    /// `--auth`, with `--anonymous '*:append'` for the editors.
    Keys,
}

impl Model {
    /// Checks the permissions of an append, which `creates` its stream if that is missing.
    pub(super) fn check_permissions(&mut self, append: &Ask, creates: bool) -> Result<(), Expect> {
        let closes = asks_to_close(append);
        let is_refused = append.is_of_editor && (creates || closes);
        self.coverage.count("editor may not close", is_refused && !creates);
        if is_refused { Err(Expect::problem(401, "UNAUTHORIZED")) } else { Ok(()) }
    }
}
