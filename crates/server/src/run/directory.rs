//! The checks of a local data directory against the settings, before the engine opens it.

use std::fmt::Write as _;
use std::sync::Arc;

use headwater_core::ids::NodeTime;
use headwater_core::state::Now;
use headwater_engine::clock::{Clock, SystemClock};
use headwater_engine::{Activity, StoredShards};
use headwater_format::names::STORE_POSITION;
use headwater_format::restored::Mark;
use headwater_replication::Position;
use headwater_storage::{Options, OsDisk};

use super::error::RunError;
use crate::config::Config;

/// Refuses a data directory on which a server with these settings would do harm. It changes
/// nothing, and works while a server uses the directory.
///
/// # Errors
///
/// `NotLive` for a restored directory that must not go live yet. `Config` for one whose replica
/// would get no more writes. `Open` if a file that shows this cannot be read.
pub fn check_data_directory(config: &Config) -> Result<(), RunError> {
    if config.paused || config.store.durable_in.is_some() || !config.data_dir.is_dir() {
        return Ok(());
    }
    let disk = OsDisk::watch(&config.data_dir).map_err(RunError::open)?;
    let position = Position::load(&disk).map_err(RunError::open)?;
    if let (Some(url), None) = (position.store_url(), &config.store.replicate) {
        return Err(RunError::Config(format!(
            "this data directory has a replica, which new writes would not reach: start with \
             --replicate {url}, or give the replica up by deleting {}",
            config.data_dir.join(STORE_POSITION).display()
        )));
    }
    match Mark::load(&disk).map_err(RunError::open)? {
        Some(_) => check_restored(disk, config),
        None => Ok(()),
    }
}

/// A backup cannot know what was revoked or changed after it, so an operator has to decide.
fn check_restored(disk: OsDisk, config: &Config) -> Result<(), RunError> {
    let shards = StoredShards::open(Arc::new(disk), Options::default(), &|_| true);
    let jwt = config.auth.as_ref().and_then(|rules| rules.jwt.as_ref());
    let templates = jwt.map_or(&[][..], |jwt| &jwt.scope_streams);
    // Only keys depend on the time here, and they expire by the wall clock.
    let now = Now::new(NodeTime(0), SystemClock::new().wall());
    let effects = Activity::of_stored(&shards.map_err(RunError::open)?, now, templates).effects();
    if effects.is_empty() {
        return Ok(());
    }
    let mut text = format!("{} was restored. Once it is live, it", config.data_dir.display());
    for effect in effects {
        let _infallible = write!(text, "\n  {effect}");
    }
    Err(RunError::NotLive(text))
}
