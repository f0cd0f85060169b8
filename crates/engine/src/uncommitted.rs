//! A write changes the state in memory before it is durable, and clients may see only what is
//! durable. A reader of that state therefore has to wait for the commit of the stream's newest
//! write. On a busy stream, it would get messages late that are durable already.
//!
//! This module lets a reader use the stream's last durable state instead, which has two parts.
//! Storage knows where the durable messages end. All other metadata are saved here before a log
//! entry changes them, and kept until that entry is committed. An append saves nothing, unless it
//! closes the stream or is the first in a while to renew its TTL. Beyond [`SAVED_MAX`] saved
//! states, readers wait for commits after all.
//!
//! Reading the older state is linearizable, because no client has seen a later entry. The metadata
//! are saved for all streams, not only for those with live readers, since a client that long-polls
//! is not a live reader between two of its requests.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

use headwater_core::entry::Entry;
use headwater_core::ids::{Lsn, NodeTime, StreamId};
use headwater_core::state::{Life, Now, Stream};
use headwater_core::stream::read::StreamMetadata;

use super::shard::Shard;
use super::watermark::{DurableWatermark, QueueNo, Readers};

/// The most saved metadata. Beyond it, readers wait for commits until the log has caught up.
const SAVED_MAX: usize = 16 * 1024;

/// An append renews a TTL. It saves the metadata only if it is the first renewal in a period of the
/// TTL divided by this number. The durable renewal is thus known to within a period.
const PERIODS_A_TTL: u64 = 32;

/// What readers need to know about entries that are applied, but not published.
#[derive(Default)]
pub(super) struct Uncommitted {
    /// The metadata of streams before a group changed them.
    saved: BTreeMap<(StreamId, Lsn), StreamMetadata>,
    /// The keys of `saved`, nearly in the order of the log.
    order: VecDeque<(StreamId, Lsn)>,
    /// The metadata before this group and earlier ones may be missing.
    floor: Lsn,
    /// Live readers that came after entries of their stream were queued, with the newest of these.
    /// The entries do not know them, so each commit up to that one wakes them.
    late_readers: BTreeMap<(StreamId, QueueNo), (Lsn, Arc<Readers>)>,
}

impl Shard {
    /// Adds the metadata that `entry` is about to replace to `saved`, unless storage can tell them.
    #[inline]
    pub(super) fn save_metadata(&self, entry: &Entry, saved: &mut Vec<StreamMetadata>) {
        // Each stream with a TTL has a timer.
        if !matches!(entry, Entry::Appended(it) if !it.close && self.node_timers.len() == 0) {
            saved.extend(self.replaced_by(entry).map(Stream::metadata));
        }
    }

    fn replaced_by(&self, entry: &Entry) -> Option<&Stream> {
        let stream = self.state.stream(entry.stream()?).filter(|it| !it.is_soft_deleted())?;
        let is_needed = match (entry, stream.life()) {
            (Entry::Appended(it), Life::Ttl { window, renewed_at, .. }) if !it.close => {
                period_start(it.at, window.millis()) > *renewed_at
            }
            (Entry::Appended(it), _) => it.close,
            (Entry::ProducerForgotten { .. }, _) => false,
            _ => true,
        };
        is_needed.then_some(stream)
    }
}

impl Uncommitted {
    /// Keeps the metadata that group `lsn` has replaced: for each stream the first ones.
    pub(super) fn add(&mut self, lsn: Lsn, replaced: Vec<StreamMetadata>) {
        for metadata in replaced {
            if self.order.len() >= SAVED_MAX {
                self.floor = self.floor.max(lsn);
                return;
            }
            self.order.push_back((metadata.id, lsn));
            self.saved.entry((metadata.id, lsn)).or_insert(metadata);
        }
    }

    /// Lets each commit up to `touched` wake `readers`.
    pub(super) fn wake_until(
        &mut self,
        touched: Lsn,
        id: StreamId,
        queue: QueueNo,
        readers: Arc<Readers>,
    ) {
        self.late_readers.insert((id, queue), (touched, readers));
    }

    /// Forgets what is durable, and registers the late readers to be woken.
    pub(super) fn publish(&mut self, durable: Lsn, watermark: &DurableWatermark) {
        while let Some((id, lsn)) = self.order.pop_front_if(|(_, lsn)| *lsn <= durable) {
            self.saved.remove(&(id, lsn));
            self.floor = self.floor.max(lsn);
        }
        if !self.late_readers.is_empty() {
            self.late_readers.retain(|(_, queue), (touched, readers)| {
                watermark.note(*queue, Arc::clone(readers));
                *touched > durable
            });
        }
    }

    /// Whether a crash would undo a renewal of the TTL that a read at `now` relies on: the durable
    /// one may be older than the eighth of the TTL that recovery adds. Its shard is locked.
    pub(super) fn lacks_renewal(&self, stream: &Stream, durable: Lsn, now: Now) -> bool {
        let life = self.first_after(stream.id, durable).map_or(stream.life(), |it| &it.life);
        let Life::Ttl { window, renewed_at, .. } = life else { return false };
        let earliest = period_start(*renewed_at, window.millis());
        durable < self.floor || now.node > earliest.plus(window.millis() / 8)
    }

    /// The metadata of a stream at `lsn`, except for its end. `None` if they are not known.
    pub(super) fn metadata_at(
        &self,
        id: StreamId,
        lsn: Lsn,
        live: Option<&Stream>,
    ) -> Option<StreamMetadata> {
        let known = || self.first_after(id, lsn).cloned().or_else(|| live.map(Stream::metadata));
        (lsn >= self.floor).then(known)?
    }

    /// The first metadata that were saved after `lsn`.
    fn first_after(&self, id: StreamId, lsn: Lsn) -> Option<&StreamMetadata> {
        let later = (Bound::Excluded((id, lsn)), Bound::Included((id, Lsn(u64::MAX))));
        self.saved.range(later).next().map(|(_, metadata)| metadata)
    }
}

fn period_start(at: NodeTime, window_ms: u64) -> NodeTime {
    NodeTime(at.0 - at.0 % (window_ms / PERIODS_A_TTL).max(1))
}
