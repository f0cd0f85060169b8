//! State that is folded from a snapshot and the later events of a stream.

mod command;
mod follow;
mod handle;
mod loader;
mod publisher;
mod snapshot;
mod stored_key;
mod version;

pub use self::handle::{AsyncStateHandle, Loaded, Updated};
pub(crate) use self::loader::Folded;
pub(crate) use self::snapshot::SnapshotInfo;
pub use self::version::VersionedState;
