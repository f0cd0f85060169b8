//! When a standby loads the state, keeps it current, and gives it up. The server and the simulator
//! call [`Preparation::step`] after each poll of the store.

use std::sync::Arc;
use std::time::Duration;

use headwater_replication::Client;
use headwater_replication::failover::Preparedness;
use headwater_replication::layout::{Mode, Version};
use headwater_storage::Kind;

use super::{HasRoom, Prepared, Setback};

/// The pause before the state is loaded again. It doubles from the first value to the second, until
/// a loaded state has followed a new version.
const PAUSE: [Duration; 2] = [Duration::from_secs(1), Duration::from_mins(10)];

/// The shortest pause after a lack of memory.
const PAUSE_WITHOUT_ROOM: Duration = Duration::from_secs(30);

/// A standby whose pause is at most this long still counts as preparing.
const SHORT_PAUSE: Duration = Duration::from_secs(2);

/// After a longer load, a standby is prepared only when it has applied the log files that the owner
/// has written meanwhile. Otherwise writers would wait for those.
const SHORT_LOAD: Duration = Duration::from_secs(1);

/// How often a standby checks that the store was not rolled back, while no version is new.
const HISTORY_CHECK_INTERVAL: Duration = Duration::from_mins(1);

/// A standby that cannot read the store would miss a purge. It drops the state after half of the
/// time that a purge waits for the store, within these limits.
const UNCONFIRMED_MAX: [Duration; 2] = [Duration::from_secs(10), Duration::from_mins(5)];

/// What a [`Preparation`] needs from its process.
pub trait PreparationHost {
    /// The time of a monotonic clock.
    fn now(&self) -> Duration;

    /// Whether the process may keep the memory that it has, and use `bytes` more.
    fn has_room(&self, bytes: u64) -> bool;

    /// Called with the preparedness, at least whenever that changes.
    fn report(&self, preparedness: Preparedness);
}

/// The prepared state of a standby, or its wait for the next attempt.
#[derive(Default)]
pub struct Preparation {
    state: Option<Prepared>,
    /// Before a split, the state is that of this other store.
    split_source: Option<Arc<Client>>,
    /// When the load of the state began, until the state is reported as prepared.
    loading_since: Option<Duration>,
    /// When the state was last known to be current.
    confirmed_at: Duration,
    history_checked_at: Duration,
    pause: Duration,
    pauses_until: Duration,
}

impl Preparation {
    /// Loads the state, or brings it up to `newest`. That is `None` if the store did not answer.
    pub fn step(
        &mut self,
        client: &Arc<Client>,
        newest: Option<&Version>,
        host: &dyn PreparationHost,
    ) {
        let moved = match newest {
            Some(_) => self.leave_source(client, &|bytes| host.has_room(bytes)),
            None => Ok(()),
        };
        if let Err(setback) = moved {
            self.note_setback(&setback, host);
        }
        self.follow(client, newest.filter(|_| self.split_source.is_none()), host);
    }

    /// Like [`Self::step`] for a node that waits for a split of the store `source`. Its later steps
    /// continue that state in its own store.
    pub fn step_in_source(
        &mut self,
        source: &Arc<Client>,
        newest: Option<&Version>,
        host: &dyn PreparationHost,
    ) {
        self.split_source = Some(Arc::clone(source));
        self.follow(source, newest, host);
    }

    /// The state at the `claim` of this node. `None` if the failover has to be cold.
    pub fn finish(
        mut self,
        client: &Arc<Client>,
        claim: &Version,
        has_room: HasRoom<'_>,
    ) -> Option<Prepared> {
        let moved = self.leave_source(client, has_room);
        let mut state = self.state?;
        moved
            .and_then(|()| state.follow(client, claim, has_room))
            .inspect_err(|reason| tracing::info!(%reason, "the prepared state cannot be used"))
            .ok()
            .map(|()| state)
    }

    /// Does nothing unless the state is that of the source of a split.
    fn leave_source(&mut self, target: &Arc<Client>, has_room: HasRoom<'_>) -> Result<(), Setback> {
        if let (Some(state), Some(source)) = (&mut self.state, &self.split_source) {
            state.move_to_target(source, target, has_room)?;
        }
        self.split_source = None;
        Ok(())
    }

    fn follow(
        &mut self,
        client: &Arc<Client>,
        newest: Option<&Version>,
        host: &dyn PreparationHost,
    ) {
        let result = match newest.filter(|newest| newest.mode == Mode::Durable) {
            _ if self.state.is_some() && !host.has_room(0) => Err(Setback::NoRoom),
            Some(newest) if host.now() >= self.pauses_until => self.advance(client, newest, host),
            _ => Ok(()),
        };
        if let Err(setback) = result {
            self.note_setback(&setback, host);
        }
        let [shortest, longest] = UNCONFIRMED_MAX;
        let limit = (client.settings().delete_after / 2).clamp(shortest, longest);
        if self.state.is_some() && host.now() > self.confirmed_at + limit {
            tracing::warn!("this standby drops the prepared state, since it cannot read the store");
            host.report(Preparedness::Cold);
            self.state = None;
        }
    }

    fn advance(
        &mut self,
        client: &Arc<Client>,
        newest: &Version,
        host: &dyn PreparationHost,
    ) -> Result<(), Setback> {
        let (began, has_room) = (host.now(), |bytes| host.has_room(bytes));
        let is_checked = began < self.history_checked_at + HISTORY_CHECK_INTERVAL;
        let is_loading = self.state.is_none();
        match &mut self.state {
            Some(state) if state.followed == *newest && is_checked => {}
            Some(state) => {
                state.follow(client, newest, &has_room)?;
                self.history_checked_at = began;
                self.pause = Duration::ZERO;
            }
            None => {
                host.report(Preparedness::Preparing);
                self.state = Some(Prepared::load(client, newest, &has_room)?);
                self.history_checked_at = began;
                self.loading_since = Some(began);
            }
        }
        self.confirmed_at = host.now();
        let is_behind = is_loading && self.confirmed_at > began + SHORT_LOAD;
        if let Some(since) = self.loading_since.take_if(|_| !is_behind) {
            let took = self.confirmed_at.saturating_sub(since);
            tracing::info!(?took, "this standby has prepared the state for a failover");
            host.report(Preparedness::Prepared);
        }
        Ok(())
    }

    fn note_setback(&mut self, setback: &Setback, host: &dyn PreparationHost) {
        match setback {
            Setback::Store(error) if error.kind == Kind::Unavailable && self.state.is_some() => {
                tracing::debug!(%error, "the prepared state falls behind");
            }
            _ => self.give_up(setback, host),
        }
    }

    fn give_up(&mut self, reason: &Setback, host: &dyn PreparationHost) {
        let [shortest, longest] = PAUSE;
        let shortest =
            if matches!(reason, Setback::NoRoom) { PAUSE_WITHOUT_ROOM } else { shortest };
        self.pause = (self.pause * 2).clamp(shortest, longest);
        if self.pause <= SHORT_PAUSE {
            tracing::info!(%reason, "this standby prepares the state again");
            host.report(Preparedness::Preparing);
        } else {
            tracing::warn!(
                %reason,
                retry_in = ?self.pause,
                "this standby stays cold: a failover has to load all streams"
            );
            host.report(Preparedness::Cold);
        }
        self.state = None;
        self.pauses_until = host.now() + self.pause;
    }
}
