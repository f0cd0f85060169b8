//! The encoding of subscriptions, in entries and in images (`docs/format.md`, Entries).

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{
    ALARMS_SET, ANNOUNCED, CURSOR_REMOVED, CURSORS_SET, LEASES_BEGUN, LEASES_ENDED, LINKED,
    PROGRESSED, SHORT_PROGRESSED, SUBSCRIPTION_CREATED, SUBSCRIPTION_DELETED, SUBSCRIPTION_UPDATED,
    UNLINKED, put_id, put_range, take_array, take_bucket, take_id, take_name, take_range,
    take_time,
};
use crate::codec::{Damaged, Decoder, Encoder};
use crate::entry::{Entry, SubscriptionChange as Change};
use crate::glob::Glob;
use crate::ids::{Offset, StreamId, StreamName, SubscriptionName, WallTime};
use crate::values::{
    Definition, Destination, Leases, Progress, Secret, Stall, StreamLease, Subscription,
    SubscriptionConfig, Tail, Wake, WakeEvent, WakeId, WebhookKey,
};
use crate::webhook_url::WebhookUrl;

/// The types of subscriptions.
const WEBHOOK: u8 = 0;
const PULL_WAKE: u8 = 1;
const POOL: u8 = 2;

/// In an entry, the time of an alarm that is cleared.
const NO_ALARM: WallTime = WallTime(0);

pub(super) fn put_entry(e: &mut Encoder, name: &SubscriptionName, change: &Change) {
    fn start<'e>(e: &'e mut Encoder, kind: u8, name: &SubscriptionName) -> &'e mut Encoder {
        e.byte(kind).text(name.bucket().as_str()).text(name.id())
    }
    match change {
        Change::Created(definition) => {
            put_definition(start(e, SUBSCRIPTION_CREATED, name), definition);
        }
        Change::Updated(definition) => {
            put_definition(start(e, SUBSCRIPTION_UPDATED, name), definition);
        }
        Change::Deleted => {
            start(e, SUBSCRIPTION_DELETED, name);
        }
        Change::Linked(streams) => {
            start(e, LINKED, name).list(streams.iter(), put_name);
        }
        Change::Unlinked(stream) => put_name(start(e, UNLINKED, name), stream),
        Change::CursorsSet(cursors) => {
            start(e, CURSORS_SET, name).list(cursors.iter(), |e, (id, at)| put_cursor(e, *id, *at));
        }
        Change::CursorRemoved(stream) => put_id(start(e, CURSOR_REMOVED, name), *stream),
        Change::Progressed(progress) => put_progress(start(e, PROGRESSED, name), progress),
        Change::Announced(tails) => {
            start(e, ANNOUNCED, name).list(tails.iter(), put_tail);
        }
        Change::LeasesBegun(leases) => {
            start(e, LEASES_BEGUN, name).list(leases.iter(), put_lease);
        }
        Change::LeasesEnded(generations) => {
            start(e, LEASES_ENDED, name).list(generations.iter(), |e, generation| {
                e.number(*generation);
            });
        }
        Change::AlarmsSet(alarms) => {
            start(e, ALARMS_SET, name).list(alarms.iter(), |e, (id, at)| {
                put_alarm(e, *id, at.unwrap_or(NO_ALARM));
            });
        }
    }
}

pub(super) fn take_entry(d: &mut Decoder<'_>, kind: u8) -> Result<Entry, Damaged> {
    let bucket = take_bucket(d)?;
    let name = take_parsed(d, "subscription id", |id| SubscriptionName::new(bucket, id))?;
    let change = match kind {
        SUBSCRIPTION_CREATED => Change::Created(take_definition(d)?),
        SUBSCRIPTION_UPDATED => Change::Updated(take_definition(d)?),
        SUBSCRIPTION_DELETED => Change::Deleted,
        LINKED => Change::Linked(d.collect("links", take_name)?),
        UNLINKED => Change::Unlinked(take_name(d)?),
        CURSORS_SET => Change::CursorsSet(d.collect("cursors", take_cursor)?),
        CURSOR_REMOVED => Change::CursorRemoved(take_id(d)?),
        SHORT_PROGRESSED => Change::Progressed(take_short_progress(d)?),
        PROGRESSED => Change::Progressed(take_progress(d)?),
        ANNOUNCED => Change::Announced(d.collect("tails", take_tail)?),
        LEASES_BEGUN => Change::LeasesBegun(d.collect("leases", take_lease)?),
        LEASES_ENDED => Change::LeasesEnded(d.collect("leases", |d| d.number("generation"))?),
        ALARMS_SET => Change::AlarmsSet(d.collect("alarms", |d| {
            take_alarm(d).map(|(id, at)| (id, (at != NO_ALARM).then_some(at)))
        })?),
        _ => return Err(Damaged { what: "entry kind" }),
    };
    Ok(Entry::Subscription(name, Box::new(change)))
}

pub(crate) fn put_subscription(
    e: &mut Encoder,
    id: &str,
    subscription: &Subscription,
    has_alarms: bool,
) {
    put_definition(e.text(id), &subscription.definition);
    e.list(subscription.explicit.iter(), put_name);
    e.list(subscription.cursors.iter(), |e, (id, at)| put_cursor(e, *id, *at));
    put_progress(e, &subscription.progress);
    e.list(subscription.announced.iter(), put_tail);
    if subscription.definition.config.is_pool() {
        e.list(subscription.leases.all(), put_lease);
        if has_alarms {
            e.list(subscription.alarms.iter(), |e, (id, at)| put_alarm(e, *id, *at));
        }
    }
}

pub(crate) fn take_subscription(
    d: &mut Decoder<'_>,
    has_short_progress: bool,
    has_alarms: bool,
) -> Result<(String, Subscription), Damaged> {
    let id = d.text("subscription id")?.to_owned();
    let mut subscription = Subscription {
        definition: take_definition(d)?,
        explicit: d.collect("links", take_name)?,
        cursors: d.collect("cursors", take_cursor)?,
        progress: if has_short_progress { take_short_progress(d)? } else { take_progress(d)? },
        announced: d.collect("tails", take_tail)?,
        leases: Leases::default(),
        alarms: BTreeMap::new(),
    };
    if subscription.definition.config.is_pool() {
        d.list("leases", |d| take_lease(d).map(|lease| subscription.leases.insert(lease)))?;
        if has_alarms {
            subscription.alarms = d.collect("alarms", take_alarm)?;
        }
    }
    Ok((id, subscription))
}

pub(crate) fn put_webhook_key(e: &mut Encoder, key: &WebhookKey) {
    e.raw(&key.seed.0).number(key.created_at.0);
}

pub(crate) fn take_webhook_key(d: &mut Decoder<'_>) -> Result<WebhookKey, Damaged> {
    Ok(WebhookKey { seed: Secret(take_array(d, "webhook key")?), created_at: take_time(d)? })
}

fn put_definition(e: &mut Encoder, definition: &Definition) {
    let Definition { config, created_at, secret, server_url } = definition;
    match &config.destination {
        Destination::Webhook(url) => e.byte(WEBHOOK).text(url.as_str()),
        Destination::WakeStream(name) => e.byte(PULL_WAKE).text(name.key()),
        Destination::Pool => e.byte(POOL),
    };
    e.option(config.pattern.as_ref().map(Glob::as_str), put_text);
    e.list(config.streams.iter(), put_name).number(config.lease_ttl_ms);
    e.option(config.description.as_deref(), put_text);
    e.number(created_at.0).raw(&secret.0).text(server_url);
}

fn take_definition(d: &mut Decoder<'_>) -> Result<Arc<Definition>, Damaged> {
    let destination = match d.byte("subscription type")? {
        WEBHOOK => Destination::Webhook(take_parsed(d, "webhook URL", WebhookUrl::parse)?),
        PULL_WAKE => Destination::WakeStream(take_name(d)?),
        POOL => Destination::Pool,
        _ => return Err(Damaged { what: "subscription type" }),
    };
    let config = SubscriptionConfig {
        destination,
        pattern: d.option("pattern", |d| take_parsed(d, "pattern", Glob::parse))?,
        streams: d.collect("links", take_name)?,
        lease_ttl_ms: d.number("lease")?,
        description: d.option("description", |d| d.text("description").map(str::to_owned))?,
    };
    Ok(Arc::new(Definition {
        config,
        created_at: take_time(d)?,
        secret: Secret(take_array(d, "token key")?),
        server_url: d.text("server URL")?.to_owned(),
    }))
}

fn put_progress(e: &mut Encoder, progress: &Progress) {
    e.number(progress.generation).number(progress.failures).number(progress.retry_at.0);
    e.option(progress.wake.as_ref(), |e, wake| {
        e.number(wake.id.0).flag(wake.is_delivered);
        e.option(wake.lease_until, |e, until| {
            e.number(until.0);
        });
        e.option(wake.holder.as_deref(), put_text);
    });
    e.option(progress.error.as_deref(), put_text);
    e.number(progress.stalls).byte(progress.last_stall as u8).flag(progress.is_paused);
    if let Some(wake) = &progress.wake {
        e.flag(wake.has_acks).option(wake.event.as_ref(), |e, event| {
            put_id(e, event.stream);
            put_range(e, &event.range);
            e.number(event.at.0);
        });
    }
}

fn take_progress(d: &mut Decoder<'_>) -> Result<Progress, Damaged> {
    let mut progress = take_short_progress(d)?;
    progress.error = d.option("error", |d| d.text("error").map(str::to_owned))?;
    progress.stalls = d.number("stalls")?;
    progress.last_stall = match d.byte("stall")? {
        0 => Stall::Released,
        1 => Stall::LeaseExpired,
        2 => Stall::Unclaimed,
        3 => Stall::EventLost,
        _ => return Err(Damaged { what: "stall" }),
    };
    progress.is_paused = d.flag("paused")?;
    if let Some(wake) = &mut progress.wake {
        wake.has_acks = d.flag("has acks")?;
        wake.event = d.option("wake event", |d| {
            Ok(WakeEvent { stream: take_id(d)?, range: take_range(d)?, at: take_time(d)? })
        })?;
    }
    Ok(progress)
}

fn take_short_progress(d: &mut Decoder<'_>) -> Result<Progress, Damaged> {
    Ok(Progress {
        generation: d.number("generation")?,
        failures: d.number("failures")?,
        retry_at: take_time(d)?,
        wake: d.option("wake", |d| {
            Ok(Wake {
                id: WakeId(d.number("wake id")?),
                is_delivered: d.flag("delivered")?,
                lease_until: d.option("lease", take_time)?,
                holder: d.option("holder", |d| d.text("holder").map(str::to_owned))?,
                has_acks: false,
                event: None,
            })
        })?,
        ..Progress::default()
    })
}

fn put_lease(e: &mut Encoder, lease: &StreamLease) {
    let StreamLease { generation, id, holder, since, ttl_ms, tail, acked } = lease;
    e.number(*generation).number(id.0).text(holder).number(since.0).number(*ttl_ms);
    put_tail(e, tail);
    e.option(*acked, |e, acked| {
        e.number(acked.0);
    });
}

fn take_lease(d: &mut Decoder<'_>) -> Result<StreamLease, Damaged> {
    Ok(StreamLease {
        generation: d.number("generation")?,
        id: WakeId(d.number("wake id")?),
        holder: d.text("holder")?.into(),
        since: take_time(d)?,
        ttl_ms: d.number("lease")?,
        tail: take_tail(d)?,
        acked: d.option("cursor", |d| d.number("cursor").map(Offset))?,
    })
}

fn put_tail(e: &mut Encoder, tail: &Tail) {
    put_cursor(e.text(tail.name.key()), tail.stream, tail.offset);
}

fn take_tail(d: &mut Decoder<'_>) -> Result<Tail, Damaged> {
    let (name, (stream, offset)) = (take_name(d)?, take_cursor(d)?);
    Ok(Tail { name, stream, offset })
}

fn put_cursor(e: &mut Encoder, stream: StreamId, offset: Offset) {
    put_id(e, stream);
    e.number(offset.0);
}

fn take_cursor(d: &mut Decoder<'_>) -> Result<(StreamId, Offset), Damaged> {
    Ok((take_id(d)?, Offset(d.number("cursor")?)))
}

fn put_alarm(e: &mut Encoder, stream: StreamId, at: WallTime) {
    put_id(e, stream);
    e.number(at.0);
}

fn take_alarm(d: &mut Decoder<'_>) -> Result<(StreamId, WallTime), Damaged> {
    Ok((take_id(d)?, WallTime(d.number("alarm")?)))
}

fn put_name(e: &mut Encoder, name: &StreamName) {
    e.text(name.key());
}

fn put_text(e: &mut Encoder, text: &str) {
    e.text(text);
}

fn take_parsed<T, E>(
    d: &mut Decoder<'_>,
    what: &'static str,
    parse: impl FnOnce(&str) -> Result<T, E>,
) -> Result<T, Damaged> {
    parse(d.text(what)?).map_err(|_invalid| Damaged { what })
}
