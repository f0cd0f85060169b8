//! The names of files and directories in a data directory and in a backup.

/// The file that the process which uses a directory has locked.
pub const LOCK: &str = "LOCK";
/// The manifest.
pub const MANIFEST: &str = "MANIFEST";
/// The next manifest, while it is written.
pub const NEXT_MANIFEST: &str = "MANIFEST.tmp";
/// The directory of the log files.
pub const LOG: &str = "log";
/// The directory of the segments.
pub const SEGMENT: &str = "segment";
/// The directory of the checkpoint files.
pub const CHECKPOINT: &str = "checkpoint";
/// The directory of the blobs.
pub const BLOB: &str = "blob";
/// The directory for bytes that recovery has cut from the end of the log.
pub const CUT: &str = "cut";
/// The directories in a data directory.
pub const DIRS: [&str; 5] = [LOG, SEGMENT, CHECKPOINT, BLOB, CUT];
/// A file that exists while a restore fills the directory.
pub const RESTORING: &str = "RESTORING";
/// A file that exists from a restore until the directory goes live.
pub const RESTORED: &str = "RESTORED";
/// The list of a backup's files. A directory with this file is a backup.
pub const BACKUP: &str = "BACKUP";
/// The next list, while it is written. A directory with only this file is an unfinished backup.
pub const NEXT_BACKUP: &str = "BACKUP.tmp";
/// The directory of a backup for log files that were still being written.
pub const BACKUP_TAIL: &str = "tail";
/// The manifest versions in an object store that the directory has written or was restored from.
pub const STORE_POSITION: &str = "STORE_POSITION";
/// The same while it is written.
pub const NEXT_STORE_POSITION: &str = "STORE_POSITION.tmp";
/// A file by which an operator confirms that a cache has the newest state of its emptied store.
pub const UPLOAD_AGAIN: &str = "UPLOAD_AGAIN";
/// The directory that has all files if the data is durable in an object store.
pub const STORE_CACHE: &str = "store-cache";
/// The files that a data directory or a backup can have at its top level.
pub const FILES: [&str; 9] = [
    LOCK,
    MANIFEST,
    NEXT_MANIFEST,
    RESTORING,
    RESTORED,
    BACKUP,
    NEXT_BACKUP,
    STORE_POSITION,
    NEXT_STORE_POSITION,
];
