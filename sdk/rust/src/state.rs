//! State that is folded from a snapshot and the later events of a stream.

mod cache;
mod command;
mod definition;
mod follow;
mod handle;
mod handle_set;
mod loader;
mod participant;
mod proposal;
mod protection;
mod publisher;
mod stored_key;
mod turn;
mod update_all;

pub use self::cache::AsyncStateCache;
pub(crate) use self::cache::Cache;
pub use self::definition::{State, VersionedState};
pub use self::handle::{AsyncStateHandle, Loaded, Updated};
pub use self::handle_set::HandleSet;
pub(crate) use self::handle_set::{Erased, Member};
pub use self::update_all::update_all;
