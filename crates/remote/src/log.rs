//! Logs in the store: writing one's own, and finding the end of another's and sealing it.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use headwater_core::ids::Lsn;
use headwater_format::error::{Error, Result};
use headwater_format::log_file::FileNo;
use parking_lot::Mutex;

use crate::client::Client;
use crate::layout::{self, LogName, Mode, Slot, TailLog};
use crate::parallel;

/// How far ahead of a writing owner a second seal is placed at first.
const SEAL_AHEAD_SLOTS: u64 = 8;

/// The end of the local log at some time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct LogEnd {
    pub(crate) lsn: Lsn,
    /// The file of the last frame.
    pub(crate) file: FileNo,
    /// The total length of the frames since the start of the process.
    pub(crate) bytes: u64,
    pub(crate) time: Duration,
}

/// A log that this process writes. One thread writes at a time.
pub(crate) struct RemoteLog {
    pub(crate) name: LogName,
    /// The group before the first one in this log.
    pub(crate) after: Lsn,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The slots that a new manifest version may have to name.
    slots: Range<u64>,
    /// The last group of each batch in these slots, and the slot after the batch.
    batches: VecDeque<(Lsn, u64)>,
    /// The end of the last batch.
    end: Option<LogEnd>,
    /// The slot after the first batch that has ended in the file of `end`.
    file_start: u64,
}

impl RemoteLog {
    pub(crate) fn new(name: LogName, after: Lsn) -> Self {
        Self { name, after, state: Mutex::default() }
    }

    /// Writes the next slot.
    ///
    /// # Errors
    /// `Fenced` if the log is sealed. After `Unavailable`, the next call must have the same bytes.
    pub(crate) fn append(&self, client: &Client, slot: &Bytes, mode: Mode) -> Result<()> {
        let key = self.name.key(self.slots().end);
        let stored = client.create(&key, slot, mode)?;
        if stored == slot {
            self.state.lock().slots.end += 1;
            return Ok(());
        }
        Err(match Slot::decode(&key, &stored)? {
            Slot::Seal { .. } => Error::fenced(&key),
            Slot::Frames { .. } => Error::corrupt(&key, 0, "the slot has frames of another writer"),
        })
    }

    /// Records that the store has all frames up to `end`, and the blobs that they refer to.
    pub(crate) fn end_batch(&self, end: LogEnd) {
        let mut state = self.state.lock();
        let (before, next_slot) = (state.end.replace(end).unwrap_or_default(), state.slots.end);
        if before.lsn < end.lsn {
            state.batches.push_back((end.lsn, next_slot));
        }
        if before.file != end.file {
            state.file_start = next_slot;
        }
    }

    /// The end of the last batch.
    pub(crate) fn end(&self) -> Option<LogEnd> {
        self.state.lock().end
    }

    /// The written slots, without those before the last result of [`Self::tail_after`].
    pub(crate) fn slots(&self) -> Range<u64> {
        self.state.lock().slots.clone()
    }

    /// The slots with the groups after `lsn`, which must not decrease from call to call.
    pub(crate) fn tail_after(&self, lsn: Lsn) -> TailLog {
        let mut state = self.state.lock();
        while let Some((_, next_slot)) = state.batches.pop_front_if(|(last, _)| *last <= lsn) {
            state.slots.start = next_slot;
        }
        TailLog { name: self.name, first: state.slots.start, end: None }
    }

    /// The current local log file, if its frames take at least `slots_max` slots.
    pub(crate) fn file_to_end(&self, slots_max: u64) -> Option<FileNo> {
        let state = self.state.lock();
        state.end.map(|end| end.file).filter(|_| state.slots.end - state.file_start >= slots_max)
    }
}

/// The first slot of `log` that is free or has a seal.
///
/// A listing gives the search its start. This saves requests, and a slot that somebody has deleted
/// is then reported by the restore instead of ending the log.
pub(crate) fn find_end(client: &Client, log: TailLog) -> Result<u64> {
    let after = log.first.checked_sub(1).map(|slot| log.name.key(slot)).unwrap_or_default();
    let listed = client.list(&log.name.prefix(), &after)?;
    let with_frames = listed.iter().filter(|object| object.len > Slot::TAG_BYTES);
    let last = with_frames.rev().find_map(|object| layout::number_of(&object.key));
    let start = last.map_or(log.first, |last| last + 1);
    parallel::first_missing(start, client.settings().concurrency, |slot| {
        let start = client.get(&log.name.key(slot), Some(0..Slot::TAG_BYTES + 1))?;
        Ok(start.is_some_and(|start| start.len() as u64 > Slot::TAG_BYTES))
    })
}

/// Whether the owner of `log` has sealed it at a clean stop.
pub(crate) fn has_clean_seal(client: &Client, log: TailLog) -> Result<bool> {
    let last = client.get(&log.name.key(find_end(client, log)?), None)?;
    Ok(last == Some(Slot::Seal { is_clean: true }.encode()))
}

/// Seals `log` at its first free slot, unless it has a seal. Returns the slot of the seal, and
/// whether the seal is clean.
pub(crate) fn seal(client: &Client, mut log: TailLog) -> Result<(u64, bool)> {
    let seal = Slot::Seal { is_clean: false }.encode();
    let mut ahead = SEAL_AHEAD_SLOTS;
    loop {
        let end = find_end(client, log)?;
        let key = log.name.key(end);
        let stored = client.create(&key, &seal, Mode::Durable)?;
        if let Slot::Seal { is_clean } = Slot::decode(&key, &stored)? {
            return Ok((end, is_clean));
        }
        // A busy owner could win each race for the next slot. It stops at this seal at the latest.
        client.create(&log.name.key(end + ahead), &seal, Mode::Durable)?;
        (log.first, ahead) = (end + 1, ahead * 2);
    }
}
