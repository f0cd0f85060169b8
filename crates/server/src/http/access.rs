//! Whether a request may go on: its host and origin, its credential, and the limits.

pub(super) mod admission;
pub(super) mod browser_hint;
pub(super) mod cors;
pub(super) mod limit;
pub(super) mod rate;
