//! What a start finds out about its object store before it uses it.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use headwater_engine::clock::Clock;
use headwater_os::random;
use headwater_replication::Position;
use headwater_replication::layout::{OBJECT_BYTES_MAX, Version};
use headwater_storage::{Disk, Error};
use headwater_store_client::{self as objects, ErrorKind, ObjectStore, StoreUrl};

use super::error::RunError;

/// The rounds of the race for one key: on a node's first start, and in addition before the first
/// claim of a store.
const RACES: usize = 4;
const FIRST_RACES: usize = 16;
/// Omits the races, for tests that start hundreds of nodes on one store.
const NO_RACES_VARIABLE: &str = "HEADWATER_TEST_NO_RACES";

const HAS_DATA_TIMEOUT: Duration = Duration::from_secs(3);

/// A store, and whether the local directory has used it.
pub(super) struct Store {
    pub(super) url: StoreUrl,
    pub(super) objects: Arc<dyn ObjectStore>,
    /// A known store has worked, so its errors will pass. Those of another one are a mistake in the
    /// settings, and end the start.
    pub(super) is_known: bool,
    position: Position,
}

impl Store {
    /// Sends no request.
    pub(super) fn connect(url: &StoreUrl, local: &dyn Disk) -> Result<Self, RunError> {
        let objects = objects::connect(url).map_err(|it| RunError::store(url)(unusable(it)))?;
        if let Some(warning) = objects.consistency_warning() {
            tracing::warn!("{warning}, or a failover or a restore can lose acknowledged writes");
        }
        let position = Position::load(local).map_err(RunError::open)?;
        let is_same = |known: &str| known == url.to_string();
        let is_known = position.store_url().map_or(!position.is_empty(), is_same);
        Ok(Self { url: url.clone(), objects, is_known, position })
    }

    /// Tries each kind of request on a store that the directory has not replicated to. A store that
    /// is away is no error.
    pub(super) fn probe_for_replica(&self) -> Result<(), RunError> {
        match self.position.store_url() {
            Some(_) if self.is_known => return Ok(()),
            Some(before) => tracing::warn!(
                before,
                "this data directory has replicated to another URL, which now falls behind; start \
                 with that URL to continue it"
            ),
            None => {}
        }
        match self.probe_requests() {
            Err(error) if error.kind == ErrorKind::Transient || self.is_known => {
                tracing::warn!(%error, "the object store has failed its check");
                Ok(())
            }
            probed => probed.map_err(|error| RunError::store(&self.url)(unusable(error))),
        }
    }

    /// Checks that the store fences. On a store that is not known, tries each kind of request too.
    pub(super) fn probe_for_owner(&self) -> Result<(), Error> {
        if self.is_known {
            // Clients may be waiting for this start, and a failover needs no DELETE.
            return match objects::probe(&*self.objects, random::id(), 0) {
                Err(error) if error.kind != ErrorKind::Unsupported => {
                    tracing::warn!(%error, "the object store has failed its check");
                    Ok(())
                }
                probed => probed.map_err(unusable),
            };
        }
        thread::scope(|scope| {
            let requests = scope.spawn(|| self.probe_requests());
            let race = self.race(RACES);
            let requests = requests.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            requests.map_err(unusable).and(race)
        })
    }

    /// Checks more thoroughly that a store fences which has had no owner.
    pub(super) fn probe_for_first_owner(&self) -> Result<(), Error> {
        self.race(FIRST_RACES)
    }

    fn race(&self, mut rounds: usize) -> Result<(), Error> {
        if crate::run::own_process::variable(NO_RACES_VARIABLE).is_some_and(|value| value == "1") {
            tracing::info!("{NO_RACES_VARIABLE} is set: this is unsafe, and only for tests");
            rounds = 0;
        }
        objects::probe(&*self.objects, random::id(), rounds).map_err(|error| match error.kind {
            ErrorKind::Refused if self.is_known => Error::unavailable("", error.message),
            _ => unusable(error),
        })
    }

    fn probe_requests(&self) -> objects::Result<()> {
        let largest = usize::try_from(OBJECT_BYTES_MAX).expect("an object fits in memory");
        let (requests, reads) = thread::scope(|scope| {
            let reads = scope.spawn(|| objects::probe_recovery_reads(&*self.objects, random::id()));
            let requests = objects::probe_requests(&*self.objects, random::id(), largest);
            (requests, reads.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
        });
        requests?;
        match reads {
            // Other nodes work with this store, and refusing one more would only weaken them.
            Err(error) if self.has_data()? => {
                tracing::warn!(
                    %error,
                    "the object store fails a form of read; a failover or a restore may fail"
                );
                Ok(())
            }
            reads => reads,
        }
    }

    /// The first manifest is never deleted.
    fn has_data(&self) -> objects::Result<bool> {
        Ok(self.objects.get(&Version::key(0), None, HAS_DATA_TIMEOUT)?.is_some())
    }
}

/// The error of a start whose store is away, or is the wrong one.
fn unusable(error: objects::Error) -> Error {
    match error.kind {
        ErrorKind::Transient => Error::unavailable("", error.message),
        ErrorKind::Refused | ErrorKind::Unsupported => Error::format("", error.message),
    }
}

/// See [`headwater_replication::Node::location_id`].
pub(super) fn location_id(dir: &Path, clock: &dyn Clock) -> Option<u128> {
    let (boot, dir) = (clock.uptime()?.boot, dir.metadata().ok()?);
    Some(boot ^ (u128::from(dir.dev()) << 64) ^ u128::from(dir.ino()))
}
