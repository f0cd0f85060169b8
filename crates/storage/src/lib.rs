//! Durable storage: a log with group commit, compacted segments, checkpoints and snapshot bodies.
//! When a commit returns, its data survive a crash.
//!
//! A [`Store`] is one data directory on a [`Disk`]. All streams share one log. Compaction rewrites
//! log files into segments, in which the bytes of each stream are contiguous. Checkpoints save the
//! engine's state, and blobs are snapshot bodies. Storage handles bytes and positions. It does not
//! use the protocol, and only the engine interprets entries. The file formats are in
//! `headwater_format`.
//!
//! Good places to start are [`store`](Store), then `log/writer.rs` (the write path), `read.rs` (the
//! read path) and `recovery.rs` (the start after a crash).

mod background_file;
mod blob;
mod buffer_pool;
mod checkpoint;
mod compaction;
mod epochs;
mod health;
mod location;
mod log;
mod lru;
mod mirror;
mod open_blobs;
mod read;
mod recovery;
mod replay_backlog;
mod space;
mod store;
mod tail_cache;

pub use headwater_format::blob::BlobReader;
pub use headwater_format::disk::{Disk, DiskFile, MemDisk, OsDisk};
pub use headwater_format::entry::{Data, DataHead, EncodedEntry, Entry, Lens};
pub use headwater_format::error::{Error, FileLocation, Kind, Loss, Result};
pub use headwater_format::group::{GROUP_BYTES_MAX, group_bytes, room_for};
pub use headwater_format::manifest::{Deletions, StoredPurge, is_data_directory, upgraded_from};

pub use blob::{BlobWriter, Blobs};
pub use checkpoint::CheckpointWriter;
pub use compaction::NeededData;
pub use epochs::EpochGuard;
pub use log::capacity::Reservation;
pub use log::timeout::{allocation_timeout, is_allocation_timeout};
pub use log::writer::CommitTurn;
pub use mirror::{Downloads, Mirror};
pub use open_blobs::MemoryCopy;
pub use read::{Chunk, Ends, Extent, FileRange, Reader};
pub use recovery::{InvalidItem, PreparedLog, RecoveredItem, Recovery, Visitor};
pub use space::{RESERVE_BYTES_MAX, Space, Use};
pub use store::{
    Committed, Failure, LogFileEnd, LogSelection, Options, RewriteProgress, Start, Store, Task,
};
pub use tail_cache::CachedLogs;
