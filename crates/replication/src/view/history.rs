//! Restores to a point in time.
//!
//! Each manifest version has the files of one moment, and its log has the commits after that. Both
//! stay for [`crate::Settings::delete_after`] after they were replaced. So the state at a time is
//! the last version from before it, with the frames up to that time.

use std::iter::successors;
use std::ops::RangeInclusive;
use std::time::Duration;

use headwater_core::ids::{Lsn, WallTime};
use headwater_core::lifetime::rfc3339;
use headwater_format::error::{Error, Kind, Result};

use crate::client::Client;
use crate::disk::TieredDisk;
use crate::full_body::FullBody;
use crate::layout::{Heartbeat, History, Mode, TailLog, Version};
use crate::restore::{Restore, Stop, Until};
use crate::{tail, versions};

/// The pause between two reads of the heartbeat, while a replica is not complete up to a time.
const PAUSE: Duration = Duration::from_millis(250);

/// How many adjacent gaps on each side an error joins. Each one costs the download of a tail.
const ADJACENT_GAPS_MAX: usize = 16;

/// Two moments between which a replica has no state.
#[derive(Clone, Copy)]
pub(super) struct Gap {
    before: WallTime,
    after: WallTime,
}

impl Gap {
    /// Joins the gaps that have one of the two moments inside. `gap_at` finds the gap of a moment.
    pub(super) fn widen(mut self, gap_at: impl Fn(WallTime) -> Option<Self>) -> Self {
        let earlier = |&time: &WallTime| gap_at(time).map(|it| it.before).filter(|it| *it < time);
        let later = |&time: &WallTime| gap_at(time).map(|it| it.after).filter(|it| *it > time);
        self.before = successors(Some(self.before), earlier)
            .take(ADJACENT_GAPS_MAX)
            .fold(self.before, Ord::min);
        self.after =
            successors(Some(self.after), later).take(ADJACENT_GAPS_MAX).fold(self.after, Ord::max);
        self
    }

    /// The error for a restore of `time`.
    pub(super) fn error(self, client: &Client, time: WallTime) -> Error {
        let advice = match version_at(client, self.before) {
            Err(outside) if outside.kind == Kind::Format => {
                "the earlier time has left the range, so restore the later one"
            }
            _ => "restore one of these two times",
        };
        let [time, before, after] = [time, self.before, self.after].map(rfc3339);
        let detail = format!(
            "cannot restore {time}: after an outage or a crash, the replica has no state between \
             {before} and {after}; {advice}"
        );
        Error::format("", detail)
    }
}

/// The moments that can be restored from a store, according to its newest version and heartbeat.
pub(super) fn range(
    client: &Client,
    newest: &Version,
    heartbeat: Option<Heartbeat>,
) -> Option<RangeInclusive<WallTime>> {
    let history = newest.history?;
    let (from, now) = (history.kept_at(heartbeat), client.clock().wall_time());
    let to = match (newest.mode, heartbeat) {
        (Mode::Replica, Some(Heartbeat { has_stopped: true, wall, .. }))
        | (Mode::Durable, Some(Heartbeat { wall, .. })) => now.max(wall),
        (Mode::Durable, None) => now,
        (Mode::Replica, _) => complete_until(heartbeat).max(history.state_at),
    };
    Some(from.min(to)..=to)
}

/// The moment up to which the log of a replica had all commits at `heartbeat`.
fn complete_until(heartbeat: Option<Heartbeat>) -> WallTime {
    let known = heartbeat.filter(|it| it.lag.ms == 0 || it.lag.stored.0 > 0);
    WallTime(known.map_or(0, |it| it.wall.0.saturating_sub(it.lag.ms)))
}

/// The version from which the state at `time` is restored.
///
/// # Errors
/// `Format` if the time is outside the range that can be restored.
pub(super) fn version_at(client: &Client, time: WallTime) -> Result<Version> {
    let until = client.now() + client.settings().timeout;
    loop {
        let newest = super::newest(client)?;
        let heartbeat = versions::heartbeat(client, newest.epoch)?;
        let Some(range) = range(client, &newest, heartbeat) else {
            let detail = "the store has no times yet: only its newest state can be restored";
            return Err(Error::format("", detail));
        };
        let mut to = *range.end();
        if time > to
            && let Some(log) = newest.tail.last().filter(|_| newest.mode == Mode::Replica)
        {
            to = tail::last_batch(client, *log)?.map_or(to, |batch| batch.wall.max(to));
        }
        let range = *range.start()..=to;
        if range.contains(&time) {
            let is_early = |it: &Version| it.history.is_none_or(|history| history.state_at <= time);
            let version = versions::last_early(client, &newest, is_early)?;
            return version.filter(|it| it.history.is_some()).ok_or_else(|| outside(time, &range));
        }
        // The next heartbeat of an idle replica may extend the range.
        let now = client.clock().wall_time();
        let is_running = heartbeat.is_some_and(|it| now.0 < it.wall.0 + 2 * it.interval_ms);
        if !is_running || !(to..=now).contains(&time) || client.now() >= until {
            return Err(outside(time, &range));
        }
        client.clock().sleep(PAUSE);
    }
}

/// Makes the data directory of the state at `time` from `version`. Returns its last group, or the
/// gap if the store never had that state.
///
/// # Errors
/// Also `Corrupt` if the store has deleted that state meanwhile.
pub(super) fn restore(
    client: &Client,
    disk: &TieredDisk,
    version: &Version,
    body: &FullBody,
    time: WallTime,
) -> Result<Result<Lsn, Gap>> {
    let history @ History { state_at, state_lsn, .. } =
        version.history.ok_or_else(|| deleted(time))?;
    // First, so that the log has everything that the next version was made of.
    let next = versions::read(client, version.number + 1)?;
    let mut restore = Restore::begin(client, disk, body, Some(Until { time, history }))?;
    for log in tail::with_end(client, version)? {
        restore.add_log(log)?;
    }
    let next = next.and_then(|next| Some((next.history?, *next.tail.last()?, next.mode)));
    if let (None, Some((next, log, mode))) = (restore.stop, next)
        && next.state_lsn > restore.last_lsn
    {
        let last = version.tail.last().map(|last| last.name).filter(|last| *last != log.name);
        let last = last.ok_or_else(|| deleted(time))?;
        // A replica has begun a new log. After an outage or a crash, that one may begin later.
        let heartbeat = versions::heartbeat(client, last.epoch)?;
        let until = complete_until(heartbeat.filter(|_| last.epoch < log.name.epoch));
        let until = until.max(restore.complete_until).max(state_at);
        let log = TailLog { first: 0, ..log };
        let end = Some(tail::find_end(client, log, mode)?);
        match restore.add_log(TailLog { end, ..log }) {
            Err(error) if error.kind != Kind::Corrupt => return Err(error),
            _ if restore.stop.is_some() || restore.last_lsn >= next.state_lsn || time <= until => {}
            _ => return Ok(Err(Gap { before: until, after: next.state_at })),
        }
    }
    match restore.stop {
        Some(Stop::InAtomicBatch { before, last }) => Ok(Err(Gap { before, after: last })),
        _ if restore.last_lsn < state_lsn => Err(deleted(time)),
        _ => Ok(Ok(restore.last_lsn)),
    }
}

fn outside(time: WallTime, range: &RangeInclusive<WallTime>) -> Error {
    let [time, from, to] = [time, *range.start(), *range.end()].map(rfc3339);
    Error::format("", format!("cannot restore {time}: the store has the range {from} to {to}"))
}

fn deleted(time: WallTime) -> Error {
    Error::corrupt("", 0, format!("slots are missing for the state at {}", rfc3339(time)))
}

/// Replaces the error for a missing object by that for the range, if `time` has left the range.
pub(super) fn explain(client: &Client, time: WallTime, error: Error) -> Error {
    if error.kind == Kind::Corrupt {
        version_at(client, time).err().unwrap_or(error)
    } else {
        error
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_is_joined_with_the_gaps_that_contain_its_ends() {
        let gap = |(before, after)| Gap { before: WallTime(before), after: WallTime(after) };
        let gaps = [(0, 10), (10, 22), (20, 30), (28, 40), (35, 50), (50, 60)].map(gap);
        let gap_at = |time| gaps.into_iter().find(|it| it.before < time && time < it.after);
        let Gap { before, after } = gaps[2].widen(gap_at);
        assert_eq!((before.0, after.0), (10, 50));
    }
}
