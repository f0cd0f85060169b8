//! The format of all files in a data directory, and access to the disk.
//!
//! Each module describes one type of file, or a part of one. `docs/format.md` describes the same
//! bytes in words. The storage crate writes and reads the files, and the tools check and copy them.
//! This crate does not decide when a file is written or removed.

pub mod blob;
pub mod checkpoint;
pub mod codec;
pub mod disk;
pub mod entry;
pub mod error;
pub mod footer;
pub mod frame;
pub mod group;
pub mod hash;
pub mod log_file;
pub mod manifest;
pub mod names;
pub mod restored;
pub mod segment;
pub mod times;
