//! The idempotency keys of a copy. A key is copied by appending its messages under that key.

use std::collections::{HashMap, VecDeque};
use std::mem::replace;
use std::ops::Range;

use headwater_contract::{Producer, member};
use headwater_core::stream::producer::TEMPORARY_PREFIX;
use headwater_core::wire::batch::FRAMES_MAX;
use serde::Deserialize as _;

use crate::client::Call;
use crate::client::multi_append::APPENDS_MAX;
use crate::failure::Failure;

/// The producer of the batches of a copy, which no application uses.
pub(super) const COPY_PRODUCER: &str = "headwater-copy";

/// The most keys of a request. Each can have an append without a key before it and after it.
const KEYS_A_REQUEST: usize = (APPENDS_MAX - 1) / 2;

/// A producer that may have stored only one append in its epoch.
#[derive(Clone)]
pub(crate) struct Key {
    pub(super) id: String,
    pub(super) epoch: u64,
    /// On a stream that is not JSON, each message of an append takes a sequence number.
    pub(super) seq: u64,
    /// The records that were stored with `seq`, if the source shows them.
    records: Option<Range<u64>>,
}

impl Key {
    /// `None` if the producer is no key.
    pub(crate) fn of(
        id: &str,
        epoch: u64,
        seq: u64,
        records: Option<Range<u64>>,
        is_json: bool,
    ) -> Option<Self> {
        let is_one_append = if is_json { seq == 0 } else { seq < FRAMES_MAX as u64 };
        let is_key = is_one_append && !id.starts_with(TEMPORARY_PREFIX) && id != COPY_PRODUCER;
        let has_messages = records.as_ref().is_none_or(|records| !records.is_empty());
        (is_key && has_messages).then(|| Self { id: id.to_owned(), epoch, seq, records })
    }

    /// The key with each of its sequence numbers, and the records of that number.
    fn with_each_seq(self, last: Range<u64>) -> impl Iterator<Item = (Range<u64>, Self)> {
        (0..=self.seq).map(move |seq| {
            let start = last.start - (self.seq - seq);
            let end = if seq == self.seq { last.end } else { start + 1 };
            (start..end, Self { seq, ..self.clone() })
        })
    }
}

/// The producers of a stream on a server.
pub(super) struct Producers {
    all: Vec<Producer>,
    /// The most that the stream may have, if the server says so.
    limit: Option<u64>,
}

impl Producers {
    /// Sends `call`, a `GET {stream}/producers`. `None` if the credential or a proxy forbids that.
    pub(super) fn list(call: Call<'_>) -> Result<Option<Self>, Failure> {
        let mut all = Vec::new();
        let listed =
            call.query("limit", 1000).each_page(member!(ProducerListing.producers), |page| {
                all.extend(page.iter().flat_map(Producer::deserialize));
                Ok(())
            });
        match listed {
            Ok(last) => {
                let limit = last[member!(ProducerListing.producer_limit)].as_u64();
                Ok(Some(Self { all, limit }))
            }
            Err(failure) if failure.is_refusal() || failure.is_foreign() => Ok(None),
            Err(failure) => Err(failure),
        }
    }

    pub(super) fn into_keys(self) -> Vec<Key> {
        let key = |it: Producer| {
            let records = it.record_start.zip(it.record_next).map(|(start, next)| start..next);
            // The listing has records only for JSON streams.
            let is_json = records.is_some();
            Key::of(&it.producer_id, it.epoch, it.seq, records, is_json)
        };
        self.all.into_iter().filter_map(key).collect()
    }

    /// How many keys a copy may add: half of the free places. The stream counts them as new, and
    /// would refuse other keys for a week if they filled it.
    fn room(&self) -> usize {
        let used = self.all.iter().filter(|it| !it.producer_id.starts_with(TEMPORARY_PREFIX));
        let limit = usize::try_from(self.limit.unwrap_or(0)).unwrap_or(usize::MAX);
        limit.saturating_sub(used.count()) / 2
    }
}

/// The keys that wait for their messages.
#[derive(Default)]
pub(super) struct PendingKeys {
    /// An entry for each sequence number of each key, with its records, in their order.
    keys: VecDeque<(Range<u64>, Key)>,
    /// The record of the next message that is sent.
    next_record: u64,
    has_omitted: bool,
}

impl PendingKeys {
    /// Chooses the newest keys of a `source` that fit into its `copy`, and whose messages begin at
    /// `next_record` or later. `None` stands for a listing that was refused.
    pub(super) fn choose(
        source: Option<Vec<Key>>,
        copy: Option<&Producers>,
        next_record: u64,
    ) -> Self {
        let (Some(mut wanted), Some(copy)) = (source, copy) else {
            return Self { has_omitted: true, ..Self::default() };
        };
        let present: HashMap<&str, u64> =
            copy.all.iter().map(|it| (it.producer_id.as_str(), it.seq)).collect();
        wanted.retain(|key| present.get(key.id.as_str()).is_none_or(|seq| *seq < key.seq));
        let wanted_count = wanted.len();
        // The copy would take the first sequence numbers of such a key for duplicates.
        wanted.retain(|key| !present.contains_key(key.id.as_str()));
        let unsent =
            |mut key: Key| Some((key.records.take().filter(|it| it.end > next_record)?, key));
        let mut keys: Vec<_> = wanted.into_iter().filter_map(unsent).collect();
        keys.sort_unstable_by_key(|(records, _)| records.end);
        // Each earlier sequence number needs a message that no other key has.
        let mut first_free = next_record;
        keys.retain(|(records, key)| {
            let free = records.start.saturating_sub(replace(&mut first_free, records.end));
            key.seq <= free
        });
        keys.drain(..keys.len().saturating_sub(copy.room()));
        let has_omitted = keys.len() < wanted_count;
        let keys = keys.into_iter().flat_map(|(last, key)| key.with_each_seq(last)).collect();
        Self { keys, next_record, has_omitted }
    }

    /// Whether the source may have a key that the copy does not get.
    pub(super) fn has_omitted(&self) -> bool {
        self.has_omitted
    }

    /// The most messages that the next request may have.
    pub(super) fn messages_max(&self) -> usize {
        let last = self.keys.get(KEYS_A_REQUEST - 1);
        last.map_or(usize::MAX, |(records, _)| self.index_of(records.end))
    }

    /// Whether the next `count` messages have a key.
    pub(super) fn any_within(&self, count: usize) -> bool {
        self.within(count).next().is_some()
    }

    /// Divides the next `messages` into appends, each with its key if it has one. If the messages
    /// of a key are in several requests, the last one has the key.
    pub(super) fn appends<'a, T>(&self, messages: &'a [T]) -> Vec<(&'a [T], Option<&Key>)> {
        let (mut appends, mut done) = (Vec::new(), 0);
        for (records, key) in self.within(messages.len()) {
            let end = self.index_of(records.end);
            let start = self.index_of(records.start).max(done);
            appends.extend([(&messages[done..start], None), (&messages[start..end], Some(key))]);
            done = end;
        }
        appends.push((&messages[done..], None));
        appends.retain(|(messages, _)| !messages.is_empty());
        appends
    }

    /// Notes that `count` messages are stored, with their keys or without them.
    pub(super) fn advance(&mut self, count: usize, has_stored_keys: bool) {
        let passed = self.within(count).count();
        self.has_omitted |= passed > 0 && !has_stored_keys;
        self.keys.drain(..passed);
        // Without its first sequence numbers, the copy would refuse the rest of a key.
        while !has_stored_keys && self.keys.pop_front_if(|(_, key)| key.seq > 0).is_some() {}
        self.next_record += count as u64;
    }

    /// The keys whose last message is among the next `count`.
    fn within(&self, count: usize) -> impl Iterator<Item = &(Range<u64>, Key)> {
        self.keys.iter().take_while(move |(records, _)| self.index_of(records.end) <= count)
    }

    /// The position of a record among the unsent messages. It is 0 for a record that was sent.
    fn index_of(&self, record: u64) -> usize {
        usize::try_from(record.saturating_sub(self.next_record)).unwrap_or(usize::MAX)
    }
}
