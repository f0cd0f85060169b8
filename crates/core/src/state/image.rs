//! The encoding of a whole shard for checkpoints (`docs/format.md`, Image of a shard). Volatile
//! fields and listings are left out, see [`super::Names`].

mod older;

use std::collections::HashMap;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

use super::producers::{Producers, SharedProducers};
use super::{Bucket, Extra, ProducerState, Rare, State, Stream};
use crate::access::Key;
use crate::codec::{Damaged, Decoder, Encoder};
use crate::content::ContentType;
use crate::entry::encoding::placement::{put_placement, take_placement};
use crate::entry::encoding::redaction::{put_masks, take_masks};
use crate::entry::encoding::subscription::{
    put_subscription, put_webhook_key, take_subscription, take_webhook_key,
};
use crate::entry::encoding::{
    put_clock_step, put_id, put_key, put_life, put_limits, put_origin, put_properties, put_range,
    put_rule, put_snapshot, put_stamp, put_usage, take_attributes, take_bucket, take_clock_step,
    take_content, take_counter, take_id, take_key, take_life, take_limits, take_name, take_origin,
    take_properties, take_range, take_rule, take_seq, take_snapshot, take_stamp, take_time,
    take_usage,
};
use crate::ids::{Boundary, NodeTime, Offset, Record, RecordRange, ShardNo, StreamId, WallTime};
use crate::values::{RuleState, TimeMark};

/// The version of this encoding, which is its first byte.
pub const VERSION: u8 = 6;

/// The newest version that can be read.
pub const VERSION_MAX: u8 = VERSION_WITH_REDACTIONS;

/// The version for a shard with a redacted stream. It ends with the masks of all such streams.
const VERSION_WITH_REDACTIONS: u8 = 10;

/// The version for a shard with an alarm. The alarms of each pool follow its leases.
const VERSION_WITH_ALARMS: u8 = 9;

/// The version for a shard with a pool. It ends with an optional placement.
const VERSION_WITH_POOLS: u8 = 8;

/// The version for the one shard that stores a placement, which follows all else.
const VERSION_WITH_PLACEMENT: u8 = 7;

/// The version without limits, usage and the starts of copies.
const VERSION_WITHOUT_USAGE: u8 = 5;

/// The version whose subscriptions have no stalls, errors, pauses and wake events.
const VERSION_WITH_SHORT_PROGRESS: u8 = 4;

/// The version without subscriptions and retention rules, which is otherwise the same.
const VERSION_WITHOUT_SUBSCRIPTIONS: u8 = 3;

/// The minimum size of an encoded stream. It limits how much memory a count can reserve.
const STREAM_BYTES_MIN: usize = 9;

/// The flags of a stream, as bits of one byte.
const CLOSED: u8 = 1;
const SOFT_DELETED: u8 = 2;
const TRIMMED: u8 = 4;
/// The stream has `Extra` fields, which follow.
const EXTRA: u8 = 8;
/// The stream is soft-deleted because it expired, not because a client deleted it.
const EXPIRED: u8 = 16;
/// The stream has a retention rule, which follows the `Extra` fields.
const RULE: u8 = 32;
/// The stream has publish times, which follow the rule.
const PUBLISH_TIMES: u8 = 64;
/// The stream has properties, which come last.
const PROPERTIES: u8 = 128;

/// An image whose API keys and tables of producers are not encoded yet. There can be very many of
/// both, and the streams of the shard should not wait for them.
pub struct PendingImage {
    tables: Vec<PendingProducers>,
    /// What follows the last of those tables.
    before_keys: Encoder,
    keys: Vec<Arc<Key>>,
    after_keys: Encoder,
}

/// The producers of one stream, and the part of the image between the previous table and them.
struct PendingProducers {
    before: Encoder,
    producers: SharedProducers,
}

impl PendingImage {
    /// Encodes the rest, and returns the image.
    pub fn finish(self) -> Bytes {
        let mut e = Encoder::default();
        for PendingProducers { before, producers } in self.tables {
            e.raw(&before.finish()).number(producers.len() as u64);
            producers.for_each(|id, state| put_producer(&mut e, id, state));
        }
        e.raw(&self.before_keys.finish());
        e.list(self.keys.iter().map(Arc::as_ref), put_key);
        e.raw(&self.after_keys.finish());
        e.finish().into_vec().into()
    }
}

impl State {
    /// Encodes the shard.
    pub fn image(&self) -> Bytes {
        self.begin_image().finish()
    }

    /// The part of [`Self::image`] that needs the shard.
    pub fn begin_image(&self) -> PendingImage {
        let mut e = Encoder::default();
        let placement = self.stored_placement();
        let version = match placement {
            _ if self.has_redaction() => VERSION_WITH_REDACTIONS,
            _ if self.has_alarm() => VERSION_WITH_ALARMS,
            _ if self.has_pool() => VERSION_WITH_POOLS,
            Some(_) => VERSION_WITH_PLACEMENT,
            None => VERSION,
        };
        e.byte(version).byte(self.shard.0).number(self.next_stream);
        e.list(self.buckets.iter(), |e, (id, bucket)| {
            e.text(id.as_str()).number(bucket.created_at.0);
            e.list(bucket.subscriptions.iter(), |e, (id, it)| {
                put_subscription(e, id, it, version >= VERSION_WITH_ALARMS);
            });
            put_rule(e, bucket.default_rule);
            put_limits(e, &bucket.limits());
            put_usage(e, bucket.usage);
        });
        let (mut next, mut contents) = (0, Contents::default());
        let mut tables = Vec::new();
        e.list(self.streams(), |e, stream| {
            let counter = stream.id.counter();
            e.number(counter - next).text(stream.name.key());
            next = counter + 1;
            contents.put(e, &stream.content);
            put_stream(e, stream, &mut tables);
        });
        let before_keys = std::mem::take(&mut e);
        e.list(self.clock_steps.iter(), put_clock_step);
        e.list(self.webhook_keys.iter(), put_webhook_key);
        if version >= VERSION_WITH_POOLS {
            e.flag(placement.is_some());
        }
        if let Some(placement) = placement {
            put_placement(&mut e, placement);
        }
        if version >= VERSION_WITH_REDACTIONS {
            let redacted: Vec<_> = self.streams.redacted().collect();
            e.list(redacted.into_iter(), |e, it| put_masks(e, it.id, it.revision(), &it.masks()));
        }
        PendingImage { tables, before_keys, keys: self.shared_keys(), after_keys: e }
    }

    /// Decodes a shard, without the listings of its buckets. Any bytes give a state or [`Damaged`],
    /// never a panic.
    pub fn from_image(bytes: &[u8]) -> Result<Self, Damaged> {
        let mut d = Decoder::new(bytes);
        let version = d.byte("image version")?;
        let mut state = Self::new(ShardNo(d.byte("shard")?));
        state.next_stream = take_counter(&mut d)?;
        match version {
            VERSION_WITHOUT_SUBSCRIPTIONS..=VERSION_MAX => {
                state.read(&mut d, version)?;
            }
            _ => older::read(&mut state, &mut d, version)?,
        }
        d.end("image")?;
        Ok(state)
    }

    fn read(&mut self, d: &mut Decoder<'_>, version: u8) -> Result<(), Damaged> {
        d.list("buckets", |d| {
            self.buckets.insert(take_bucket(d)?, take_bucket_state(d, version)?);
            Ok(())
        })?;
        let most = d.left() / STREAM_BYTES_MIN;
        let count = usize::try_from(d.clone().number("streams")?).unwrap_or(most);
        self.streams.reserve(count.min(most));
        let (mut next, mut contents) = (0, Vec::new());
        d.list("streams", |d| {
            let counter = d.number("stream counter")?.checked_add(next);
            let counter = counter.filter(|counter| *counter <= StreamId::COUNTER_MAX);
            let counter = counter.ok_or(Damaged { what: "stream counter" })?;
            next = counter + 1;
            let (id, name) = (StreamId::new(self.shard, counter), take_name(d)?);
            let content = take_known_content(d, &mut contents)?;
            let mut stream = Stream::new(id, name, content, take_time(d)?);
            take_stream(d, &mut stream, version)?;
            self.streams.restore(stream);
            Ok(())
        })?;
        self.read_keys(d)?;
        self.clock_steps = d.collect("clock steps", take_clock_step)?;
        if version > VERSION_WITHOUT_SUBSCRIPTIONS {
            self.webhook_keys = d.collect("webhook keys", take_webhook_key)?;
        }
        if version == VERSION_WITH_PLACEMENT
            || (version >= VERSION_WITH_POOLS && d.flag("placement")?)
        {
            self.placement = Some(take_placement(d)?);
        }
        if version >= VERSION_WITH_REDACTIONS {
            d.list("redacted streams", |d| {
                let (id, revision, masks) = take_masks(d)?;
                self.stream(id).ok_or(Damaged { what: "redacted stream" })?;
                self.streams.set_masks(id, revision, masks);
                Ok(())
            })?;
        }
        Ok(())
    }

    fn read_keys(&mut self, d: &mut Decoder<'_>) -> Result<(), Damaged> {
        d.list("keys", |d| {
            self.keys.insert(take_key(d)?);
            Ok(())
        })
    }
}

/// Reads the fields that follow the id of a bucket.
fn take_bucket_state(d: &mut Decoder<'_>, version: u8) -> Result<Bucket, Damaged> {
    let mut bucket = Bucket { created_at: take_time(d)?, ..Bucket::default() };
    if version > VERSION_WITHOUT_SUBSCRIPTIONS {
        bucket.subscriptions = d.collect("subscriptions", |d| {
            let has_short_progress = version == VERSION_WITH_SHORT_PROGRESS;
            take_subscription(d, has_short_progress, version >= VERSION_WITH_ALARMS)
        })?;
        bucket.default_rule = take_rule(d)?;
    }
    if version > VERSION_WITHOUT_USAGE {
        (bucket.limits, bucket.usage) = (take_limits(d)?.boxed(), take_usage(d)?);
    }
    Ok(bucket)
}

/// The content types written so far. Each is written once as text, and by its number after that.
#[derive(Default)]
struct Contents<'a> {
    numbers: HashMap<&'a ContentType, u64>,
    /// The content type of the previous stream. Most streams have the same one.
    last: Option<(&'a ContentType, u64)>,
}

impl<'a> Contents<'a> {
    fn put(&mut self, e: &mut Encoder, content: &'a ContentType) {
        if let Some((_, number)) = self.last.filter(|(last, _)| *last == content) {
            e.number(number);
            return;
        }
        let new = self.numbers.len() as u64;
        let number = *self.numbers.entry(content).or_insert(new);
        e.number(number);
        if number == new {
            e.text(content.as_str());
        }
        self.last = Some((content, number));
    }
}

fn take_known_content(
    d: &mut Decoder<'_>,
    known: &mut Vec<ContentType>,
) -> Result<ContentType, Damaged> {
    let number = usize::try_from(d.number("content type")?).unwrap_or(usize::MAX);
    if number == known.len() {
        known.push(take_content(d)?);
    }
    known.get(number).cloned().ok_or(Damaged { what: "content type" })
}

fn put_stream(e: &mut Encoder, stream: &Stream, tables: &mut Vec<PendingProducers>) {
    e.number(stream.created_at.0).number(stream.written_at.0);
    e.number(stream.tail.0).number(stream.next().0);
    let extra = stream.extra.as_deref();
    // A mark at the retention boundary covers no message, so earlier programs can ignore it.
    let end = stream.boundary_of_retention();
    let discarded = stream.discarded_until().map(|wall| TimeMark { at: NodeTime(wall.0), end });
    let publish_times = stream.history().map_or(&[][..], |history| &history.publish_times.0);
    let publish_times: Vec<&TimeMark> = discarded.iter().chain(publish_times).collect();
    let flags = [
        (CLOSED, stream.closed()),
        (SOFT_DELETED, stream.is_soft_deleted()),
        (TRIMMED, stream.is_trimmed()),
        (EXTRA, extra.is_some()),
        (EXPIRED, stream.rare().is_some_and(|rare| rare.expired)),
        (RULE, stream.rule_state().is_some()),
        (PUBLISH_TIMES, !publish_times.is_empty()),
        (PROPERTIES, stream.properties().is_some()),
    ];
    e.byte(flags.into_iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag).sum());
    if let Some(extra) = extra {
        put_life(e, stream.life());
        e.number(stream.retained().0).number(stream.first().0);
        put_producers(e, &extra.producers, tables);
        put_extra(e, extra, stream);
    }
    if let Some(RuleState { rule, marks, .. }) = stream.rule_state() {
        put_rule(e, *rule);
        e.list(marks.iter(), put_mark);
    }
    if !publish_times.is_empty() {
        e.list(publish_times.into_iter(), put_mark);
    }
    if let Some(properties) = stream.properties() {
        put_properties(e, properties);
    }
}

fn put_mark(e: &mut Encoder, TimeMark { at, end }: &TimeMark) {
    e.number(at.0).number(end.offset.0).number(end.record.0);
}

fn take_mark(d: &mut Decoder<'_>) -> Result<TimeMark, Damaged> {
    Ok(TimeMark { at: take_time(d)?, end: take_retained(d)? })
}

/// Reads the fields that follow the time of a stream's creation.
fn take_stream(d: &mut Decoder<'_>, stream: &mut Stream, version: u8) -> Result<(), Damaged> {
    stream.written_at = take_time(d)?;
    take_end(d, stream)?;
    let flags = d.byte("flags")?;
    let is = |flag| flags & flag != 0;
    if (is(SOFT_DELETED | TRIMMED | RULE | PUBLISH_TIMES | PROPERTIES) && !is(EXTRA))
        || (is(EXPIRED) && !is(SOFT_DELETED))
    {
        return Err(Damaged { what: "flags" });
    }
    if is(EXTRA) {
        let life = take_life(d)?;
        let retained = take_retained(d)?;
        let mut rare = take_extra(d, stream)?;
        if version > VERSION_WITHOUT_USAGE {
            rare.unmetered_bytes = d.number("unmetered bytes")?;
        }
        stream.change_rare(|there| {
            *there = Rare { soft_deleted: is(SOFT_DELETED), expired: is(EXPIRED), ..rare }
        });
        stream.live_for(life);
        stream.retain(retained);
        if is(TRIMMED) {
            stream.trim();
        }
    }
    if is(RULE) {
        let rule = take_rule(d)?;
        let marks = d.collect("time marks", take_mark)?;
        let state = RuleState { rule, marks, ..RuleState::default() };
        stream.change_history(|history| history.rule = Some(Box::new(state)));
    }
    if is(PUBLISH_TIMES) {
        let mut marks: Vec<_> = d.collect("publish times", take_mark)?;
        stream.change_history(|history| {
            let is_discarded = |mark: &TimeMark| mark.end == history.retained;
            if history.retained.offset > Offset::ZERO && marks.first().is_some_and(is_discarded) {
                history.discarded_until = Some(WallTime(marks.remove(0).at.0));
            }
            history.publish_times.0 = marks.into();
        });
    }
    if is(PROPERTIES) {
        let properties = take_properties(d)?;
        stream.change_rare(|rare| rare.properties = Some(properties));
    }
    if is(CLOSED) {
        stream.close();
    }
    Ok(())
}

fn take_end(d: &mut Decoder<'_>, stream: &mut Stream) -> Result<(), Damaged> {
    let (tail, next) = (Offset(d.number("tail")?), Record(d.number("next record")?));
    if stream.end_at(tail, next) { Ok(()) } else { Err(Damaged { what: "next record" }) }
}

fn take_retained(d: &mut Decoder<'_>) -> Result<Boundary, Damaged> {
    Ok(Boundary {
        offset: Offset(d.number("retained offset")?),
        record: Record(d.number("first record")?),
    })
}

/// Encodes few producers at once, and adds many to `tables`.
fn put_producers(e: &mut Encoder, producers: &Producers, tables: &mut Vec<PendingProducers>) {
    if let Some(producers) = producers.share() {
        tables.push(PendingProducers { before: std::mem::take(e), producers });
        return;
    }
    e.number(producers.range(Bound::Unbounded).count() as u64);
    for (id, state) in producers.range(Bound::Unbounded) {
        put_producer(e, id, state);
    }
}

fn put_producer(e: &mut Encoder, id: &str, state: &ProducerState) {
    e.text(id).number(state.epoch).number(state.seq).number(state.at.0);
    e.number(state.last.start.0).number(state.last.next.0);
}

/// Writes the fields that follow the producers.
fn put_extra(e: &mut Encoder, extra: &Extra, stream: &Stream) {
    let nothing = Rare::default();
    let rare = stream.rare().unwrap_or(&nothing);
    e.option(rare.stream_seq.as_deref(), |e, seq| {
        e.bytes(seq);
    });
    e.option(stream.closed_by().as_ref(), put_stamp);
    e.option(stream.snapshot().map(Arc::as_ref), put_snapshot);
    e.option(extra.attributes.as_deref(), |e, json| {
        e.bytes(json);
    });
    e.option(rare.origin.as_ref(), put_origin);
    e.list(rare.forks.iter(), |e, (fork, inherited)| {
        put_id(e, *fork);
        put_range(e, inherited);
    });
    e.number(rare.unmetered_bytes);
}

/// Returns the rare fields, of which more may follow.
fn take_extra(d: &mut Decoder<'_>, stream: &mut Stream) -> Result<Rare, Damaged> {
    let written_at = stream.written_at;
    let (extra, mut rare) = (stream.extra_mut(), Rare::default());
    d.list("producers", |d| {
        let id = Arc::from(d.text("producer id")?);
        let state = ProducerState {
            epoch: d.number("producer epoch")?,
            seq: d.number("producer seq")?,
            at: take_time(d)?,
            last: RecordRange {
                start: Record(d.number("batch start")?),
                next: Record(d.number("batch end")?),
            },
        };
        extra.producers.insert(&id, state);
        Ok(())
    })?;
    extra.producers.note_unrecorded(written_at);
    rare.stream_seq = take_seq(d)?.as_deref().map(Box::from);
    // Epoch and number are those of the producer's last batch.
    let closed_by = d.option("closing producer", take_stamp)?;
    extra.closed_by = closed_by.and_then(|stamp| extra.producers.shared_id(&stamp.id));
    let snapshot = d.option("snapshot", take_snapshot)?;
    extra.attributes = take_attributes(d)?;
    if let Some(snapshot) = snapshot {
        stream.change_history(|history| history.snapshot = Some(Arc::new(snapshot)));
    }
    rare.origin = d.option("origin", take_origin)?;
    d.list("forks", |d| {
        rare.forks.insert(take_id(d)?, take_range(d)?);
        Ok(())
    })?;
    Ok(rare)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::StreamName;

    fn id(counter: u64) -> StreamId {
        StreamId::new(ShardNo(7), counter)
    }

    fn add_producers(stream: &mut Stream, numbers: std::ops::Range<u64>) {
        for number in numbers {
            let last = RecordRange { start: Record(number), next: Record(number + 1) };
            let state = ProducerState { epoch: 1, seq: number % 7, at: NodeTime(number), last };
            stream.extra_mut().producers.insert(&format!("key-{number}").into(), state);
        }
    }

    #[test]
    fn an_image_has_the_producers_of_its_beginning_in_the_released_bytes() {
        let mut state = State::new(ShardNo(7));
        for (counter, producers) in (0..).zip([2, 3_000, 17, 0, 200, 1]) {
            let name = StreamName::on_base(&format!("/{counter}")).unwrap();
            let mut stream = Stream::new(id(counter), name, ContentType::default(), NodeTime(0));
            add_producers(&mut stream, 0..producers);
            state.streams.insert(stream);
        }
        let pending = state.begin_image();
        add_producers(state.streams.get_mut(id(1)).unwrap(), 2_000..5_000);
        state.streams.remove(id(4));
        // Version 0.9.0 gives this hash.
        assert_eq!(xxhash_rust::xxh3::xxh3_64(&pending.finish()), 6_364_969_272_410_391_040);
        assert_eq!(State::from_image(&state.image()), Ok(state));
    }
}
