//! Free disk space, and the reserve that is kept for essential operations.

use std::sync::Arc;

use headwater_format::disk::Disk;
use headwater_format::error::{Error, Result};
use parking_lot::Mutex;

/// The purpose of reserved space.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Use {
    /// Creates, appends, snapshots, attributes and new API keys. They are refused if only the disk
    /// reserve is free.
    Normal,
    /// Deletes, closes, retention, expiry, renewals of lifetimes and revocations of API keys. They
    /// may use the disk reserve, so that space can always be freed.
    Essential,
}

/// The maximum default reserve. The default is the smaller of this and a fraction of the disk.
pub const RESERVE_BYTES_MAX: u64 = 256 << 20;
/// The fraction of the disk: one part in this many.
const RESERVE_DIVISOR: u64 = 20;

/// A segment ends at the reserve divided by this number, so that it can be rewritten in it.
const SEGMENT_RESERVE_DIVISOR: u64 = 4;
/// A small reserve makes segments neither shorter than this, nor so short that a disk holds more
/// than this many.
pub(crate) const SEGMENT_BYTES_MIN: u64 = 1 << 20;
const SHORT_SEGMENTS_MAX: u64 = 8_192;

/// The free space of the disk, and the reserve.
pub struct Space {
    disk: Arc<dyn Disk>,
    reserve: Option<u64>,
    /// The most bytes that were refused since the last call of [`Space::is_short`].
    refused: Mutex<Option<u64>>,
}

impl Space {
    /// `reserve` is in bytes; `None` is the default for the size of the disk.
    pub fn new(disk: Arc<dyn Disk>, reserve: Option<u64>) -> Self {
        Self { disk, reserve, refused: Mutex::default() }
    }

    /// The number of free bytes, including the reserve.
    pub(crate) fn available(&self) -> Result<u64> {
        self.disk.available().map_err(|e| Error::io("", "reading the free space of the disk", e))
    }

    /// The size of the disk in bytes.
    pub fn capacity(&self) -> Result<u64> {
        self.disk.capacity().map_err(|e| Error::io("", "reading the size of the disk", e))
    }

    /// Checks whether `bytes` may be used. The disk itself may still refuse.
    ///
    /// # Errors
    /// `Full` if this would use the reserve, and the use is not essential.
    pub fn check(&self, bytes: u64, usage: Use) -> Result<()> {
        if usage == Use::Essential {
            return Ok(());
        }
        let (available, reserve) = (self.available()?, self.reserve()?);
        if available.saturating_sub(bytes) >= reserve {
            return Ok(());
        }
        self.note_refusal(bytes);
        let detail = format!(
            "{bytes} bytes are needed, {available} are free, and {reserve} of them are the reserve"
        );
        Err(Error::full(detail))
    }

    /// Records that `bytes` of new data had no space.
    pub(crate) fn note_refusal(&self, bytes: u64) {
        let mut refused = self.refused.lock();
        *refused = refused.max(Some(bytes));
    }

    /// Whether new data was refused since the last call, or would still have been at that call.
    pub(crate) fn is_short(&self) -> bool {
        let Some(bytes) = self.refused.lock().take() else { return false };
        let _noted_again = self.check(bytes, Use::Normal).is_err();
        true
    }

    /// The number of free bytes that only essential operations may use.
    pub(crate) fn reserve(&self) -> Result<u64> {
        self.reserve.map_or_else(|| self.default_reserve(), Ok)
    }

    /// On a small disk, the longest log file that can be rewritten in the reserve.
    pub(crate) fn rewritable_bytes(&self) -> Result<Option<u64>> {
        let usual = self.default_reserve()?;
        let reserve = self.reserve.unwrap_or(0).max(usual);
        Ok((usual < RESERVE_BYTES_MAX).then_some(reserve / 2))
    }

    /// The length of a segment that can be rewritten in the reserve. If the reserve is too small
    /// for any segment, they keep the length that is usual for the disk.
    pub(crate) fn rewritable_segment_bytes(&self) -> Result<u64> {
        let shortest = SEGMENT_BYTES_MIN.max(self.capacity()? / SHORT_SEGMENTS_MAX);
        let reserve = self.reserve()?;
        let room = if reserve > shortest { reserve } else { self.default_reserve()? };
        Ok(shortest.max(room / SEGMENT_RESERVE_DIVISOR))
    }

    /// The reserve of this disk if no other is set.
    fn default_reserve(&self) -> Result<u64> {
        Ok(RESERVE_BYTES_MAX.min(self.capacity()? / RESERVE_DIVISOR))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_format::disk::MemDisk;
    use headwater_format::error::Kind;

    #[test]
    fn the_reserve_is_five_percent_of_a_small_disk() {
        let space = Space::new(Arc::new(MemDisk::with_capacity(1_000)), None);
        assert!(space.check(950, Use::Normal).is_ok());
        assert_eq!(space.check(951, Use::Normal).unwrap_err().kind, Kind::Full);
        assert!(space.check(951, Use::Essential).is_ok());
    }

    #[test]
    fn space_is_short_from_a_refusal_until_the_refused_bytes_fit() {
        let disk = Arc::new(MemDisk::with_capacity(1_000));
        let space = Space::new(disk.clone(), Some(100));
        assert!(!space.is_short());
        space.check(950, Use::Normal).unwrap_err();
        assert!(space.is_short() && space.is_short());
        disk.set_capacity(2_000);
        assert!(space.is_short() && !space.is_short());
    }

    #[test]
    fn a_segment_fits_the_reserve_unless_the_disk_would_have_too_many() {
        let segment_mib = |disk_gib: u64, reserve_mib: Option<u64>| {
            let disk = Arc::new(MemDisk::with_capacity(disk_gib << 30));
            let space = Space::new(disk, reserve_mib.map(|mib| mib << 20));
            space.rewritable_segment_bytes().unwrap() >> 20
        };
        assert_eq!([None, Some(32), Some(0)].map(|mib| segment_mib(10, mib)), [64, 8, 64]);
        assert_eq!([1, 128, 256].map(|gib| segment_mib(gib, Some(32))), [8, 16, 64]);
        assert_eq!(segment_mib(1, None), 12);
    }

    #[test]
    fn the_reserve_of_a_large_disk_is_limited() {
        let space = Space::new(Arc::new(MemDisk::with_capacity(1 << 40)), None);
        assert_eq!(space.reserve().unwrap(), RESERVE_BYTES_MAX);
    }
}
