//! The columns of the table of compared settings.

use super::values::Values;
use super::weaker::Sides;
use crate::config::Config;

/// One setting, and who compares it.
#[derive(Clone, Copy)]
pub(super) struct Row {
    /// The name of its flag.
    pub(super) name: &'static str,
    /// `None` if the setting does not apply to the node, which another row then shows.
    pub(super) values: fn(&Config) -> Option<Values>,
    pub(super) is_for_uplink: bool,
    pub(super) is_weaker: Option<fn(Sides<'_>) -> bool>,
}

/// The clients of a moved bucket, or its operator, would notice a difference. A split reports it in
/// a note, and goes on.
pub(super) const fn row(name: &'static str, values: fn(&Config) -> Option<Values>) -> Row {
    Row { name, values, is_for_uplink: false, is_weaker: None }
}

impl Row {
    /// The setting decides responses, so an owner refuses the uplink of a standby that differs.
    pub(super) const fn uplink(self) -> Self {
        Self { is_for_uplink: true, ..self }
    }

    /// A split asks for the operator's consent if `is_weaker` finds that its target admits more.
    pub(super) const fn weaker(self, is_weaker: fn(Sides<'_>) -> bool) -> Self {
        Self { is_weaker: Some(is_weaker), ..self }
    }
}
