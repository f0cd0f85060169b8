//! A node that takes over or restores must find the end of a log that another process wrote, and
//! may still be writing. In the store, a log is a series of numbered objects, its *slots*. The
//! first free number need not be the end: if a slot was deleted, stopping there would silently drop
//! all later commits.
//!
//! So [`find_end`] also looks beyond a free slot, and the restore then reports the gap. It uses a
//! listing. If that is slow, and the log is not from `--replicate`, it reads the next
//! [`LOOK_AHEAD_SLOTS`] slots by number and checks the result against the owner's heartbeat.
//!
//! To stop the old writer, [`seal`] creates a *seal*, an object without data, in the slot at the
//! end. A slot can be created only once, so the writer's next commit fails. A busy writer could win
//! each race for that slot, so after a lost race another seal is placed some slots ahead.

use std::ops::Range;

use bytes::Bytes;
use headwater_core::ids::Lsn;
use headwater_format::error::{Error, Kind, Result};
use headwater_store_client::Listed;

use crate::client::Client;
use crate::layout::{self, Batch, LogName, Mode, Slot, TailLog, Version};
use crate::parallel;
use crate::settings::FILE_SLOTS_MAX;
use crate::versions::{self, unless_unreadable};

/// The bytes that tell a seal from a slot with frames.
const SLOT_START: Range<u64> = 0..Slot::TAG_BYTES + 1;

/// How far ahead of a writing owner a second seal is placed at first.
const SEAL_AHEAD_SLOTS: u64 = 8;

/// Without a listing, this many slots are read after a free one. That finds each later slot, since
/// an owner writes at most as many beyond both its heartbeat and its newest manifest version.
pub(crate) const LOOK_AHEAD_SLOTS: u64 = 1_000;

/// How many of these GETs are sent at a time, even with little memory: each has a few bytes.
const LOOK_AHEAD_CONCURRENCY: usize = 32;

/// Tests with short log files read only the slots of this many files.
const LOOK_AHEAD_FILES: u64 = 2;
const _: () = assert!(LOOK_AHEAD_FILES * FILE_SLOTS_MAX >= LOOK_AHEAD_SLOTS);

/// The first slot of `log` that is free or has a seal, and has no frames after it. So a slot that
/// somebody has deleted does not end the log, and the restore reports it. `mode` is that of the
/// log's writer.
pub(crate) fn find_end(client: &Client, log: TailLog, mode: Mode) -> Result<u64> {
    let end = apparent_end(client, log)?;
    // Only the writer of the log makes such a seal, and it knows the end.
    if read_start(client, &log.name.key(end), Ok)? == Some(Slot::Seal { is_clean: true }.encode()) {
        return Ok(end);
    }
    let prefix = log.name.prefix();
    let found = match mode {
        Mode::Durable => {
            if let Some(page) = client.list_quickly(&prefix, &key_before(log.name, end)) {
                return end_of_listed(client, log.name, end, page);
            }
            match end_without_listing(client, log.name, end)? {
                End::Proven(found) => return Ok(found),
                End::Apparent(found) => found,
            }
        }
        // A replica does not keep to `LOOK_AHEAD_SLOTS`.
        Mode::Replica => end,
    };
    // The gap may be longer. Or the log has no slots left, and then its listing is fast.
    let page = client.list_patiently(&prefix, &key_before(log.name, found))?;
    end_of_listed(client, log.name, found, page)
}

/// The key after which a listing begins with `slot`.
pub(crate) fn key_before(log: LogName, slot: u64) -> String {
    slot.checked_sub(1).map(|before| log.key(before)).unwrap_or_default()
}

/// The end of `log`, whose slot `end` was free. `page` begins the listing from that slot on.
fn end_of_listed(
    client: &Client,
    log: LogName,
    mut end: u64,
    mut page: Vec<Listed>,
) -> Result<u64> {
    loop {
        let was_free = end;
        let last = client.find_listed(&log.prefix(), page, |page| Ok(last_with_frames(page)))?;
        // A listing may be late.
        let listed_end = last.map_or(end, |last| last + 1);
        end = first_without_frames(client, log, listed_end)?;
        // An owner that is still writing could fill each further page.
        if end == was_free || is_intact(client, log, was_free)? {
            return Ok(end);
        }
        page = client.list_patiently(&log.prefix(), &key_before(log, end))?;
    }
}

/// The end of a log as far as GETs show it.
enum End {
    /// The heartbeat names no later commit.
    Proven(u64),
    /// More slots may follow after a gap.
    Apparent(u64),
}

fn end_without_listing(client: &Client, log: LogName, mut end: u64) -> Result<End> {
    let heartbeat = versions::heartbeat(client, log.epoch)?;
    while let Some(last) = look_ahead(client, log, end)? {
        let was_free = end;
        end = first_without_frames(client, log, last + 1)?;
        // That was no gap: the owner is still writing, and this search would never end.
        if is_intact(client, log, was_free)? {
            break;
        }
    }
    let lsn = lsn_before(client, log, end)?;
    // A gateway's page can pass for a free slot, but not for a heartbeat. A listing would show that
    // too, but MinIO can queue it behind the abandoned one.
    let is_from_store = versions::heartbeat(client, log.epoch)?.is_some();
    let is_proven = is_from_store && heartbeat.is_some_and(|it| it.lag.stored <= lsn);
    Ok(if is_proven { End::Proven(end) } else { End::Apparent(end) })
}

fn first_without_frames(client: &Client, log: LogName, start: u64) -> Result<u64> {
    let concurrency = client.settings().concurrency;
    parallel::first_missing(start, concurrency, |slot| has_frames(client, log, slot))
}

/// Like [`find_end`], but a deleted or damaged slot may pass for the end. No data may rest on it.
pub(crate) fn apparent_end(client: &Client, log: TailLog) -> Result<u64> {
    parallel::first_missing(log.first, client.settings().concurrency, |slot| {
        is_intact(client, log.name, slot)
    })
}

/// The part of `log` in which a search for its end has to look. `seen_end` is an earlier result of
/// [`apparent_end`] for this log. It counts only if the store still has the slot before it, so
/// that the search finds the same end with it and without it.
pub(crate) fn skip_to(client: &Client, log: TailLog, seen_end: Option<u64>) -> Result<TailLog> {
    match seen_end.filter(|end| *end > log.first) {
        Some(first) if is_intact(client, log.name, first - 1)? => Ok(TailLog { first, ..log }),
        _ => Ok(log),
    }
}

/// The slots of `log`, with the replaced ones before them that are not deleted yet. A deleted or
/// damaged slot may hide further ones.
pub(crate) fn kept_slots(client: &Client, log: TailLog) -> Result<Range<u64>> {
    let replaced = parallel::first_missing(0, client.settings().concurrency, |back| {
        log.first.checked_sub(back + 1).map_or(Ok(false), |slot| is_intact(client, log.name, slot))
    })?;
    Ok(log.first - replaced..apparent_end(client, log)?)
}

/// The lowest of `slots` that has a seal.
pub(crate) fn first_seal(client: &Client, log: LogName, slots: &[u64]) -> Result<Option<u64>> {
    let seals = parallel::map(slots, client.settings().concurrency, |slot| {
        let start = read_start(client, &log.key(*slot), Ok)?;
        Ok(start.is_some_and(|it| Slot::has_frames(&it) == Some(false)).then_some(*slot))
    })?;
    Ok(seals.into_iter().flatten().min())
}

fn last_with_frames(listed: &[Listed]) -> Option<u64> {
    let with_frames = listed.iter().filter(|object| object.len > Slot::TAG_BYTES);
    with_frames.rev().find_map(|object| layout::number_of(&object.key))
}

/// The last group of the slot before `end`, or 0 if that is unknown. If the slot does not end its
/// batch, it is the group before, so that a heartbeat which names that batch is ahead of it.
fn lsn_before(client: &Client, log: LogName, end: u64) -> Result<Lsn> {
    let Some(key) = end.checked_sub(1).map(|slot| log.key(slot)) else { return Ok(Lsn::ZERO) };
    let lsn = client.get(&key, |bytes| match Slot::decode(&key, &bytes)? {
        Slot::Frames { batch: Some(batch), ends_batch, .. } => {
            Ok(Lsn(batch.last_lsn.0.saturating_sub(u64::from(!ends_batch))))
        }
        _ => Ok(Lsn::ZERO),
    });
    Ok(unless_unreadable(lsn)?.flatten().unwrap_or(Lsn::ZERO))
}

/// The last slot with frames among those that closely follow `first`.
fn look_ahead(client: &Client, log: LogName, first: u64) -> Result<Option<u64>> {
    let settings = client.settings();
    let count = (LOOK_AHEAD_FILES * settings.file_slots_max).min(LOOK_AHEAD_SLOTS);
    let slots: Vec<_> = (first..=first + count).collect();
    let threads = if settings.allows_threads() { LOOK_AHEAD_CONCURRENCY } else { 1 };
    let written = parallel::map(&slots, threads, |slot| {
        // The restore reports or repairs a damaged slot.
        let found = unless_unreadable(has_frames(client, log, *slot))?;
        Ok((found != Some(false)).then_some(*slot))
    })?;
    Ok(written.into_iter().flatten().max())
}

/// Whether a slot begins like one with frames.
pub(crate) fn is_intact(client: &Client, log: LogName, slot: u64) -> Result<bool> {
    Ok(unless_unreadable(has_frames(client, log, slot))? == Some(true))
}

fn has_frames(client: &Client, log: LogName, slot: u64) -> Result<bool> {
    let key = log.key(slot);
    let no_slot = || Error::corrupt(&key, 0, "the object is not a slot of a log");
    read_start(client, &key, |start| {
        start.map_or(Ok(false), |start| Slot::has_frames(&start).ok_or_else(no_slot))
    })
}

fn read_start<T>(
    client: &Client,
    key: &str,
    decode: impl Fn(Option<Bytes>) -> Result<T>,
) -> Result<T> {
    match client.read(key, Some(SLOT_START), &decode) {
        // A store refuses each range of an object that has been emptied.
        Err(error) if error.kind == Kind::Unavailable && client.answers(key) => {
            client.read(key, None, decode)
        }
        result => result,
    }
}

/// The tail of `version`, with the current end of its last log.
pub(crate) fn with_end(client: &Client, version: &Version) -> Result<Vec<TailLog>> {
    let mut tail = version.tail.clone();
    if let Some(last) = tail.last_mut() {
        last.end = Some(find_end(client, *last, version.mode)?);
    }
    Ok(tail)
}

/// The last complete batch of a replica's `log`. `None` if it has none, or is of format 1.
pub(crate) fn last_batch(client: &Client, log: TailLog) -> Result<Option<Batch>> {
    for slot in (log.first..find_end(client, log, Mode::Replica)?).rev() {
        let key = log.name.key(slot);
        let (ends_batch, batch) = client.require(&key, None, |bytes| {
            Ok(match Slot::decode(&key, &bytes)? {
                Slot::Frames { ends_batch, batch, .. } => (ends_batch, batch),
                Slot::Seal { .. } => (false, None),
            })
        })?;
        if ends_batch {
            return Ok(batch);
        }
    }
    Ok(None)
}

/// Whether a replica has sealed its `log` at a clean stop.
pub(crate) fn has_clean_seal(client: &Client, log: TailLog) -> Result<bool> {
    let key = log.name.key(find_end(client, log, Mode::Replica)?);
    let is_clean = |bytes: Bytes| Ok(Slot::decode(&key, &bytes)? == Slot::Seal { is_clean: true });
    Ok(client.get(&key, is_clean)?.unwrap_or(false))
}

/// The end of a log.
pub(crate) struct Seal {
    pub(crate) slot: u64,
    pub(crate) is_clean: bool,
}

/// Seals `log` at its first free slot, unless it has a seal. The log of a replica must have one.
pub(crate) fn seal(client: &Client, mut log: TailLog) -> Result<Seal> {
    let seal = Slot::Seal { is_clean: false }.encode();
    let create = |key: &str| {
        client.create(key, &seal, Mode::Durable, |stored| Slot::decode(key, stored).map(drop))
    };
    let mut ahead = SEAL_AHEAD_SLOTS;
    loop {
        let end = find_end(client, log, Mode::Durable)?;
        let key = log.name.key(end);
        if let Slot::Seal { is_clean } = Slot::decode(&key, &create(&key)?)? {
            return Ok(Seal { slot: end, is_clean });
        }
        // A busy owner could win each race for the next slot. It stops at this seal at the latest.
        create(&log.name.key(end + ahead))?;
        (log.first, ahead) = (end + 1, ahead * 2);
    }
}
