//! Raises the stored format before the first use of a feature, so that older programs refuse the
//! data instead of reporting damage. All calls block.

use std::time::Duration;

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
    pub(super) fn declare_recovered_pools(&self) {
        let has_pool = self.shards.all().iter().any(|shard| shard.lock().state.has_pool());
        if has_pool && let Err(error) = self.log.store.allow(Features::POOLS) {
            tracing::warn!(%error, "the manifest cannot declare pools until the next start");
        }
    }
}
