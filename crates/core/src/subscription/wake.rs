//! What the server does by itself: it begins wakes, retries deliveries, and ends leases
//! (`protocol.md` §25.3).

use serde_json::json;

use super::{Fence, SubscriptionCommand};
use crate::decision::{Body, Decision, Logged, Undecided};
use crate::entry::SubscriptionChange as Change;
use crate::ids::{NodeTime, StreamName};
use crate::refusal::SubscriptionRefusal;
use crate::state::{Now, View};
use crate::stream::append::Append;
use crate::values::{Progress, Subscription, Tail, Wake, WakeId};

/// The delay after the first failed delivery, in milliseconds. It doubles with each failure.
const RETRY_MS_MIN: u64 = 1_000;
const RETRY_MS_MAX: u64 = 60_000;

/// The next thing that the server has to do for a subscription.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Due {
    /// Deliver the current wake, or a new one.
    Deliver,
    /// End the current wake.
    ExpireLease,
    /// Nothing before this time. `None`: nothing until a stream grows or a worker calls.
    Wait(Option<NodeTime>),
}

/// The result of a webhook request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WebhookResult {
    /// 2xx with `{"done":true}`.
    Done,
    /// Any other 2xx: the receiver will send callbacks.
    Accepted,
    /// Another status, or no response.
    Failed,
}

impl Progress {
    /// The next thing to do.
    pub fn due(&self, has_pending: bool, now: NodeTime) -> Due {
        let lease = self.lease_until();
        match &self.wake {
            Some(_) if self.current(now).is_none() => Due::ExpireLease,
            Some(wake) if wake.is_delivered => Due::Wait(lease),
            None if !has_pending => Due::Wait(None),
            _ if self.retry_at <= now => Due::Deliver,
            _ => Due::Wait(lease.into_iter().chain([self.retry_at]).min()),
        }
    }

    /// The end of the lease, if there is one.
    pub fn lease_until(&self) -> Option<NodeTime> {
        self.wake.as_ref()?.lease_until
    }

    /// The wake, unless its lease is over.
    pub fn current(&self, now: NodeTime) -> Option<&Wake> {
        self.wake.as_ref().filter(|wake| wake.lease_until.is_none_or(|until| now < until))
    }

    /// Continues the current wake, or begins one with the id `random`.
    pub(super) fn woken(&mut self, random: u64, now: NodeTime) -> &mut Wake {
        if self.current(now).is_none() {
            (self.wake, self.generation) = (None, self.generation + 1);
        }
        let id = WakeId(random);
        self.wake.get_or_insert(Wake { id, is_delivered: false, lease_until: None, holder: None })
    }

    /// Records that the wake has reached its destination.
    pub(super) fn succeed(&mut self) {
        (self.failures, self.retry_at) = Default::default();
        if let Some(wake) = &mut self.wake {
            wake.is_delivered = true;
        }
    }

    /// Schedules a retry, with a jitter of 20 % in both directions.
    fn fail(&mut self, random: u64, now: NodeTime) {
        let delay = (RETRY_MS_MIN << self.failures.min(16)).min(RETRY_MS_MAX);
        self.retry_at = now.plus(delay * (800 + random % 401) / 1_000);
        self.failures += 1;
    }
}

impl Subscription {
    /// The end of a lease that begins or is extended at `now`.
    pub(super) fn lease_from(&self, now: NodeTime) -> NodeTime {
        now.plus(self.definition.config.lease_ttl_ms)
    }

    /// The change that ends the current wake.
    pub(super) fn end_wake(&self) -> Change {
        Change::Progressed(Progress { generation: self.progress.generation, ..Progress::default() })
    }

    /// Begins a wake. For a pull-wake, `event` gets the entries of the append to the wake stream.
    pub(super) fn wake(
        &self,
        command: &SubscriptionCommand,
        pending: &[Tail],
        view: &View<'_>,
        now: Now,
        event: &mut Vec<Logged>,
    ) -> Result<Vec<Change>, Undecided> {
        if self.progress.due(!pending.is_empty(), now.node) != Due::Deliver {
            return Ok(Vec::new());
        }
        // The streams may have been deleted or unlinked since the last attempt.
        let Some(trigger) = pending.first() else { return Ok(vec![self.end_wake()]) };
        let mut progress = self.progress.clone();
        let wake = progress.woken(command.random, now.node);
        let Some(wake_stream) = self.definition.config.wake_stream() else {
            // A retry repeats the announced tails: the receiver may recognize it by its id.
            if self.progress.wake.is_some() {
                return Ok(Vec::new());
            }
            wake.lease_until = Some(self.lease_from(now.node));
            return Ok(vec![Change::Progressed(progress), Change::Announced(pending.to_vec())]);
        };
        let message = json!({
            "type": "wake",
            "subscription_id": command.name.id(),
            "stream": trigger.name.local(),
            "generation": progress.generation,
            "ts": now.wall.0,
        });
        match append(view, wake_stream, format!("{message}\n"), now) {
            Ok(Decision::Write(group, _)) => {
                *event = group;
                progress.succeed();
            }
            Err(widen @ Undecided::Widen(_)) => return Err(widen),
            _missing_or_closed => progress.fail(command.random, now.node),
        }
        Ok(vec![Change::Progressed(progress)])
    }

    /// Applies the result of a webhook request, unless its wake has ended meanwhile.
    pub(super) fn delivered(
        &self,
        fence: &Fence,
        result: WebhookResult,
        random: u64,
        now: NodeTime,
    ) -> Result<Vec<Change>, SubscriptionRefusal> {
        let wake = self.check_fence(fence, now)?;
        let mut progress = self.progress.clone();
        match result {
            WebhookResult::Done => {
                let is_pending =
                    |tail: &&Tail| self.link_at(tail).is_some_and(|link| link.has_pending());
                let acked = self.announced.iter().filter(is_pending);
                let cursors = acked.map(|tail| (tail.stream, tail.offset)).collect();
                return Ok(vec![Change::CursorsSet(cursors), self.end_wake()]);
            }
            // A callback has shown already that a worker has the wake.
            _ if wake.is_delivered => return Ok(Vec::new()),
            WebhookResult::Accepted => progress.succeed(),
            WebhookResult::Failed => progress.fail(random, now),
        }
        Ok(vec![Change::Progressed(progress)])
    }

    /// Ends a wake whose lease is over. A scheduled retry also delays the next wake.
    pub(super) fn expire_lease(
        &self,
        is_unanswered: bool,
        random: u64,
        now: NodeTime,
    ) -> Vec<Change> {
        let mut progress = self.progress.clone();
        let Some(wake) = progress.wake.take_if(|_| self.progress.current(now).is_none()) else {
            return Vec::new();
        };
        if is_unanswered && !wake.is_delivered {
            progress.fail(random, now);
        }
        vec![Change::Progressed(progress)]
    }
}

/// Decides the append of a message under the stream's own content type.
fn append(
    view: &View<'_>,
    name: &StreamName,
    message: String,
    now: Now,
) -> Result<Decision, Undecided> {
    let content = view.shard(name.shard())?.live(name, now)?.content.clone();
    let append = Append {
        name: name.clone(),
        body: Body::read(message.into(), Some(&content)),
        content: Some(content),
        producer: None,
        stream_seq: None,
        close: false,
        record_match: None,
    };
    append.decide(view, now)
}
