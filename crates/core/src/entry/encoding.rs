//! The encoding of entries in the log (`docs/format.md`, Entries). The first byte is the kind. The
//! numbers of kinds are never reused. The encoding of a stream's parts is shared with checkpoint
//! images.

mod appended;
pub(crate) mod placement;
pub(crate) mod redaction;
pub(crate) mod subscription;

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::{Created, Entry, Redacted};
use crate::access::{Key, KeyHash, KeyId, Scope, Scopes};
use crate::codec::{Damaged, Decoder, Encoded, Encoder};
use crate::content::ContentType;
use crate::ids::{
    BlobId, Boundary, BucketId, Lineage, NodeTime, Offset, Record, ShardNo, StreamId, StreamName,
    WallTime,
};
use crate::lifetime::{ExpiresAt, Ttl};
use crate::limits::{BucketLimits, Limit};
use crate::retention_rule::RetentionRule;
use crate::values::{
    ClockStep, Digest, FORK_DEPTH_MAX, Life, Origin, ProducerStamp, Properties, Snapshot,
    StoredUsage, Uptime,
};

const BUCKET_CREATED: u8 = 1;
const BUCKET_DELETED: u8 = 2;
pub(crate) const LISTED: u8 = 3;
pub(crate) const LISTED_AS_SOFT_DELETED: u8 = 4;
pub(crate) const UNLISTED: u8 = 5;
const CREATED: u8 = 6;
const APPENDED: u8 = 7;
const SOFT_DELETED: u8 = 8;
const REMOVED: u8 = 9;
const FORK_ADDED: u8 = 10;
const FORK_RELEASED: u8 = 11;
const PUBLISHED: u8 = 12;
const RETAINED: u8 = 13;
const RENEWED: u8 = 14;
const ATTRIBUTES_SET: u8 = 15;
const KEY_CREATED: u8 = 16;
const KEY_REVOKED: u8 = 17;
const CLOCK_STEPPED: u8 = 18;
const EXPIRED: u8 = 19;
const WEBHOOK_KEY_ADDED: u8 = 20;
const SUBSCRIPTION_CREATED: u8 = 21;
const SUBSCRIPTION_DELETED: u8 = 22;
const LINKED: u8 = 23;
const UNLINKED: u8 = 24;
const CURSORS_SET: u8 = 25;
const CURSOR_REMOVED: u8 = 26;
/// Only read: progress without the parts of manifest 6.
const SHORT_PROGRESSED: u8 = 27;
const ANNOUNCED: u8 = 28;
const RULE_SET: u8 = 29;
const DEFAULT_RULE_SET: u8 = 30;
const TRIMMED: u8 = 31;
const PROGRESSED: u8 = 32;
const SUBSCRIPTION_UPDATED: u8 = 33;
const PROPERTIES_SET: u8 = 34;
const LIMITS_SET: u8 = 35;
const USAGE_ADDED: u8 = 36;
const NO_OP: u8 = 37;
const PLACEMENT_SET: u8 = 38;
const LEASES_BEGUN: u8 = 39;
const LEASES_ENDED: u8 = 40;
const ALARMS_SET: u8 = 41;
const REDACTED: u8 = 42;

/// The newest kind of entry.
pub const KIND_MAX: u8 = REDACTED;

impl Entry {
    /// Encodes the entry.
    pub fn encode(&self) -> Encoded {
        let mut e = Encoder::default();
        match self {
            Self::BucketCreated { bucket, at } => {
                e.byte(BUCKET_CREATED).text(bucket.as_str()).number(at.0);
            }
            Self::BucketDeleted { bucket } => {
                e.byte(BUCKET_DELETED).text(bucket.as_str());
            }
            Self::Listed { name } => {
                e.byte(LISTED).text(name.key());
            }
            Self::ListedAsSoftDeleted { name } => {
                e.byte(LISTED_AS_SOFT_DELETED).text(name.key());
            }
            Self::Unlisted { name, was_soft_deleted: held } => {
                e.byte(UNLISTED).text(name.key()).flag(*held);
            }
            Self::Created(created) => {
                e.byte(CREATED);
                put_created(&mut e, created);
            }
            Self::Appended(it) => appended::put(e.byte(APPENDED), it),
            Self::ProducerForgotten { id, written_at, producer } => {
                appended::put_forgotten(e.byte(APPENDED), *id, *written_at, producer);
            }
            Self::SoftDeleted { id } => put_id(e.byte(SOFT_DELETED), *id),
            Self::Expired { id } => put_id(e.byte(EXPIRED), *id),
            Self::Removed { id } => put_id(e.byte(REMOVED), *id),
            Self::ForkAdded { source, fork, inherited } => {
                put_id(e.byte(FORK_ADDED), *source);
                put_id(&mut e, *fork);
                put_range(&mut e, inherited);
            }
            Self::ForkReleased { source, fork } => {
                put_id(e.byte(FORK_RELEASED), *source);
                put_id(&mut e, *fork);
            }
            Self::Published { id, snapshot, retain, at } => {
                put_id(e.byte(PUBLISHED), *id);
                put_snapshot(&mut e, snapshot);
                e.flag(*retain).number(at.0);
            }
            Self::Retained { id, offset, record, at } => {
                put_id(e.byte(RETAINED), *id);
                e.number(offset.0).number(record.0).number(at.0);
            }
            Self::Renewed { id, at } => {
                put_id(e.byte(RENEWED), *id);
                e.number(at.0);
            }
            Self::AttributesSet { id, json, at } => {
                put_id(e.byte(ATTRIBUTES_SET), *id);
                e.option(json.as_deref(), |e, json| {
                    e.bytes(json);
                });
                e.number(at.0);
            }
            Self::KeyCreated(key) => {
                e.byte(KEY_CREATED);
                put_key(&mut e, key);
            }
            Self::KeyRevoked { id } => {
                e.byte(KEY_REVOKED).number(id.0);
            }
            Self::ClockStepped(step) => put_clock_step(e.byte(CLOCK_STEPPED), step),
            Self::NoOp => {
                e.byte(NO_OP);
            }
            Self::PlacementSet(it) => placement::put_placement(e.byte(PLACEMENT_SET), it),
            Self::Redacted(it) => {
                redaction::put_masks(e.byte(REDACTED), it.id, it.revision, &it.masks);
                e.option(it.snapshot.as_ref(), put_snapshot);
            }
            Self::WebhookKeyAdded(key) => {
                subscription::put_webhook_key(e.byte(WEBHOOK_KEY_ADDED), key);
            }
            Self::Subscription(name, change) => subscription::put_entry(&mut e, name, change),
            Self::PropertiesSet { id, properties } => {
                put_id(e.byte(PROPERTIES_SET), *id);
                put_properties(&mut e, properties);
            }
            Self::RuleSet { id, rule } => {
                put_id(e.byte(RULE_SET), *id);
                put_rule(&mut e, *rule);
            }
            Self::DefaultRuleSet { bucket, rule } => {
                put_rule(e.byte(DEFAULT_RULE_SET).text(bucket.as_str()), *rule);
            }
            Self::Trimmed { id, offset, record } => {
                put_id(e.byte(TRIMMED), *id);
                e.number(offset.0).number(record.0);
            }
            Self::LimitsSet { bucket, limits } => {
                put_limits(e.byte(LIMITS_SET).text(bucket.as_str()), limits);
            }
            Self::UsageAdded { bucket, usage } => {
                put_usage(e.byte(USAGE_ADDED).text(bucket.as_str()), *usage);
            }
        }
        e.finish()
    }

    /// Decodes an entry. Any bytes give an entry or [`Damaged`], never a panic.
    pub fn decode(bytes: &[u8]) -> Result<Self, Damaged> {
        let mut d = Decoder::new(bytes);
        let entry = match d.byte("entry kind")? {
            BUCKET_CREATED => {
                Self::BucketCreated { bucket: take_bucket(&mut d)?, at: take_time(&mut d)? }
            }
            BUCKET_DELETED => Self::BucketDeleted { bucket: take_bucket(&mut d)? },
            LISTED => Self::Listed { name: take_name(&mut d)? },
            LISTED_AS_SOFT_DELETED => Self::ListedAsSoftDeleted { name: take_name(&mut d)? },
            UNLISTED => {
                Self::Unlisted { name: take_name(&mut d)?, was_soft_deleted: d.flag("held")? }
            }
            CREATED => Self::Created(Box::new(take_created(&mut d)?)),
            APPENDED => appended::take(&mut d)?,
            SOFT_DELETED => Self::SoftDeleted { id: take_id(&mut d)? },
            EXPIRED => Self::Expired { id: take_id(&mut d)? },
            REMOVED => Self::Removed { id: take_id(&mut d)? },
            FORK_ADDED => Self::ForkAdded {
                source: take_id(&mut d)?,
                fork: take_id(&mut d)?,
                inherited: take_range(&mut d)?,
            },
            FORK_RELEASED => {
                Self::ForkReleased { source: take_id(&mut d)?, fork: take_id(&mut d)? }
            }
            PUBLISHED => Self::Published {
                id: take_id(&mut d)?,
                snapshot: Box::new(take_snapshot(&mut d)?),
                retain: d.flag("retain")?,
                at: take_time(&mut d)?,
            },
            RETAINED => Self::Retained {
                id: take_id(&mut d)?,
                offset: Offset(d.number("retained offset")?),
                record: Record(d.number("retained record")?),
                at: take_time(&mut d)?,
            },
            RENEWED => Self::Renewed { id: take_id(&mut d)?, at: take_time(&mut d)? },
            ATTRIBUTES_SET => Self::AttributesSet {
                id: take_id(&mut d)?,
                json: take_attributes(&mut d)?,
                at: take_time(&mut d)?,
            },
            KEY_CREATED => Self::KeyCreated(Box::new(take_key(&mut d)?)),
            KEY_REVOKED => Self::KeyRevoked { id: KeyId(d.number("key id")?) },
            CLOCK_STEPPED => Self::ClockStepped(take_clock_step(&mut d)?),
            NO_OP => Self::NoOp,
            PLACEMENT_SET => Self::PlacementSet(placement::take_placement(&mut d)?),
            REDACTED => {
                let (id, revision, masks) = redaction::take_masks(&mut d)?;
                let snapshot = d.option("snapshot", take_snapshot)?;
                Self::Redacted(Box::new(Redacted { id, revision, masks, snapshot }))
            }
            WEBHOOK_KEY_ADDED => Self::WebhookKeyAdded(subscription::take_webhook_key(&mut d)?),
            kind @ (SUBSCRIPTION_CREATED..=ANNOUNCED
            | PROGRESSED
            | SUBSCRIPTION_UPDATED
            | LEASES_BEGUN..=ALARMS_SET) => subscription::take_entry(&mut d, kind)?,
            PROPERTIES_SET => {
                Self::PropertiesSet { id: take_id(&mut d)?, properties: take_properties(&mut d)? }
            }
            RULE_SET => Self::RuleSet { id: take_id(&mut d)?, rule: take_rule(&mut d)? },
            DEFAULT_RULE_SET => {
                Self::DefaultRuleSet { bucket: take_bucket(&mut d)?, rule: take_rule(&mut d)? }
            }
            TRIMMED => Self::Trimmed {
                id: take_id(&mut d)?,
                offset: Offset(d.number("retained offset")?),
                record: Record(d.number("retained record")?),
            },
            LIMITS_SET => Self::LimitsSet {
                bucket: take_bucket(&mut d)?,
                limits: Box::new(take_limits(&mut d)?),
            },
            USAGE_ADDED => {
                Self::UsageAdded { bucket: take_bucket(&mut d)?, usage: take_usage(&mut d)? }
            }
            _ => return Err(Damaged { what: "entry kind" }),
        };
        d.end("entry")?;
        Ok(entry)
    }
}

fn put_created(e: &mut Encoder, created: &Created) {
    put_id(e, created.id);
    e.text(created.name.key()).text(created.content.as_str()).number(created.at.0);
    put_life(e, &created.life);
    e.flag(created.closed);
    e.option(created.attributes.as_deref(), |e, json| {
        e.bytes(json);
    });
    e.number(created.start.offset.0).number(created.start.record.0);
    e.number(created.retained.offset.0).number(created.retained.record.0);
    e.number(created.bytes).number(created.count);
    e.option(created.origin.as_ref(), put_origin);
    e.option(created.snapshot.as_deref(), put_snapshot);
}

fn take_created(d: &mut Decoder<'_>) -> Result<Created, Damaged> {
    let created = Created {
        id: take_id(d)?,
        name: take_name(d)?,
        content: take_content(d)?,
        at: take_time(d)?,
        life: take_life(d)?,
        closed: d.flag("closed")?,
        attributes: take_attributes(d)?,
        start: Boundary {
            offset: Offset(d.number("start offset")?),
            record: Record(d.number("start record")?),
        },
        retained: Boundary {
            offset: Offset(d.number("retained offset")?),
            record: Record(d.number("retained record")?),
        },
        bytes: d.number("byte count")?,
        count: d.number("message count")?,
        origin: d.option("origin", take_origin)?,
        snapshot: d.option("snapshot", take_snapshot)?.map(Box::new),
    };
    let (Boundary { offset, record }, (bytes, count)) =
        (created.start, (created.bytes, created.count));
    let next = record.0.checked_add(count).map(Record);
    if offset.0.checked_add(bytes).is_none() || next.is_none_or(|next| next > Record::MAX) {
        return Err(Damaged { what: "first content" });
    }
    Ok(created)
}

pub(crate) fn put_key(e: &mut Encoder, key: &Key) {
    e.number(key.id.0).raw(&key.hash.0).text(&key.label).number(key.created_at.0);
    e.option(key.expires_at, |e, at| {
        e.number(at.0);
    });
    let deleted = key.deleted_buckets.iter().map(Scope::for_deleted_bucket);
    let scopes: Vec<_> = key.scopes.iter().map(Scope::to_string).chain(deleted).collect();
    e.list(scopes.iter(), |e, scope| {
        e.text(scope);
    });
}

pub(crate) fn take_key(d: &mut Decoder<'_>) -> Result<Key, Damaged> {
    let id = KeyId(d.number("key id")?);
    let hash = KeyHash(take_array(d, "key hash")?);
    let label = d.text("key label")?.to_owned();
    let created_at = take_time(d)?;
    let expires_at = d.option("key expiry", take_wall_time)?;
    let (mut scopes, mut deleted_buckets) = (Vec::new(), Vec::new());
    d.list("scopes", |d| {
        let text = d.text("scope")?;
        match Scope::deleted_bucket(text) {
            Some(bucket) => deleted_buckets.push(bucket),
            None => scopes.push(Scope::read(text).map_err(|_bad| Damaged { what: "scope" })?),
        }
        Ok(())
    })?;
    let scopes = Scopes::new(scopes).map_err(|_bad| Damaged { what: "scopes" })?;
    Ok(Key { id, hash, label, scopes, deleted_buckets, created_at, expires_at })
}

pub(crate) fn put_clock_step(e: &mut Encoder, step: &ClockStep) {
    e.number(step.node.0).number(step.wall.0);
    e.option(step.uptime, |e, uptime| {
        e.raw(&uptime.boot.to_le_bytes()).number(uptime.ms);
    });
}

pub(crate) fn take_clock_step(d: &mut Decoder<'_>) -> Result<ClockStep, Damaged> {
    let (node, wall) = (take_time(d)?, take_wall_time(d)?);
    let uptime = d.option("uptime", |d| {
        let boot = u128::from_le_bytes(take_array(d, "boot id")?);
        Ok(Uptime { boot, ms: d.number("uptime")? })
    })?;
    Ok(ClockStep { node, wall, uptime })
}

pub(crate) fn put_id(e: &mut Encoder, id: StreamId) {
    // Shard and counter are separate numbers, because the counter is small and the whole id is not.
    e.byte(id.shard().0).number(id.counter());
}

pub(crate) fn take_id(d: &mut Decoder<'_>) -> Result<StreamId, Damaged> {
    Ok(StreamId::new(ShardNo(d.byte("shard")?), take_counter(d)?))
}

pub(crate) fn take_counter(d: &mut Decoder<'_>) -> Result<u64, Damaged> {
    let counter = d.number("stream counter")?;
    if counter <= StreamId::COUNTER_MAX {
        Ok(counter)
    } else {
        Err(Damaged { what: "stream counter" })
    }
}

pub(crate) fn put_range(e: &mut Encoder, range: &Range<Offset>) {
    e.number(range.start.0).number(range.end.0);
}

pub(crate) fn take_range(d: &mut Decoder<'_>) -> Result<Range<Offset>, Damaged> {
    Ok(Offset(d.number("range start")?)..Offset(d.number("range end")?))
}

pub(crate) fn take_name(d: &mut Decoder<'_>) -> Result<StreamName, Damaged> {
    StreamName::from_stored(d.text("stream name")?).ok_or(Damaged { what: "stream name" })
}

pub(crate) fn take_bucket(d: &mut Decoder<'_>) -> Result<BucketId, Damaged> {
    match d.text("bucket id")? {
        "" => Ok(BucketId::base()),
        text => BucketId::parse(text).map_err(|_invalid| Damaged { what: "bucket id" }),
    }
}

pub(crate) fn take_time(d: &mut Decoder<'_>) -> Result<NodeTime, Damaged> {
    d.number("time").map(NodeTime)
}

fn take_wall_time(d: &mut Decoder<'_>) -> Result<WallTime, Damaged> {
    d.number("time").map(WallTime)
}

pub(crate) fn take_content(d: &mut Decoder<'_>) -> Result<ContentType, Damaged> {
    ContentType::parse(d.text("content type")?).map_err(|_invalid| Damaged { what: "content type" })
}

pub(crate) fn take_attributes(d: &mut Decoder<'_>) -> Result<Option<Bytes>, Damaged> {
    d.option("attributes", |d| d.bytes("attributes").map(Bytes::copy_from_slice))
}

pub(crate) fn take_seq(d: &mut Decoder<'_>) -> Result<Option<Bytes>, Damaged> {
    d.option("stream seq", |d| d.bytes("stream seq").map(Bytes::copy_from_slice))
}

pub(crate) fn put_stamp(e: &mut Encoder, stamp: &ProducerStamp) {
    e.text(&stamp.id).number(stamp.epoch).number(stamp.seq);
}

pub(crate) fn take_stamp(d: &mut Decoder<'_>) -> Result<ProducerStamp, Damaged> {
    Ok(ProducerStamp {
        id: d.text("producer id")?.into(),
        epoch: d.number("producer epoch")?,
        seq: d.number("producer seq")?,
    })
}

pub(crate) fn put_life(e: &mut Encoder, life: &Life) {
    match life {
        Life::Endless => {
            e.byte(0);
        }
        Life::Ttl { window, renewed_at, inherited, grace: _ } => {
            e.byte(1).number(window.seconds()).number(renewed_at.0).flag(*inherited);
        }
        Life::Until { at, inherited } => {
            e.byte(2).text(at.as_str()).flag(*inherited);
        }
    }
}

pub(crate) fn take_life(d: &mut Decoder<'_>) -> Result<Life, Damaged> {
    match d.byte("lifetime")? {
        0 => Ok(Life::Endless),
        1 => {
            let window = Ttl::from_seconds(d.number("ttl")?).ok_or(Damaged { what: "ttl" })?;
            Ok(Life::ttl(window, take_time(d)?, d.flag("inherited")?))
        }
        2 => Ok(Life::Until {
            at: ExpiresAt::parse(d.text("expiry")?)
                .map_err(|_invalid| Damaged { what: "expiry" })?,
            inherited: d.flag("inherited")?,
        }),
        _ => Err(Damaged { what: "lifetime" }),
    }
}

pub(crate) fn put_rule(e: &mut Encoder, rule: RetentionRule) {
    for value in rule.values() {
        e.number(value);
    }
}

pub(crate) fn take_rule(d: &mut Decoder<'_>) -> Result<RetentionRule, Damaged> {
    let mut values = [0; _];
    for value in &mut values {
        *value = d.number("retention rule")?;
    }
    Ok(RetentionRule::from_values(values))
}

pub(crate) fn put_limits(e: &mut Encoder, limits: &BucketLimits) {
    for limit in Limit::ALL {
        e.option(limits.get(limit), |e, value| {
            e.number(value);
        });
    }
}

pub(crate) fn take_limits(d: &mut Decoder<'_>) -> Result<BucketLimits, Damaged> {
    Limit::ALL.into_iter().try_fold(BucketLimits::default(), |limits, limit| {
        Ok(limits.with([(limit, d.option("limit", |d| d.number("limit"))?)]))
    })
}

pub(crate) fn put_usage(e: &mut Encoder, usage: StoredUsage) {
    e.number(usage.removed_bytes).number(usage.read_bytes);
}

pub(crate) fn take_usage(d: &mut Decoder<'_>) -> Result<StoredUsage, Damaged> {
    let removed_bytes = d.number("removed bytes")?;
    Ok(StoredUsage { removed_bytes, read_bytes: d.number("read bytes")? })
}

/// Stored properties begin with a byte of flags, and this is the greatest one. Bit 0 is
/// `is_imported`. A new property takes the next bit, and follows the others if that is set.
pub const PROPERTY_FLAGS_MAX: u8 = 1;

pub(crate) fn put_properties(e: &mut Encoder, properties: &Properties) {
    let Properties { is_imported, copy_of } = properties;
    e.byte(u8::from(*is_imported)).option(copy_of.as_deref(), |e, source| {
        e.text(source);
    });
}

pub(crate) fn take_properties(d: &mut Decoder<'_>) -> Result<Arc<Properties>, Damaged> {
    let flags = d.byte("imported")?;
    if flags > PROPERTY_FLAGS_MAX {
        return Err(Damaged { what: "imported" });
    }
    let copy_of = d.option("copy of", |d| d.text("copy of").map(Box::from))?;
    Ok(Arc::new(Properties { is_imported: flags & 1 != 0, copy_of }))
}

pub(crate) fn put_origin(e: &mut Encoder, origin: &Origin) {
    e.text(origin.source.key());
    put_id(e, origin.source_id);
    e.number(origin.anchor.0).number(origin.sub_offset);
    let ancestors: Vec<_> =
        std::iter::successors(origin.lineage.as_ref(), |l| l.parent.as_ref()).collect();
    e.list(ancestors.into_iter(), |e, ancestor| {
        put_id(e, ancestor.stream);
        e.number(ancestor.end.0);
    });
}

pub(crate) fn take_origin(d: &mut Decoder<'_>) -> Result<Origin, Damaged> {
    let source = take_name(d)?;
    let source_id = take_id(d)?;
    let (anchor, sub_offset) = (Offset(d.number("anchor")?), d.number("sub-offset")?);
    let mut ancestors = Vec::new();
    d.list("lineage", |d| {
        // Longer chains are never written, and dropping one could overflow the stack.
        if ancestors.len() == FORK_DEPTH_MAX {
            return Err(Damaged { what: "lineage" });
        }
        ancestors.push((take_id(d)?, Offset(d.number("lineage end")?)));
        Ok(())
    })?;
    let lineage = ancestors
        .into_iter()
        .rev()
        .fold(None, |parent, (stream, end)| Some(Arc::new(Lineage { stream, end, parent })));
    Ok(Origin { source, source_id, anchor, sub_offset, lineage })
}

pub(crate) fn put_snapshot(e: &mut Encoder, snapshot: &Snapshot) {
    e.number(snapshot.offset.0).number(snapshot.record.0).raw(&snapshot.digest.0);
    e.text(snapshot.content.as_str()).raw(&snapshot.blob.0.to_le_bytes()).number(snapshot.len);
}

pub(crate) fn take_snapshot(d: &mut Decoder<'_>) -> Result<Snapshot, Damaged> {
    Ok(Snapshot {
        offset: Offset(d.number("snapshot offset")?),
        record: Record(d.number("snapshot record")?),
        digest: Digest(take_array(d, "snapshot digest")?),
        content: take_content(d)?,
        blob: BlobId(u128::from_le_bytes(take_array(d, "blob id")?)),
        len: d.number("snapshot length")?,
    })
}

fn take_array<const N: usize>(d: &mut Decoder<'_>, what: &'static str) -> Result<[u8; N], Damaged> {
    d.raw(N, what)?.try_into().map_err(|_wrong_length| Damaged { what })
}
