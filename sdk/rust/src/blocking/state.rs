//! The blocking handle of a stream's state.

use std::fmt;

use super::{Bucket, Runner, Stream};
use crate::cancellation::Cancellation;
use crate::error::{HeadwaterError, Result};
use crate::lease::Lease;
use crate::runtime::{CallersRuntime, block_on_this_thread};
use crate::state::{
    AsyncStateHandle, Cache, Erased, HandleSet, Loaded, Member, Updated, VersionedState, update_all,
};
use crate::stream::CreateOptions;

/// Loads, updates and follows the state of a JSON stream.
///
/// Clones share the kept state, and their loads and updates take turns. So `decide` and the
/// function of `on_error` must not load or update through the same handle.
#[derive(Debug, Clone)]
pub struct StateHandle<S> {
    inner: AsyncStateHandle<S>,
    runner: Runner,
}

impl Stream {
    /// A handle of this stream's state. Sends no request.
    ///
    /// [`VersionedState`] shows how to define `Balance`.
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # #[derive(Default, Clone, PartialEq, serde::Serialize, serde::Deserialize)]
    /// # struct Balance(i64);
    /// # impl State for Balance { type Event = i64; fn fold(&mut self, _: i64) {} }
    /// # impl VersionedState for Balance { const STATE_NAME: &str = "b"; const VERSION: u64 = 1; }
    /// # fn run(stream: Stream) -> Result<(), BoxError> {
    /// let account = stream.state::<Balance>().with_snapshots();
    /// println!("{} cents", account.load()?.state.0);
    /// # Ok(()) }
    /// ```
    pub fn state<S: VersionedState>(&self) -> StateHandle<S> {
        StateHandle { inner: self.inner.state(), runner: self.runner.clone() }
    }
}

impl<S: VersionedState> StateHandle<S> {
    /// Publishes snapshots: see [`AsyncStateHandle::with_snapshots`].
    #[must_use]
    pub fn with_snapshots(self) -> Self {
        Self { inner: self.inner.with_snapshots(), ..self }
    }

    /// Also publishes after a number of events: see [`AsyncStateHandle::snapshot_every`].
    #[must_use]
    pub fn snapshot_every(self, events: u64) -> Self {
        Self { inner: self.inner.snapshot_every(events), ..self }
    }

    /// Lets an update create a missing stream: see [`AsyncStateHandle::create_on_update`].
    #[must_use]
    pub fn create_on_update(self, options: CreateOptions<'_>) -> Self {
        Self { inner: self.inner.create_on_update(options), ..self }
    }

    /// Gets the error of a failed publish, which fails no call. Default: a warning.
    #[must_use]
    pub fn on_error(self, report: impl Fn(HeadwaterError) + Send + Sync + 'static) -> Self {
        Self { inner: self.inner.on_error(report), ..self }
    }

    /// A clone whose operations and iterators end with `cancellation`.
    #[must_use]
    pub fn with_cancellation(&self, cancellation: &Cancellation) -> Self {
        Self { inner: self.inner.clone(), runner: Runner::new(cancellation) }
    }

    /// A clone whose writes require `lease`: see [`AsyncStateHandle::with_lease`].
    pub fn with_lease<'a>(&self, lease: impl Into<Option<&'a Lease>>) -> Result<Self> {
        Ok(Self { inner: self.inner.with_lease(lease)?, runner: self.runner.clone() })
    }

    /// The present state. Fails with `OFFSET_TRIMMED` if discarded events are missing from it.
    pub fn load(&self) -> Result<Loaded<S>> {
        self.runner.run(self.inner.load())
    }

    /// Appends the events that `decide` returns for the state: see [`AsyncStateHandle::update`].
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # #[derive(Default, Clone, PartialEq, serde::Serialize, serde::Deserialize)]
    /// # struct Balance(i64);
    /// # impl State for Balance { type Event = i64; fn fold(&mut self, _: i64) {} }
    /// # impl VersionedState for Balance { const STATE_NAME: &str = "b"; const VERSION: u64 = 1; }
    /// # fn run(account: StateHandle<Balance>) -> Result<(), BoxError> {
    /// let withdraw = |balance: &Balance| -> Result<_, BoxError> {
    ///     if balance.0 >= 80 { Ok(vec![-80]) } else { Err("no funds".into()) }
    /// };
    /// let updated = account.update(Some("payment-3"), withdraw)?;
    /// println!("{} cents are left", updated.state.0);
    /// # Ok(()) }
    /// ```
    pub fn update<E: From<HeadwaterError>>(
        &self,
        key: Option<&str>,
        mut decide: impl FnMut(&S) -> Result<Vec<S::Event>, E>,
    ) -> Result<Updated<S>, E> {
        let caller = CallersRuntime::current();
        self.runner.run_on_this_thread(self.inner.update(key, |state| caller.run(|| decide(state))))
    }

    /// The present state, then each new one: see [`AsyncStateHandle::follow`].
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # #[derive(Default, Clone, PartialEq, serde::Serialize, serde::Deserialize)]
    /// # struct Balance(i64);
    /// # impl State for Balance { type Event = i64; fn fold(&mut self, _: i64) {} }
    /// # impl VersionedState for Balance { const STATE_NAME: &str = "b"; const VERSION: u64 = 1; }
    /// # fn run(account: StateHandle<Balance>) -> Result<(), BoxError> {
    /// for loaded in account.follow() {
    ///     println!("{} cents", loaded?.state.0);
    /// }
    /// # Ok(()) }
    /// ```
    pub fn follow(&self) -> impl Iterator<Item = Result<Loaded<S>>> + use<S> {
        self.runner.iterate(self.inner.follow())
    }
}

impl<S: VersionedState> Member for StateHandle<S> {
    type State = S;

    fn erase(&self) -> Erased<'_> {
        Member::erase(&self.inner).with_cancellation(self.runner.0.as_ref())
    }
}

/// Stores events in several streams, or in none: see [`update_all`].
///
/// The cancellation of any handle ends it.
///
/// ```no_run
/// # use headwater_client::*;
/// # #[derive(Default, Clone, PartialEq, serde::Serialize, serde::Deserialize)]
/// # struct Balance(i64);
/// # impl State for Balance { type Event = i64; fn fold(&mut self, _: i64) {} }
/// # impl VersionedState for Balance { const STATE_NAME: &str = "b"; const VERSION: u64 = 1; }
/// # fn run(payer: StateHandle<Balance>, payee: StateHandle<Balance>) -> Result<(), BoxError> {
/// update_all_blocking([&payer, &payee], Some("pay-7"), |[balance, _]| -> Result<_, BoxError> {
///     if balance.0 >= 80 { Ok([vec![-80], vec![80]]) } else { Err("no funds".into()) }
/// })?;
/// # Ok(()) }
/// ```
pub fn update_all_blocking<H: HandleSet, E: From<HeadwaterError>>(
    handles: H,
    key: Option<&str>,
    mut decide: impl FnMut(H::States) -> Result<H::Events, E>,
) -> Result<H::Updated, E> {
    let caller = CallersRuntime::current();
    block_on_this_thread(update_all(handles, key, |states| caller.run(|| decide(states))))?
}

/// The state handles of a bucket that were used last. Clones share them.
#[derive(Clone)]
pub struct StateCache<S>(Cache<StateHandle<S>>);

impl Bucket {
    /// A cache of the handles that `open` makes: see
    /// [`AsyncBucket::states`](crate::AsyncBucket::states).
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # #[derive(Default, Clone, PartialEq, serde::Serialize, serde::Deserialize)]
    /// # struct Balance(i64);
    /// # impl State for Balance { type Event = i64; fn fold(&mut self, _: i64) {} }
    /// # impl VersionedState for Balance { const STATE_NAME: &str = "b"; const VERSION: u64 = 1; }
    /// # fn run(bucket: Bucket) -> Result<(), BoxError> {
    /// let accounts = bucket.states(|stream| stream.state::<Balance>().with_snapshots());
    /// println!("{} cents", accounts.get("ada")?.load()?.state.0);
    /// # Ok(()) }
    /// ```
    pub fn states<S: VersionedState>(
        &self,
        open: impl Fn(Stream) -> StateHandle<S> + Send + Sync + 'static,
    ) -> StateCache<S> {
        let bucket = self.clone();
        StateCache(Cache::new(move |id| bucket.stream(id).map(&open)))
    }
}

impl<S: VersionedState> StateCache<S> {
    /// How many handles are kept, each with its state in memory. Default: 1,000.
    #[must_use]
    pub fn max_handles(self, count: usize) -> Self {
        Self(self.0.with_capacity(count))
    }

    /// The handle of a stream. Checks the name, and sends no request.
    pub fn get(&self, id: &str) -> Result<StateHandle<S>> {
        self.0.get(id)
    }
}

impl<S> fmt::Debug for StateCache<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StateCache").finish_non_exhaustive()
    }
}
