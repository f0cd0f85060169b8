//! The interface to a second copy of the log and the files, in an object store.

use headwater_core::ids::Lsn;
use headwater_format::error::Result;
use headwater_format::footer::Summary;
use headwater_format::log_file::FileNo;
use headwater_format::manifest::{IndexedFile, Manifest};

/// Receives everything that a store writes. It gets removals through the store's disk.
pub trait Mirror: Send + Sync {
    /// Whether data is durable only when the mirror has it. The disk is then a cache, and commits
    /// and reads of files may wait for the network.
    fn is_primary(&self) -> bool;

    /// A frame with groups was written. It counts as durable when this returns.
    ///
    /// # Errors
    /// Any error stops the log.
    fn frame(&self, summary: &Summary, frame: &[u8]) -> Result<()>;

    /// A blob is complete. Entries may refer to it when this returns.
    fn blob(&self, path: &str, len: u64) -> Result<()>;

    /// A segment is complete. No manifest names it yet.
    fn segment(&self, path: &str, len: u64);

    /// The store was opened, its manifest was replaced, or a log file has got its footer.
    /// `newer_logs` are the files with a footer from the manifest's floor on.
    fn files(&self, manifest: &Manifest, newer_logs: &[(FileNo, IndexedFile)], durable: Lsn);

    /// The log file that should end before it is full, if there is one.
    fn file_to_end(&self) -> Option<FileNo>;

    /// Whether compaction should pause, because its output waits on the disk for the mirror.
    fn has_backlog(&self) -> bool;
}
