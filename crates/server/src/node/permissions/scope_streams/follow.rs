//! Follows the scope streams on which a long request depends.
//!
//! Each such request has a task, which reads its scope streams again after a change. The requests
//! of a worker share the wait for that change, since each wait counts as a reader of the stream.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::{BoxFuture, Shared, WeakShared, select_all};
use futures_util::{FutureExt as _, StreamExt as _};
use headwater_core::ids::StreamName;
use headwater_core::refusal::Refusal;
use parking_lot::Mutex;
use tokio::task::AbortHandle;
use tokio::time::{sleep, timeout};

use super::reader::{ListReader, existing, version_of};
use crate::auth::{ListVersion, ScopeStreams, Shares, SharesEnd};
use crate::http::Failure;
use crate::node::EngineHandle;

/// The pause before each wait for a change. Most requests end sooner, and never register.
const PAUSE: Duration = Duration::from_millis(10);

/// How often a scope stream is read if it cannot be watched, such as at a limit of readers.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// How long the read after a change may take. The request then ends, since the change may be a
/// removal, which has to apply within a second.
const READ_TIMEOUT: Duration = Duration::from_millis(700);

/// A scope stream, and the version that a request knows.
type Known = (StreamName, Option<ListVersion>);

type Change = BoxFuture<'static, ()>;

/// The waits of one worker. Each belongs to at least one request.
pub(super) struct Followers {
    lists: Arc<ListReader>,
    changes: Mutex<HashMap<Known, WeakShared<Change>>>,
}

impl Followers {
    pub(super) fn new(lists: Arc<ListReader>) -> Self {
        Self { lists, changes: Mutex::default() }
    }

    /// Starts the task of a request.
    pub(super) fn start(
        self: Arc<Self>,
        engine: EngineHandle,
        shares: Weak<Shares>,
    ) -> AbortHandle {
        let task = async move {
            let end = self.follow(&engine, &shares).await;
            if let Some((shares, end)) = shares.upgrade().zip(end) {
                shares.fail(end);
            }
        };
        tokio::spawn(task).abort_handle()
    }

    /// Keeps `shares` current. Returns why it cannot go on, or `None` if the request has ended.
    async fn follow(
        self: &Arc<Self>,
        engine: &EngineHandle,
        shares: &Weak<Shares>,
    ) -> Option<SharesEnd> {
        loop {
            sleep(PAUSE).await;
            let known = shares.upgrade()?.versions();
            debug_assert!(!known.is_empty(), "only a scope stream grants a shared permission");
            select_all(known.iter().map(|known| self.change(engine, known))).await;
            // Boxed, since most tasks only wait.
            let read = Box::pin(timeout(READ_TIMEOUT, self.read(engine.independent(), &known)));
            match read.await {
                Ok(Ok(streams)) => shares.upgrade()?.update(streams),
                // No cluster changes the stream until the split is decided.
                Ok(Err(Failure::Refused(Refusal::Fenced))) => {}
                Ok(Err(failure)) if failure.is_of_placement() => return Some(SharesEnd::Moved),
                Ok(Err(_)) | Err(_) => return Some(SharesEnd::Unreadable),
            }
        }
    }

    async fn read(&self, engine: EngineHandle, known: &[Known]) -> Result<ScopeStreams, Failure> {
        let mut streams = ScopeStreams::new();
        for (name, _) in known {
            streams.push(self.lists.read(&engine, name).await?);
        }
        Ok(streams)
    }

    /// Resolves when the stream may have another version than the known one.
    fn change(self: &Arc<Self>, engine: &EngineHandle, known: &Known) -> Shared<Change> {
        if let Some(change) = self.changes.lock().get(known).and_then(WeakShared::upgrade) {
            return change;
        }
        let engine = engine.independent();
        let entry = Entry { followers: Arc::clone(self), known: known.clone() };
        let wait = async move {
            if wait_for_change(&engine, &entry.known).await.is_err() {
                sleep(POLL_INTERVAL).await;
            }
            drop(entry);
        };
        let change = wait.boxed().shared();
        if let Some(weak) = change.downgrade() {
            self.changes.lock().insert(known.clone(), weak);
        }
        change
    }
}

/// Removes a wait from [`Followers::changes`] when it ends or its last request does.
struct Entry {
    followers: Arc<Followers>,
    known: Known,
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.followers.changes.lock().remove(&self.known);
    }
}

/// Each registration comes before its lookup, so that no change is missed.
async fn wait_for_change(engine: &EngineHandle, (name, version): &Known) -> Result<(), Failure> {
    let Some(version) = version else {
        let mut creations = engine.watch_creations(name.bucket(), vec![name.clone()]);
        if existing(engine.lookup_for_read(name).await?)?.is_some() {
            return Ok(());
        }
        return creations.next().await.unwrap_or(Ok(()));
    };
    let watch = engine.watch(version.incarnation.stream).await?;
    loop {
        let changed = pin!(watch.changed());
        engine.confirm_lease().await?;
        let stream = existing(watch.lookup(engine).await?)?;
        if stream.is_none_or(|stream| version_of(engine, &stream) != *version) {
            return Ok(());
        }
        changed.await;
    }
}
