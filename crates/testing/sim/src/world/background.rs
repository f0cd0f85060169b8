//! Reads the groups that the engine queues for its log. The model cannot predict when the engine
//! expires, trims or wakes. So it checks that each such group is allowed, and then applies it.

use std::collections::VecDeque;
use std::sync::Arc;

use headwater_core::command::Logged;
use headwater_core::entry::{Entry, SubscriptionChange};
use headwater_core::ids::{Lsn, StreamId, SubscriptionName};
use headwater_core::limits::Limit;
use headwater_core::values::{Progress, Tail};
use parking_lot::Mutex;

use super::World;
use crate::model::{Age, Change, Kept};
use crate::oracle::{Check, violation};

pub(super) type Log = Arc<Mutex<VecDeque<Group>>>;

pub(super) struct Group {
    pub(super) lsn: Lsn,
    pub(super) entries: Vec<Logged>,
}

impl Group {
    pub(super) fn progress(&self) -> Option<(&SubscriptionName, &Progress)> {
        self.subscription_changes().find_map(|(name, change)| match change {
            SubscriptionChange::Progressed(progress) => Some((name, progress)),
            _ => None,
        })
    }

    pub(super) fn announced(&self) -> Option<(&SubscriptionName, &[Tail])> {
        self.subscription_changes().find_map(|(name, change)| match change {
            SubscriptionChange::Announced(tails) => Some((name, &tails[..])),
            _ => None,
        })
    }

    fn subscription_changes(
        &self,
    ) -> impl Iterator<Item = (&SubscriptionName, &SubscriptionChange)> {
        self.entries.iter().filter_map(|logged| match &logged.entry {
            Entry::Subscription(name, change) => Some((name, &**change)),
            _ => None,
        })
    }

    fn ended(&self) -> Option<StreamId> {
        match self.entries.first()?.entry {
            Entry::Expired { id } | Entry::Removed { id } => Some(id),
            _ => None,
        }
    }
}

/// The names of an expiry and of a removal among the rare events.
type Cause = [&'static str; 2];
const REQUEST: Cause = ["expired at an access", "removed with the last fork"];
const MAINTENANCE: Cause = ["expired in the background", "removed in the background"];

impl World {
    pub(super) fn observe_log(&mut self) {
        self.log = Log::default();
        let (log, marks) = (Arc::clone(&self.log), self.marks.clone());
        self.engine().writer.observe_log(move |lsn, entries| {
            marks.add(entries);
            log.lock().push_back(Group { lsn, entries: entries.to_vec() });
        });
    }

    pub(super) fn next_group(&self) -> Option<Group> {
        self.log.lock().pop_front()
    }

    /// Checks and records all groups that the engine has queued by itself.
    pub(super) fn absorb(&mut self) -> Check {
        self.absorb_all(REQUEST)
    }

    pub(super) fn absorb_maintenance(&mut self) -> Check {
        self.absorb_all(MAINTENANCE)
    }

    /// Records the streams that a command has found expired. Their groups come before its own.
    pub(super) fn absorb_expiries(&mut self) -> Check {
        let now = self.engine().now();
        loop {
            let expiry = self.log.lock().pop_front_if(|group| {
                let ended = group.ended().and_then(|id| self.history.live.by_id(id));
                ended.is_some_and(|(_, stream)| self.history.age(stream, now) != Age::Alive)
            });
            let Some(group) = expiry else { return Ok(()) };
            self.absorb_group(&group, REQUEST)?;
        }
    }

    fn absorb_all(&mut self, cause: Cause) -> Check {
        while let Some(group) = self.next_group() {
            self.absorb_group(&group, cause)?;
        }
        Ok(())
    }

    /// Other groups change nothing that the model has, or the next comparison fails.
    fn absorb_group(&mut self, group: &Group, cause: Cause) -> Check {
        if let Some((name, progress)) = group.progress() {
            return self
                .absorb_wake(name, progress, group)
                .map_err(|it| it.prefixed(&name.to_string()));
        }
        if let Some((name, tails)) = group.announced() {
            return self
                .absorb_kept(name, tails, group)
                .map_err(|wrong| wrong.prefixed(&name.to_string()));
        }
        let change = match (group.ended(), &group.entries[0].entry) {
            (Some(id), _) => self.check_end(id, cause)?,
            (_, Entry::Trimmed { id, offset, .. }) => self.check_trim(*id, offset.0)?,
            (_, Entry::UsageAdded { bucket, usage }) => {
                self.check_logged_reads(bucket, usage.read_bytes)?
            }
            _ => return Ok(()),
        };
        self.trace.line(format_args!("  {change:?}, queued as {}", group.lsn.0));
        self.history.push(change, group.lsn);
        Ok(())
    }

    fn check_end(&mut self, id: StreamId, [expired, removed]: Cause) -> Check<Change> {
        let (model, now) = (&self.history.live, self.engine().now());
        let Some((name, stream)) = model.by_id(id) else { return violation!("{id:?} ended twice") };
        let (what, change) = if model.removable(stream) {
            (removed, Change::Removed(name.clone()))
        } else if stream.hidden {
            return violation!("{} was removed while forks need it", name.key());
        } else if self.history.age(stream, now) != Age::Alive {
            (expired, Change::Expired(name.clone()))
        } else if model.is_deletion_due(name, now.node.0) {
            ("rule deleted a stream", Change::Expired(name.clone()))
        } else {
            return violation!("{} ended by itself before its time", name.key());
        };
        self.sometimes(what);
        Ok(change)
    }

    fn check_trim(&mut self, id: StreamId, offset: u64) -> Check<Change> {
        let model = &self.history.live;
        let Some((name, stream)) = model.by_id(id) else {
            return violation!("{id:?} was trimmed after its end");
        };
        let Some(first) = stream.record_at(offset).filter(|first| *first > stream.first) else {
            return violation!(
                "{} was trimmed to {offset}, where no later message starts",
                name.key()
            );
        };
        let is_disk_tight = self.disk.with(|medium| medium.capacity < self.ample_capacity);
        let may_lack_space = is_disk_tight || model.limit(&name.bucket(), Limit::Bytes).is_some();
        let (limit, why) = model.trim_limit(name, self.now(), may_lack_space);
        if first > limit {
            return violation!(
                "{}: {} has discarded record {limit}: {why:?}",
                name.key(),
                stream.rule
            );
        }
        let change = Change::Trimmed(name.clone(), first);
        if model.has_forks(id) || stream.first < stream.inherited {
            self.sometimes("rule trimmed messages that a fork shares");
        }
        self.sometimes(match why {
            Kept::WithinLimits => "rule trimmed to its limits",
            Kept::BeyondSnapshot => "rule trimmed to a snapshot",
            Kept::InSnapshotGrace => "rule trimmed to an older snapshot",
            Kept::Unacknowledged => "rule trimmed to a cursor",
        });
        Ok(change)
    }
}
