//! Two nodes with different settings would treat the same request differently. So a standby and its
//! owner compare settings when an uplink opens, and both clusters compare them before a split.
//!
//! [`table`] has one row for each compared setting. [`uplink`] and [`published`] turn the rows into
//! what a node sends, and [`split`] reports the differences that a split finds.

mod published;
mod row;
pub(crate) mod split;
mod table;
pub(crate) mod uplink;
mod values;
mod weaker;
