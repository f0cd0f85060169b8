//! The settings that nodes compare.

mod published;
pub(crate) mod released;
pub(crate) mod split;
mod table;
pub(crate) mod uplink;
mod weaker;
