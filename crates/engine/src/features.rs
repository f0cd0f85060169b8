//! Raises the stored format before the first use of a feature, so that older programs refuse the
//! data instead of reporting damage. All calls block.

use std::time::Duration;

use headwater_core::state::State;
use headwater_format::manifest::Features;
use headwater_storage::Error;

use crate::{Engine, Remote};

/// How often a wait checks whether the object store has the new format.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

impl Engine {
    /// Must succeed before a pool is created.
    pub fn allow_pools(&self) -> Result<(), Error> {
        self.allow(Features::POOLS)
    }

    /// Lets the pools take alarms. Until then, they refuse each request that would set one.
    pub fn allow_alarms(&self) -> Result<(), Error> {
        self.allow(Features::ALARMS)?;
        self.subscriptions.accept_alarms();
        Ok(())
    }

    /// Returns when the manifest has `features`, and so does the object store of an owner.
    pub(super) fn allow(&self, features: Features) -> Result<(), Error> {
        self.log.store.allow(features)?;
        let Some(Remote::Owner(owner)) = self.remote() else { return Ok(()) };
        let clock = owner.client().clock();
        let until = clock.now() + owner.client().settings().timeout;
        while !owner.data_features().include(features) {
            if clock.now() >= until {
                return Err(Error::unavailable("", "the manifest is not uploaded yet"));
            }
            clock.sleep(CHECK_INTERVAL);
        }
        Ok(())
    }

    /// A replica, a backup or the target of a split can have a later log than its manifest.
    pub(super) fn declare_recovered_features(&self) {
        let in_any_shard = |has: fn(&State) -> bool| {
            self.shards.all().iter().any(|shard| has(&shard.lock().state))
        };
        let pools = in_any_shard(State::has_pool);
        let used = Features {
            pools,
            alarms: pools && in_any_shard(State::has_alarm),
            redactions: in_any_shard(State::has_redaction),
            ..Features::NONE
        };
        if used != Features::NONE
            && let Err(error) = self.log.store.allow(used)
        {
            tracing::warn!(%error, "the manifest cannot declare its features until the next start");
        }
    }
}
