//! Submits a multi-stream append. It locks the shards of its streams and writes one group, which
//! takes one reservation and one place in the queue however many appends it has.
//!
//! An atomic request can thus lock all shards while its body is copied, and a full disk refuses a
//! whole group. A request that names a stream twice pays for a copy of its producers.

use std::cell::RefCell;

use headwater_core::command::{Logged, Receipt};
use headwater_core::ids::{BucketId, SHARD_COUNT, ShardNo, StreamName};
use headwater_core::multi_append::{self, MultiAppend, MultiDecision, StreamAppend};
use headwater_core::refusal::Refusal;
use headwater_core::stream::usage::{Metering, mark_restored};
use headwater_storage::Error;
use headwater_storage::Use;

use super::Writer;
use super::log_memory::{LogMemory, ReserveMemory};
use crate::shards::{Locked, Needed, add, add_for_lease};
use crate::slow_disk::Pauses;
use crate::usage::MemoryUse;
use crate::{Durable, EngineError};

/// A request that is not atomic is split into groups, so that other requests wait only briefly for
/// its shards. A group ends after this many appends, or after the append that reaches these bytes.
const GROUP_APPENDS_MAX: usize = 256;
const GROUP_BYTES: usize = 1 << 20;

/// The result of a multi-stream append.
#[derive(Debug)]
pub enum MultiOutcome {
    /// The result of each append, in order. After an error, the later appends have none, and are
    /// not applied.
    Results(Vec<Result<Receipt, Refusal>>, Option<EngineError>),
    /// The append with this index has refused an atomic request. An ended lease or a lack of
    /// memory for the log refuses any request, at its first append.
    Refused(usize, Refusal),
}

/// A request while its groups are submitted.
struct Submission<'a> {
    request: &'a MultiAppend,
    metering: Metering,
    memory: RefCell<LogMemory<'a>>,
}

impl<'a> Submission<'a> {
    fn new(request: &'a MultiAppend, metering: Metering, reserve: ReserveMemory<'a>) -> Self {
        Self { request, metering, memory: RefCell::new(LogMemory::new(reserve)) }
    }
}

impl Writer {
    /// Decides and applies the appends of `request`. The outcome may be sent once it is durable.
    /// After an error, nothing was applied.
    pub fn submit_multi(
        &self,
        request: &MultiAppend,
    ) -> Result<(MultiOutcome, Durable), EngineError> {
        let mut unlimited = |_| Ok(());
        self.continue_multi(
            &Submission::new(request, Metering::Metered, &mut unlimited),
            Vec::new(),
        )
    }

    /// Like [`Self::submit_multi`] in [`crate::wait_for_disk`], even if some groups are applied.
    pub async fn submit_multi_waiting(
        &self,
        request: &MultiAppend,
        metering: Metering,
        reserve: ReserveMemory<'_>,
    ) -> Result<(MultiOutcome, Durable), EngineError> {
        let submission = Submission::new(request, metering, reserve);
        let mut pauses = Pauses::default();
        let mut results = Vec::new();
        loop {
            results = match self.continue_multi(&submission, results) {
                Err(error) if pauses.may_retry(&error) => Vec::new(),
                Ok((MultiOutcome::Results(results, Some(error)), _))
                    if pauses.may_retry(&error) =>
                {
                    results
                }
                submitted => return submitted,
            };
            pauses.pause().await;
        }
    }

    /// Submits the appends after those that have `results`.
    fn continue_multi(
        &self,
        submission: &Submission<'_>,
        mut results: Vec<Result<Receipt, Refusal>>,
    ) -> Result<(MultiOutcome, Durable), EngineError> {
        let MultiAppend { appends, is_atomic, .. } = submission.request;
        let mut error = None;
        while error.is_none() && results.len() < appends.len() {
            let rest = &appends[results.len()..];
            let group = if *is_atomic { rest } else { next_group(rest) };
            match self.submit_group(submission, group) {
                Ok(MultiDecision::Write(_, decided)) if results.is_empty() => results = decided,
                Ok(MultiDecision::Write(_, decided)) => results.extend(decided),
                // The lease has ended, or the memory is used up, between two groups.
                Ok(MultiDecision::Refuse(_, refusal)) if !results.is_empty() => {
                    results.resize(appends.len(), Err(refusal));
                }
                Ok(MultiDecision::Refuse(index, refusal)) => {
                    let durable = self.log.durable(self.log.store.enqueued());
                    return Ok((MultiOutcome::Refused(index, refusal), durable));
                }
                Err(first) if results.is_empty() => return Err(first),
                Err(later) => error = Some(later),
            }
        }
        Ok((MultiOutcome::Results(results, error), self.log.durable(self.log.store.enqueued())))
    }

    /// Submits some `appends` of a request.
    fn submit_group(
        &self,
        submission: &Submission<'_>,
        appends: &[StreamAppend],
    ) -> Result<MultiDecision, EngineError> {
        let Submission { request, metering, memory } = submission;
        let is_metered = *metering == Metering::Metered;
        let (bucket, is_atomic, lease) =
            (&request.bucket, request.is_atomic, request.lease.as_deref());
        let (mut needed, mut removable) = (shards(bucket, appends), Vec::new());
        add_for_lease(&mut needed, lease);
        let mut attempts = 0;
        let mut may_free_memory = true;
        let submitted = loop {
            let mut locked = self.shards.lock(&needed);
            // Earlier groups may be applied, so this ends the request like an error of the log.
            if self.shards.check_bucket(|| Some(bucket.as_str())).is_err() {
                break Err(Error::unavailable("", "the bucket is moving to another cluster").into());
            }
            let now = self.usage.now_for_appends();
            let decide = |locked: &Locked<'_>| {
                memory.borrow_mut().begin_decision();
                let has_byte_limit = is_metered && self.usage.has_byte_limit();
                let counters = has_byte_limit.then(|| self.usage.counters(bucket.as_str()));
                let over_quota = |name: &StreamName, creates: bool, entries: &[Logged], growth| {
                    let too_many = creates.then(|| self.refuse_create(locked, bucket, growth));
                    let too_large = || {
                        let counters = counters.as_ref()?.as_ref()?;
                        let adds_bytes = creates || entries.iter().any(|it| it.data.is_some());
                        adds_bytes.then(|| self.usage.refuse_bytes(counters, name, growth))?
                    };
                    too_many
                        .flatten()
                        .or_else(too_large)
                        .or_else(|| self.usage.refuse_enlarging(locked, entries))
                        .or_else(|| memory.borrow_mut().add(entries))
                };
                locked.view(|view| multi_append::decide(appends, is_atomic, view, now, &over_quota))
            };
            // The streams of accepted appends have not expired, unless they are created anew.
            let first = (!appends.iter().any(StreamAppend::may_create)).then(|| decide(&locked));
            let decided = first.filter(accepts_all).unwrap_or_else(|| {
                let names = appends.iter().map(StreamAppend::name);
                self.settle(&mut locked, names, now, &mut removable)?;
                decide(&locked)
            });
            let is_accepted = accepts_all(&decided);
            let mut decision = match decided {
                Ok(decision) => decision,
                Err(shard) => {
                    add(&mut needed, shard);
                    continue;
                }
            };
            // No later append may overtake one that a retry will store.
            if let Some(refusal) = memory.borrow_mut().refusal.take() {
                break Ok(MultiDecision::Refuse(0, refusal));
            }
            if !is_accepted {
                self.check_settled(&locked, appends.iter().map(StreamAppend::name), now)?;
            }
            if may_free_memory
                && !is_accepted
                && let Some((refusal, wanted)) = self.lack_of_memory(&decision, appends)
            {
                drop(locked);
                may_free_memory = self.frees_memory(refusal, wanted, &mut attempts);
                continue;
            }
            if let MultiDecision::Write(group, _) = &mut decision
                && !group.is_empty()
            {
                if let Some(refusal) = locked.refuse_ended(lease) {
                    break Ok(MultiDecision::Refuse(0, refusal));
                }
                if !is_metered {
                    mark_restored(group);
                }
                if let Err(error) = self.write(&mut locked, group, Use::Normal, now, &mut removable)
                {
                    break Err(error);
                }
                memory.borrow_mut().end_group();
            }
            break Ok(decision);
        };
        if !removable.is_empty() {
            self.remove_soft_deleted(removable);
        }
        for (index, refusal) in submitted.iter().flat_map(refusals) {
            self.report_if_key_refused(appends[index].name(), refusal);
        }
        submitted
    }

    /// The first refusal for lack of memory, and what the appends from there on need memory for.
    fn lack_of_memory<'a>(
        &self,
        decision: &'a MultiDecision,
        appends: &[StreamAppend],
    ) -> Option<(&'a Refusal, MemoryUse)> {
        let is_full =
            |(_, refusal): &(usize, &Refusal)| matches!(refusal, Refusal::MemoryFull { .. });
        if let Some((index, refusal)) = refusals(decision).find(is_full) {
            let creates = appends[index..].iter().any(StreamAppend::may_create);
            return Some((refusal, if creates { MemoryUse::Create } else { MemoryUse::Enlarge }));
        }
        let of_key =
            refusals(decision).find(|(_, refusal)| self.is_key_refused_for_memory(refusal));
        of_key.map(|(_, refusal)| (refusal, MemoryUse::ManyKeys))
    }
}

/// Each refusal, with the index of its append.
fn refusals(decision: &MultiDecision) -> impl Iterator<Item = (usize, &Refusal)> {
    let (of_request, results) = match decision {
        MultiDecision::Refuse(index, refusal) => (Some((*index, refusal)), &[][..]),
        MultiDecision::Write(_, results) => (None, &results[..]),
    };
    let results = results.iter().enumerate();
    of_request
        .into_iter()
        .chain(results.filter_map(|(index, result)| Some((index, result.as_ref().err()?))))
}

fn accepts_all(decided: &Result<MultiDecision, ShardNo>) -> bool {
    matches!(decided, Ok(MultiDecision::Write(_, results)) if results.iter().all(Result::is_ok))
}

/// The first appends, up to the limits of a group.
fn next_group(appends: &[StreamAppend]) -> &[StreamAppend] {
    let mut bytes = 0;
    let fits = |append: &&StreamAppend| {
        let has_room = bytes < GROUP_BYTES;
        bytes += append.logged_bytes_max();
        has_room
    };
    &appends[..appends.iter().take(GROUP_APPENDS_MAX).take_while(fits).count()]
}

/// The shards of the streams and, for a create, that of their bucket.
fn shards(bucket: &BucketId, appends: &[StreamAppend]) -> Needed {
    let mut is_needed = [false; SHARD_COUNT];
    is_needed[bucket.shard().index()] = appends.iter().any(StreamAppend::may_create);
    for append in appends {
        is_needed[append.shard().index()] = true;
    }
    ShardNo::all().filter(|no| is_needed[no.index()]).collect()
}
