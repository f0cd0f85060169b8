//! The texts of released versions.

pub(super) mod text;
mod types;
