//! Submits a batch: appends to one stream, under one lock of its shard.

use headwater_core::batch::Batch;
use headwater_core::command::{Decision, Receipt};
use headwater_core::refusal::Refusal;
use headwater_core::stream::append::Append;
use headwater_core::stream::condition::Conditions;
use headwater_storage::Use;
use smallvec::smallvec;

use super::Writer;
use crate::shards::{Needed, add_for_lease};
use crate::usage::MemoryUse;
use crate::{Durable, EngineError, Outcome};

/// The outcome of each append, or the refusal of the whole batch.
type Outcomes = Result<Vec<Result<Outcome, EngineError>>, Refusal>;

impl Writer {
    /// Submits a [`Batch`]. An error ends it: that is the last result, and later appends are not
    /// tried.
    pub fn submit_batch(
        &self,
        appends: Vec<Append>,
        conditions: Conditions,
    ) -> (Outcomes, Durable) {
        let may_be_new =
            |append: &&Append| append.producer.as_ref().is_some_and(|stamp| stamp.seq == 0);
        let Some(name) = appends.first().filter(may_be_new).map(|first| first.name.clone()) else {
            return self.submit_batch_for(MemoryUse::Enlarge, appends, conditions);
        };
        let (outcomes, durable) = self.submit_batch_for(MemoryUse::ManyKeys, appends, conditions);
        if let Some(refusal) = refusal_without_write(&outcomes) {
            self.report_if_key_refused(&name, refusal);
        }
        (outcomes, durable)
    }

    /// Frees memory if the batch is refused for lack of it. It needs none for more than `wanted`.
    fn submit_batch_for(
        &self,
        wanted: MemoryUse,
        appends: Vec<Append>,
        conditions: Conditions,
    ) -> (Outcomes, Durable) {
        let mut attempts = 0;
        while self.usage.lacks_memory(MemoryUse::Enlarge) || self.usage.lacks_memory(wanted) {
            let (outcomes, durable) = self.submit_batch_once(appends.clone(), conditions.clone());
            let refusal = refusal_without_write(&outcomes);
            if !refusal.is_some_and(|it| self.frees_memory(it, MemoryUse::Enlarge, &mut attempts)) {
                return (outcomes, durable);
            }
        }
        self.submit_batch_once(appends, conditions)
    }

    fn submit_batch_once(
        &self,
        appends: Vec<Append>,
        conditions: Conditions,
    ) -> (Outcomes, Durable) {
        let Some(name) = appends.first().map(|first| first.name.clone()) else {
            return (Ok(Vec::new()), Durable::Now);
        };
        let mut needed: Needed = smallvec![name.shard()];
        add_for_lease(&mut needed, conditions.lease.as_deref());
        let mut locked = self.shards.lock(&needed);
        let now = self.usage.now_for_appends();
        let (mut outcomes, mut none_removable) = (Vec::with_capacity(appends.len()), Vec::new());
        let (mut batch, mut is_over_quota) = (Batch::new(conditions), false);
        for append in appends {
            let (command, decision) = locked.view(|view| batch.decide(append, view, now));
            let outcome = match decision {
                Ok(Decision::Repeat(receipt)) => Ok(Outcome::Accepted(receipt)),
                Ok(Decision::Write(group, receipt)) => {
                    if let Some(refusal) = locked.refuse_ended(command.lease()) {
                        return (Err(refusal), self.log.durable(self.log.store.enqueued()));
                    }
                    if let Some(refusal) = self.over_quota(&mut locked, &command, &group, &receipt)
                    {
                        is_over_quota = true;
                        Ok(Outcome::Refused(refusal))
                    } else {
                        batch.mark_written();
                        self.write(&mut locked, &group, Use::Normal, now, &mut none_removable)
                            .map(|_lsn| Outcome::Accepted(receipt))
                    }
                }
                Err(refusal) if refusal.is_of_whole_batch() => {
                    return (Err(refusal), self.log.durable(locked.touched(&command)));
                }
                Err(refusal) => Ok(Outcome::Refused(refusal)),
            };
            let stop = outcome.is_err();
            outcomes.push(outcome);
            if stop {
                break;
            }
        }
        let touched = locked.shard(name.shard()).state.touched(&name);
        let durable =
            self.log.durable(if is_over_quota { self.log.store.enqueued() } else { touched });
        (Ok(outcomes), durable)
    }
}

/// The first refusal of a batch that has stored nothing, and can be submitted again.
fn refusal_without_write(outcomes: &Outcomes) -> Option<&Refusal> {
    let mut first = None;
    for outcome in outcomes.as_ref().ok()? {
        match outcome {
            Ok(Outcome::Refused(refusal)) => first = first.or(Some(refusal)),
            Ok(Outcome::Accepted(Receipt::Appended(receipt))) if receipt.repeated => {}
            _ => return None,
        }
    }
    first
}
