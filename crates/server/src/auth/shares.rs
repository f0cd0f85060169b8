//! What scope streams grant to one request, and whether they still do.
//!
//! `node/permissions/scope_streams.rs` reads the lists. This module remembers each permission that
//! the request has got from them. A new list ends the request only if it lacks one of those.

use std::sync::{Arc, Weak};

use headwater_core::access::{Action, NoScopeList, Scope, ScopeList, Subject};
use headwater_core::ids::{BucketId, Incarnation, Offset, StreamName};
use parking_lot::Mutex;
use smallvec::SmallVec;
use tokio::sync::Notify;
use tokio::task::AbortHandle;

/// Identifies the last message of a scope stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct ListVersion {
    /// Tells the data of different servers apart, since ids repeat after a restore.
    pub(crate) salt: u64,
    pub(crate) incarnation: Incarnation,
    pub(crate) tail: Offset,
    /// Whether there is no message, or retention has discarded all.
    pub(crate) is_empty: bool,
}

/// What the last message of a scope stream grants.
pub(crate) type Granted = Result<Arc<ScopeList>, NoScopeList>;

/// A scope stream at one moment.
#[derive(Debug, Clone)]
pub(crate) struct ScopeStream {
    pub(crate) name: StreamName,
    /// `None` if the stream does not exist.
    pub(crate) version: Option<ListVersion>,
    pub(crate) granted: Granted,
}

/// Most tokens have one scope stream.
pub(crate) type ScopeStreams = SmallVec<[ScopeStream; 1]>;

/// Starts the task that keeps the shares of a request current.
pub(crate) type Follow = Box<dyn FnOnce(Weak<Shares>) -> AbortHandle + Send>;

/// Why the scope streams no longer let a request go on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SharesEnd {
    /// A permission of the request is no longer in a list.
    Removed,
    /// A scope stream may have changed, but cannot be read.
    Unreadable,
    /// Another cluster has the scope streams now.
    Moved,
}

/// The scope streams that were read for one request.
pub(crate) struct Shares {
    state: Mutex<State>,
    ended: Notify,
}

struct State {
    streams: ScopeStreams,
    /// Whether the request makes no more checks, so that `streams` need not keep their lists.
    is_settled: bool,
    /// The permissions that the request has only from the lists.
    used: SmallVec<[Permission; 1]>,
    /// Those that it has lost since.
    removed: Vec<Permission>,
    /// Set when the scope streams are no longer followed.
    failure: Option<SharesEnd>,
    follow: Option<Follow>,
    task: Option<AbortHandle>,
}

/// An action and its subject.
enum Permission {
    Stream(Action, StreamName),
    Listing(Action, BucketId, Box<str>),
    Bucket(Action, BucketId),
    /// On some stream of the bucket.
    Within(Action, BucketId),
}

impl Shares {
    pub(crate) fn new(follow: Follow) -> Arc<Self> {
        let state = State {
            streams: ScopeStreams::new(),
            is_settled: false,
            used: SmallVec::new(),
            removed: Vec::new(),
            failure: None,
            follow: Some(follow),
            task: None,
        };
        Arc::new(Self { state: Mutex::new(state), ended: Notify::new() })
    }

    /// Whether the stream was read for this request.
    pub(super) fn has(&self, name: &StreamName) -> bool {
        self.state.lock().streams.iter().any(|stream| stream.name == *name)
    }

    pub(crate) fn add(&self, stream: ScopeStream) {
        let mut state = self.state.lock();
        debug_assert!(!state.is_settled, "a request reads scope streams before its response");
        state.streams.push(stream);
    }

    /// Whether `test` holds for one of the lists.
    pub(super) fn any(&self, test: impl Fn(&ScopeList) -> bool) -> bool {
        lists(&self.state.lock().streams).any(test)
    }

    /// The scopes of all lists.
    pub(super) fn scopes(&self) -> Vec<Scope> {
        lists(&self.state.lock().streams).flat_map(ScopeList::scopes).collect()
    }

    /// Why a scope stream of this bucket grants nothing. A bad message is more likely to be the
    /// mistake than a missing stream.
    pub(super) fn gap(&self, bucket: &str) -> Option<NoScopeList> {
        let state = self.state.lock();
        let in_bucket = state.streams.iter().filter(|stream| stream.name.bucket_str() == bucket);
        let gaps = in_bucket.filter_map(|stream| stream.granted.as_ref().err().copied());
        gaps.max_by_key(|gap| *gap != NoScopeList::Missing)
    }

    /// The first entry that a list of this bucket has ignored.
    pub(super) fn first_ignored(&self, bucket: &str) -> Option<Arc<str>> {
        let state = self.state.lock();
        let mut in_bucket = state.streams.iter().filter(|it| it.name.bucket_str() == bucket);
        in_bucket.find_map(|stream| stream.granted.as_ref().ok()?.first_ignored()).cloned()
    }

    /// Records that the request has this permission only from the lists.
    pub(super) fn rely_on(&self, action: Action, subject: Subject<'_>) {
        self.state.lock().used.extend(match subject {
            Subject::Node => None,
            Subject::Bucket(bucket) => Some(Permission::Bucket(action, bucket.clone())),
            Subject::Listing(bucket, prefix) => {
                Some(Permission::Listing(action, bucket.clone(), prefix.into()))
            }
            Subject::Stream(name) => Some(Permission::Stream(action, name.clone())),
        });
    }

    /// Like [`Self::rely_on`], for a permission on some stream of `bucket`.
    pub(super) fn rely_within(&self, action: Action, bucket: &BucketId) {
        self.state.lock().used.push(Permission::Within(action, bucket.clone()));
    }

    /// Follows the scope streams from now on, if the request depends on them.
    pub(super) fn follow(self: &Arc<Self>) {
        let mut state = self.state.lock();
        if !state.used.is_empty()
            && let Some(follow) = state.follow.take()
        {
            state.task = Some(follow(Arc::downgrade(self)));
        }
    }

    /// Frees the lists, so that a long response keeps only the permissions that it uses.
    pub(super) fn settle(&self) {
        let mut state = self.state.lock();
        state.is_settled = true;
        state.free_lists();
    }

    /// The name of each scope stream, and the version that the request knows.
    pub(crate) fn versions(&self) -> Vec<(StreamName, Option<ListVersion>)> {
        self.state.lock().streams.iter().map(|it| (it.name.clone(), it.version)).collect()
    }

    /// Takes a later state of all scope streams.
    pub(crate) fn update(&self, streams: ScopeStreams) {
        let mut state = self.state.lock();
        for permission in std::mem::take(&mut state.used) {
            if lists(&streams).any(|list| permission.is_in(list)) {
                state.used.push(permission);
            } else {
                state.removed.push(permission);
            }
        }
        state.streams = streams;
        if state.is_settled {
            state.free_lists();
        }
        if !state.removed.is_empty() {
            self.ended.notify_waiters();
        }
    }

    /// Ends the request, because its scope streams cannot be followed any more.
    pub(crate) fn fail(&self, reason: SharesEnd) {
        self.state.lock().failure = Some(reason);
        self.ended.notify_waiters();
    }

    /// Why the request has to end, if it has to.
    pub(super) fn end(&self) -> Option<SharesEnd> {
        let state = self.state.lock();
        if state.removed.is_empty() { state.failure } else { Some(SharesEnd::Removed) }
    }

    /// Resolves when the request has to end.
    pub(super) async fn ended(&self) {
        loop {
            let notified = self.ended.notified();
            if self.end().is_some() {
                return;
            }
            notified.await;
        }
    }

    /// The streams on which the request has lost a permission. A request on many streams goes on
    /// with the others.
    pub(super) fn take_removed(&self) -> Vec<StreamName> {
        let removed = std::mem::take(&mut self.state.lock().removed);
        let name = |permission| match permission {
            Permission::Stream(_, name) => Some(name),
            _ => None,
        };
        removed.into_iter().filter_map(name).collect()
    }
}

impl State {
    fn free_lists(&mut self) {
        for stream in &mut self.streams {
            stream.granted = Err(NoScopeList::Missing);
        }
    }
}

impl Drop for State {
    fn drop(&mut self) {
        if let Some(task) = &self.task {
            task.abort();
        }
    }
}

impl Permission {
    fn is_in(&self, list: &ScopeList) -> bool {
        match self {
            Self::Stream(action, name) => list.allow(*action, Subject::Stream(name)),
            Self::Listing(action, bucket, prefix) => {
                list.allow(*action, Subject::Listing(bucket, prefix))
            }
            Self::Bucket(action, bucket) => list.allow(*action, Subject::Bucket(bucket)),
            Self::Within(action, bucket) => list.allow_within(*action, bucket),
        }
    }
}

impl std::fmt::Debug for Shares {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Shares")
    }
}

fn lists(streams: &[ScopeStream]) -> impl Iterator<Item = &ScopeList> {
    streams.iter().filter_map(|stream| stream.granted.as_deref().ok())
}
