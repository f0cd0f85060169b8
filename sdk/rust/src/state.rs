//! State that is folded from a snapshot and the later events of a stream.

mod command;
mod creation;
mod follow;
mod handle;
mod loader;
mod proposal;
mod publisher;
mod stored_key;
mod turn;
mod update;
mod version;

pub use self::handle::{AsyncStateHandle, Loaded, Updated};
pub use self::loader::State;
pub use self::version::VersionedState;
