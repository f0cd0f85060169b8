//! A standby that takes over has to recover the state of all streams before it can serve. With
//! millions of streams, that would make a failover slow.
//!
//! A *prepared* standby does most of this work in advance. It builds what recovery would build from
//! the checkpoint and the complete log files of a manifest version, and then applies the new log
//! files of each later version. A failover only has to apply the commits after the last of these
//! files, and visits no stream that they do not change.
//!
//! The prepared state is only a cache of one manifest version, and is valid as long as the store
//! has that version. The standby drops it if the store was rolled back, or if it lacks the memory.

mod compare;
mod derived;
mod follower;
mod preparation;

use std::sync::Arc;

use headwater_core::ids::{Lsn, NodeTime, ShardNo};
use headwater_format::checkpoint::HEAD_BYTES;
use headwater_format::manifest::Manifest;
use headwater_replication::layout::Version;
use headwater_replication::split::ready_version;
use headwater_replication::{Client, VersionFiles};
use headwater_storage::{DataHead, Error, InvalidItem, PreparedLog, Store, Visitor};

pub(super) use self::derived::Derived;
use self::follower::Follower;
pub use self::preparation::{Preparation, PreparationHost};
use crate::log::PostCommit;
use crate::recovery::replay;
use crate::shard::Shard;

/// A stream takes at least this much more memory than its part of an image.
const STREAM_BYTES_MIN: u64 = 200;

/// The memory is checked whenever images or entries of this many bytes were read.
const ROOM_CHECK_BYTES: usize = 256 << 10;

/// Says whether this many more bytes of memory may be used.
type HasRoom<'a> = &'a dyn Fn(u64) -> bool;

/// The state after the last complete log file of a version.
pub struct Prepared {
    log: PreparedLog,
    follower: Follower,
    /// The newest version from which anything was read.
    begun: Version,
    /// The newest version whose files were all read, and its manifest.
    followed: Version,
    manifest: Manifest,
}

/// Why a standby has no state, or cannot keep it.
#[derive(Debug, thiserror::Error)]
enum Setback {
    #[error("this node lacks the memory")]
    NoRoom,
    #[error("the store was rolled back")]
    OtherHistory,
    #[error("the owner has replaced log files that this node has not read")]
    Outdated,
    #[error("this node has read more of the source than the split has copied")]
    PastTheSplit,
    #[error(transparent)]
    Store(#[from] Error),
}

/// What a recovery has built from a prepared state.
pub(super) struct Resumed {
    pub(super) shards: Vec<Shard>,
    pub(super) derived: Derived,
    /// The time of the first deletion after the images of the manifest.
    pub(super) oldest_deletion: Option<NodeTime>,
}

impl Prepared {
    /// Reads the checkpoint and the log files of `version`.
    fn load(
        client: &Arc<Client>,
        version: &Version,
        has_room: HasRoom<'_>,
    ) -> Result<Self, Setback> {
        let files = VersionFiles::open(client, version)?;
        let manifest = files.manifest().clone();
        let first = PreparedLog::first_file(&manifest);
        let download_bytes = files.plan_reads(first, true);
        if !has_room(download_bytes + memory_bytes_min(&manifest)) {
            return Err(Setback::NoRoom);
        }
        let (log, replayed) = replay::replay(|visitor| {
            within_room(visitor, has_room, |visitor| {
                PreparedLog::load(files.disk(), &manifest, &files.log_files(first), visitor)
            })
        });
        let mut log = log?;
        check_end(&log, &files)?;
        drop(files);
        if !has_room(Derived::estimated_bytes(&replayed.shards)) {
            return Err(Setback::NoRoom);
        }
        let follower = Follower::new(replayed, &manifest, &mut log);
        Ok(Self { log, follower, begun: version.clone(), followed: version.clone(), manifest })
    }

    /// Checks that the store has the history of this state, and applies the new log files of
    /// `newest`. The state stays usable after `Unavailable`, and after no other error.
    fn follow(
        &mut self,
        client: &Arc<Client>,
        newest: &Version,
        has_room: HasRoom<'_>,
    ) -> Result<(), Setback> {
        if newest.number < self.begun.number || !client.has_version(&self.begun)? {
            return Err(Setback::OtherHistory);
        }
        self.begun = newest.clone();
        if newest.body != self.followed.body {
            let files = VersionFiles::open(client, newest)?;
            // The missing log files may be in the versions between, whose objects are kept a while.
            while !self.log.is_continued_by(files.manifest()) {
                let next = client.version(self.followed.number + 1)?;
                let next = next.filter(|it| it.number < newest.number).ok_or(Setback::Outdated)?;
                self.apply(&VersionFiles::open(client, &next)?, has_room)?;
                self.followed = next;
            }
            self.apply(&files, has_room)?;
            check_end(&self.log, &files)?;
            self.manifest = files.manifest().clone();
            self.follower.note_checkpoint(&self.manifest);
        }
        self.followed = newest.clone();
        Ok(())
    }

    /// Makes the state of the `source` of a split that of its `target`. It follows the source to
    /// the version whose files the split has copied. After that version, the histories differ.
    fn move_to_target(
        &mut self,
        source: &Arc<Client>,
        target: &Arc<Client>,
        has_room: HasRoom<'_>,
    ) -> Result<(), Setback> {
        let ready = ready_version(target)?.ok_or(Setback::OtherHistory)?;
        let copied = VersionFiles::open(target, &ready)?;
        if !source.has_version(&self.begun)? {
            return Err(Setback::OtherHistory);
        }
        loop {
            if self.begun.epoch > ready.epoch || self.log.last_lsn() > copied.last_lsn() {
                return Err(Setback::PastTheSplit);
            }
            if self.is_state_of(&copied) {
                break;
            }
            let next = source.version(self.next_version())?.ok_or(Setback::PastTheSplit)?;
            self.follow(source, &next, has_room)?;
        }
        self.begun = ready.clone();
        self.followed = ready;
        Ok(())
    }

    /// Whether it has read all of `files`, and nothing later.
    fn is_state_of(&self, files: &VersionFiles) -> bool {
        self.followed == self.begun
            && self.log.last_lsn() == files.last_lsn()
            && self.manifest == *files.manifest()
    }

    /// The number of the version to read next. One that was read in part comes again.
    fn next_version(&self) -> u64 {
        if self.followed == self.begun { self.begun.number + 1 } else { self.begun.number }
    }

    fn apply(&mut self, files: &VersionFiles, has_room: HasRoom<'_>) -> Result<(), Setback> {
        if !self.log.is_continued_by(files.manifest()) {
            return Err(Setback::Outdated);
        }
        let first = self.log.next_file();
        if !has_room(files.plan_reads(first, false)) {
            return Err(Setback::NoRoom);
        }
        for no in files.log_files(first) {
            within_room(&mut self.follower, has_room, |visitor| {
                self.log.follow(files.disk(), files.manifest(), no, visitor)
            })?;
            self.follower.end_file().into_iter().for_each(|stream| self.log.forget(stream));
        }
        Ok(())
    }

    /// Applies the tail while `open` opens the storage.
    pub(super) fn resume(
        self,
        open: impl FnOnce(PreparedLog, &mut dyn Visitor) -> Result<Store<PostCommit>, Error>,
    ) -> Result<(Store<PostCommit>, Resumed), Error> {
        let Self { log, mut follower, manifest, .. } = self;
        let store = open(log, &mut follower)?;
        follower.end_file().into_iter().for_each(|stream| store.forget_recovered(stream));
        Ok((store, follower.finish(&manifest)))
    }
}

/// How much memory the streams of a checkpoint take at least.
fn memory_bytes_min(manifest: &Manifest) -> u64 {
    let streams = manifest.heads.map_or(0, |block| block.len / HEAD_BYTES as u64);
    manifest.blocks().map(|block| block.len).sum::<u64>() + streams * STREAM_BYTES_MIN
}

fn check_end(log: &PreparedLog, files: &VersionFiles) -> Result<(), Error> {
    let (Lsn(read), Lsn(stored)) = (log.last_lsn(), files.last_lsn());
    if read == stored {
        return Ok(());
    }
    Err(Error::corrupt("", 0, format!("the log files end at lsn {read}, not {stored}")))
}

/// Runs `read` with a visitor that passes everything on to `visitor`, until the memory is used up.
fn within_room<T>(
    visitor: &mut dyn Visitor,
    has_room: HasRoom<'_>,
    read: impl FnOnce(&mut dyn Visitor) -> Result<T, Error>,
) -> Result<T, Setback> {
    let mut limited = Limited { visitor, has_room, unchecked_bytes: 0, lacks_room: false };
    let result = read(&mut limited);
    if limited.lacks_room { Err(Setback::NoRoom) } else { Ok(result?) }
}

struct Limited<'a> {
    visitor: &'a mut dyn Visitor,
    has_room: HasRoom<'a>,
    unchecked_bytes: usize,
    lacks_room: bool,
}

impl Limited<'_> {
    fn count(&mut self, bytes: &[u8]) -> Result<(), String> {
        self.unchecked_bytes += bytes.len();
        if self.unchecked_bytes >= ROOM_CHECK_BYTES {
            self.lacks_room = !(self.has_room)(std::mem::take(&mut self.unchecked_bytes) as u64);
        }
        if self.lacks_room { Err(Setback::NoRoom.to_string()) } else { Ok(()) }
    }
}

impl Visitor for Limited<'_> {
    fn image(&mut self, shard: ShardNo, lsn: Lsn, image: &[u8]) -> Result<(), String> {
        self.count(image)?;
        self.visitor.image(shard, lsn, image)
    }

    fn frame(&mut self, time: NodeTime) {
        self.visitor.frame(time);
    }

    fn entry(
        &mut self,
        lsn: Lsn,
        shard: ShardNo,
        meta: &[u8],
        data: Option<&DataHead>,
    ) -> Result<(), String> {
        self.count(meta)?;
        self.visitor.entry(lsn, shard, meta, data)
    }

    fn end(&mut self) -> Result<(), InvalidItem> {
        self.visitor.end()
    }
}
