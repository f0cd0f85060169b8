//! The log and the files of a data directory in an object store, with one owner at a time.
//!
//! ```text
//! commit ───────► log/{log}/{slot}        at once (Owner), or in batches (Replicator)
//! complete file ► file/, segment/, …  ─► manifest/{version} ─► deletion of what it has dropped
//! ```
//! The newest manifest version names files and a *tail*: the slots with the frames after these
//! files. Together they are a data directory, which the storage crate opens like any other.
//!
//! A [`Standby`] becomes the [`Owner`] by creating two objects with put-if-absent. A *seal* in the
//! old log stops the commits of the old owner. A *claim*, the next manifest version, stops its
//! other writes and ends its [`Lease`]. Three rules must never be relaxed: no log name is used
//! twice, no seal is deleted, and no manifest version is deleted.
//!
//! All calls block. The caller provides the clock and the background threads, so the server and
//! the simulator run the same code. Start with `takeover.rs`, `standby.rs`,
//! `owner.rs` and `uploader.rs`.

mod audit;
mod auditor;
mod cache;
mod cached_only;
mod claim;
mod client;
mod clock;
mod copies;
mod disk;
pub mod failover;
mod file_set;
mod full_body;
mod garbage;
mod health;
mod inventory;
pub mod layout;
mod lease;
mod list_plan;
mod local;
mod log;
mod members;
mod owner;
mod parallel;
mod position;
mod preload;
mod purge;
mod reader;
mod repair;
mod replicator;
mod restore;
mod settings;
pub mod split;
mod standby;
mod start_repair;
mod sweep;
mod tail;
pub mod takeover;
mod upload;
mod uploader;
mod versions;
mod view;

pub use cached_only::{CacheMiss, cached_only};
pub use client::{Client, Operation};
pub use clock::Clock;
pub use health::Health;
pub use lease::Lease;
pub use members::NodeStatus;
pub use owner::{Owner, Recovery};
pub use position::Position;
pub use purge::StorePurge;
pub use replicator::Replicator;
pub use settings::{Node, Settings};
pub use standby::Standby;
pub use view::{Status, StoreView, VersionFiles};
