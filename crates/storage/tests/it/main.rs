//! The store as the engine sees it, on a disk in memory unless the disk itself is the subject.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on fails")]
#![expect(clippy::cast_possible_truncation, reason = "test data is small")]

mod backup;
mod backup_of_busy_directory;
mod blobs;
mod compact;
mod crash;
mod damage;
mod disk;
mod disk_errors;
mod full;
mod golden;
mod history;
mod lineage;
mod lookup_race;
mod maintenance;
mod masks;
mod misplaced_files;
mod purge;
mod recovery;
mod replaced_files;
mod sendfile;
mod short_appends;
mod support;
mod threads;
mod verify;
mod writing;
