//! Checks whether the disk of a standby has room for the files of an owner.

use std::sync::Arc;
use std::time::Instant;

use headwater_format::names::{LOCK, NEXT_STORE_POSITION};
use headwater_replication::Standby;
use headwater_replication::failover::{FullDisk, Occasion, Room};
use headwater_storage::{Disk, DiskFile, Error, Kind, Space, Use};

/// Besides the reserve, a standby needs this much, or one part in this many of the disk if that is
/// less. An owner refuses writes only with less, so it is not replaced by a node that is as full.
const NEEDED_BYTES: u64 = 64 << 20;
const NEEDED_DIVISOR: u64 = 4;

/// The footers of the copied log files take the tail's length divided by this number.
const FOOTER_DIVISOR: u64 = 4;

/// With this much free space, a claim of a vacant store does not wait for the length of the tail.
const AMPLE_BYTES: u64 = 16 << 30;

/// A tail of up to this length is left to the attempt, since `root` may write to a full disk.
const SHORT_TAIL_BYTES: u64 = 1 << 20;

/// The disk of a standby, and the result of its last check.
pub(super) struct StandbyDisk {
    disk: Arc<dyn Disk>,
    /// On a full disk, the start may not have created it.
    lock_file: Option<Arc<dyn DiskFile>>,
    space: Space,
    room: Room,
    checked_at: Option<Instant>,
    /// The bytes that a failover has to copy, and when they were listed. `None` without an
    /// [`Occasion`].
    tail: Option<(u64, Instant)>,
}

impl StandbyDisk {
    pub(super) fn new(disk: Arc<dyn Disk>, reserve: Option<u64>) -> Self {
        // Without any reserve, a check of the space would always succeed.
        let space = Space::new(Arc::clone(&disk), reserve.map(|bytes| bytes.max(1)));
        let lock_file = disk.open(LOCK).ok();
        Self { disk, lock_file, space, room: Room::Enough, checked_at: None, tail: None }
    }

    /// Fails if somebody has deleted or replaced the directory or its files. A failover could fail
    /// then.
    pub(super) fn check_files(&self) -> Result<(), Error> {
        self.lock_file.as_ref().map_or(Ok(()), |file| file.check_path(LOCK))
    }

    /// The result of the last check.
    pub(super) fn room(&self) -> Room {
        self.room
    }

    /// Checks the disk if that is due. A claim depends on the room of this moment, and on the log
    /// that it has to copy. An owner that serves is not replaced while that is unknown.
    pub(super) fn poll(&mut self, standby: &Standby, occasion: Option<Occasion>) -> Room {
        let is_recent = |at: Instant| at.elapsed() < FullDisk::CHECK_INTERVAL;
        let is_ample = || self.disk.available().is_ok_and(|free| free >= AMPLE_BYTES);
        match occasion {
            None if self.checked_at.is_some_and(is_recent) => return self.room,
            None => self.tail = None,
            Some(_) if self.tail.is_some_and(|(_, at)| is_recent(at)) => {}
            Some(Occasion::Vacancy) if is_ample() => self.tail = None,
            Some(occasion) => match standby.tail_bytes() {
                Ok(bytes) => self.tail = Some((bytes, Instant::now())),
                Err(_) if occasion == Occasion::FullOwner => return Room::Little,
                Err(_) => {}
            },
        }
        self.check(standby)
    }

    /// Checks the disk now, frees the cache of an earlier run if necessary, and logs a change.
    fn check(&mut self, standby: &Standby) -> Room {
        let tail_bytes = self.tail.map_or(0, |(bytes, _)| bytes);
        let (mut room, mut error) = self.measure(tail_bytes);
        if room != Room::Enough {
            standby.free_cache(|| self.measure(tail_bytes).0 == Room::Enough);
            (room, error) = self.measure(tail_bytes);
        }
        if room == Room::Nothing {
            standby.free_copies();
            (room, error) = self.measure(tail_bytes);
        }
        self.checked_at = Some(Instant::now());
        match error {
            _ if room == self.room => {}
            Some(error) => {
                let cause = error.source.as_ref().map(tracing::field::display);
                tracing::warn!(%error, cause, "the disk of this standby is too full for an owner");
            }
            None => tracing::info!("the disk of this standby has room again"),
        }
        self.room = room;
        room
    }

    /// The room, and why it is not enough.
    fn measure(&self, tail_bytes: u64) -> (Room, Option<Error>) {
        let space = self.needed_bytes(tail_bytes).and_then(|it| self.space.check(it, Use::Normal));
        let exceeds_disk =
            tail_bytes > SHORT_TAIL_BYTES && self.disk.available().is_ok_and(|it| it < tail_bytes);
        match (self.try_write(), space) {
            (Err(error), _) if error.kind == Kind::Full => (Room::Nothing, Some(error)),
            (_, Err(error)) if exceeds_disk => (Room::Nothing, Some(error)),
            (Err(error), _) if !error.lacks_descriptors() => (Room::Little, Some(error)),
            (_, Err(error)) => (Room::Little, Some(error)),
            (_, Ok(())) => (Room::Enough, None),
        }
    }

    /// What must be free besides the reserve.
    fn needed_bytes(&self, tail_bytes: u64) -> Result<u64, Error> {
        let for_writes = NEEDED_BYTES.min(self.space.capacity()? / NEEDED_DIVISOR);
        Ok(for_writes + tail_bytes + tail_bytes / FOOTER_DIVISOR)
    }

    /// Writes and removes the file with which a claim begins.
    fn try_write(&self) -> Result<(), Error> {
        // A crash may have left the file.
        drop(self.disk.remove(NEXT_STORE_POSITION));
        let file = self.disk.create(NEXT_STORE_POSITION);
        let written = file.and_then(|file| file.write_at(b"\n", 0));
        drop(self.disk.remove(NEXT_STORE_POSITION));
        written.map_err(|error| Error::io(NEXT_STORE_POSITION, "writing", error))
    }
}

#[cfg(test)]
mod tests {
    use headwater_storage::MemDisk;

    use super::*;

    #[test]
    fn a_standby_needs_room_for_the_tail_too() {
        let disk = StandbyDisk::new(Arc::new(MemDisk::with_capacity(32 << 20)), Some(0));
        let rooms = [19, 20, 32, 33].map(|mib: u64| disk.measure(mib << 20).0);
        assert_eq!(rooms, [Room::Enough, Room::Little, Room::Little, Room::Nothing]);
    }

    #[test]
    fn a_standby_needs_a_quarter_of_a_small_disk_besides_the_reserve() {
        let room = |capacity, reserve| {
            let disk = Arc::new(MemDisk::with_capacity(capacity));
            let (room, _) = StandbyDisk::new(Arc::clone(&disk) as _, Some(reserve)).measure(0);
            assert_eq!(disk.list("").unwrap(), [""; 0]);
            room
        };
        assert_eq!(room(1_000, 750), Room::Enough);
        assert_eq!(room(1_000, 751), Room::Little);
        assert_eq!(room(0, 0), Room::Nothing);
    }
}
