//! The log that this process writes to the store.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use headwater_core::ids::Lsn;
use headwater_format::error::{Error, Result};
use headwater_format::log_file::FileNo;
use parking_lot::Mutex;

use crate::client::Client;
use crate::layout::{Batch, LogName, Mode, Slot, TailLog};

/// The end of the local log at some time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct LogEnd {
    pub(crate) lsn: Lsn,
    /// The file of the last frame.
    pub(crate) file: FileNo,
    /// The total length of the frames since the start of the process.
    pub(crate) bytes: u64,
    /// The number of blobs that were removed before their upload.
    pub(crate) skipped_blobs: u64,
    pub(crate) time: Duration,
}

/// What a slot with frames contains. With the local log file, it can be written again.
#[derive(Debug, Clone)]
pub(crate) struct SlotContent {
    /// The position of its frames among the bytes that [`LogEnd::bytes`] counts.
    pub(crate) bytes: Range<u64>,
    pub(crate) ends_batch: bool,
    pub(crate) batch: Batch,
}

/// A log that this process writes. One thread appends at a time.
pub(crate) struct RemoteLog {
    pub(crate) name: LogName,
    /// The group before the first one in this log.
    pub(crate) after: Lsn,
    mode: Mode,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The first slot that a new manifest version may have to name.
    first: u64,
    /// The slots from `first` on.
    written: VecDeque<SlotContent>,
    /// The end of the last batch.
    end: Option<LogEnd>,
    /// The slot after that batch.
    end_slot: u64,
    /// The slot after the first batch that has ended in the file of `end`.
    file_start: u64,
}

impl SlotContent {
    pub(crate) fn encode(&self, frames: &[u8]) -> Bytes {
        Slot::Frames { bytes: frames, ends_batch: self.ends_batch, batch: Some(self.batch) }
            .encode()
    }
}

impl RemoteLog {
    pub(crate) fn new(name: LogName, after: Lsn, mode: Mode) -> Self {
        Self { name, after, mode, state: Mutex::default() }
    }

    /// Writes the next slot. `slot` is the encoded `content`.
    ///
    /// # Errors
    /// `Fenced` if the log is sealed. After `Unavailable`, the next call must have the same bytes.
    pub(crate) fn append(
        &self,
        client: &Client,
        content: &SlotContent,
        slot: &Bytes,
    ) -> Result<()> {
        self.write(client, self.slots().end, slot)?;
        self.state.lock().written.push_back(content.clone());
        Ok(())
    }

    /// Ends the log.
    pub(crate) fn seal(&self, client: &Client, is_clean: bool) -> Result<()> {
        self.write(client, self.slots().end, &Slot::Seal { is_clean }.encode())
    }

    /// Writes slot `number`, unless it has these bytes already.
    pub(crate) fn write(&self, client: &Client, number: u64, slot: &Bytes) -> Result<()> {
        let key = self.name.key(number);
        let is_own_or_seal = |stored: &[u8]| match Slot::decode(&key, stored)? {
            Slot::Frames { .. } if stored != slot => {
                Err(Error::corrupt(&key, 0, "the slot has frames of another writer"))
            }
            _ => Ok(()),
        };
        let stored = client.create(&key, slot, self.mode, is_own_or_seal)?;
        if stored == slot { Ok(()) } else { Err(Error::fenced(&key)) }
    }

    /// Records that the store has all frames up to `end`, and the blobs that they refer to.
    pub(crate) fn end_batch(&self, end: LogEnd) {
        let mut state = self.state.lock();
        state.end_slot = state.slots().end;
        if state.end.replace(end).unwrap_or_default().file != end.file {
            state.file_start = state.end_slot;
        }
    }

    /// The end of the last batch.
    pub(crate) fn end(&self) -> Option<LogEnd> {
        self.state.lock().end
    }

    /// The slot after the last batch.
    pub(crate) fn end_slot(&self) -> u64 {
        self.state.lock().end_slot
    }

    /// The written slots, without those before the last result of [`Self::tail_after`].
    pub(crate) fn slots(&self) -> Range<u64> {
        self.state.lock().slots()
    }

    /// The same slots with their contents.
    pub(crate) fn contents(&self) -> Vec<(u64, SlotContent)> {
        let state = self.state.lock();
        state.slots().zip(state.written.iter().cloned()).collect()
    }

    /// The slots with the groups after `lsn`, which must not decrease from call to call. If a log
    /// file begins with the next group, `next_file` is the position of that frame.
    pub(crate) fn tail_after(&self, lsn: Lsn, next_file: Option<u64>) -> TailLog {
        let mut state = self.state.lock();
        let is_last_replaced = |slot: &SlotContent| {
            (slot.ends_batch && slot.batch.last_lsn <= lsn) || Some(slot.bytes.end) == next_file
        };
        let replaced = (1..).zip(&state.written).filter(|(_, slot)| is_last_replaced(slot)).last();
        let count: usize = replaced.map_or(0, |(count, _)| count);
        state.written.drain(..count);
        state.first += count as u64;
        TailLog { name: self.name, first: state.first, end: None }
    }

    /// The current local log file, if its frames take at least `slots_max` slots.
    pub(crate) fn file_to_end(&self, slots_max: u64) -> Option<FileNo> {
        let state = self.state.lock();
        state.end.map(|end| end.file).filter(|_| state.slots().end - state.file_start >= slots_max)
    }
}

impl State {
    fn slots(&self) -> Range<u64> {
        self.first..self.first + self.written.len() as u64
    }
}
