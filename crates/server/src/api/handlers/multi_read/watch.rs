//! What a live multi-stream read waits for: a change of one of its streams, the creation of a
//! missing one, the end of a stalled read, or its own end.

use std::collections::HashSet;
use std::sync::Arc;

use futures_util::future::{BoxFuture, OptionFuture, join_all};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use headwater_core::ids::{Boundary, BucketId, WallTime};
use headwater_core::refusal::Refusal;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::reader::Reader;
use super::source::Source;
use super::sources::Sources;
use crate::api::App;
use crate::auth::CredentialWatch;
use crate::common::limits::ReaderPermit;
use crate::http::{Failure, Head};
use crate::node::EngineHandle;
use crate::node::engine_handle::watch::{Creations, Watch};

/// What a live reader does after a wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WaitResult {
    /// Streams are due, or the deadline has passed.
    Read,
    /// The server drains, the credential has ended, or the client has left.
    Stop,
}

/// The registrations of a live reader. They end when it is dropped.
pub(super) struct Watches {
    bucket: BucketId,
    /// One future for each source with a registration. It resolves to the index of that source.
    changes: FuturesUnordered<BoxFuture<'static, usize>>,
    /// The registration for the sources that are missing, and their number.
    creations: Option<Creations>,
    missing: usize,
    /// The stalled reads. They are tasks, so that they end even while the client does not read.
    stalled: JoinSet<(usize, Result<Boundary, Failure>)>,
    /// Identifies the bucket for which the permissions were checked.
    bucket_created_at: Option<WallTime>,
    credential: Option<Box<CredentialWatch>>,
    _followed: ReaderPermit,
    /// The permits and counts of the reader.
    _held: Box<dyn Send + Sync>,
}

impl Watches {
    pub(super) fn new(
        reader: &Reader,
        head: &Head,
        held: impl Send + Sync + 'static,
    ) -> Result<Self, Failure> {
        let Reader { engine, app, bucket, .. } = reader;
        let tenant = engine.tenant(bucket.as_str());
        Ok(Self {
            changes: FuturesUnordered::new(),
            creations: None,
            missing: 0,
            stalled: JoinSet::new(),
            bucket_created_at: engine.bucket_created_at(bucket),
            bucket: bucket.clone(),
            credential: app.access.credential_watch(head),
            _followed: app.budgets.follow_permit(tenant, reader.permitted())?,
            _held: Box::new(held),
        })
    }

    /// Registers the sources that were found, and those that are missing. Each is then due once,
    /// since it may have changed before its registration. Begins the stalled reads.
    pub(super) async fn update(&mut self, Reader { engine, app, sources, .. }: &mut Reader) {
        let mut registrations = Vec::new();
        for (index, source) in sources.active_mut() {
            if let Some(read) = source.take_stalled() {
                let (engine, budgets) = (engine.clone(), Arc::clone(&app.budgets));
                self.stalled.spawn(async move { (index, read.finish(&engine, &budgets).await) });
            }
            match source.followed() {
                None => source.watch = None,
                Some(_) if source.watch.is_some() => {}
                Some(id) => match engine.check_stream_readers(id) {
                    Ok(()) => registrations.push(engine.watch(id).map(move |watch| (index, watch))),
                    Err(failure) => source.fail(&app.telemetry, failure),
                },
            }
        }
        for (index, registration) in join_all(registrations).await {
            let source = sources.activate(index);
            match registration {
                Ok(watch) => {
                    self.changes.push(next_change(source.watch.insert(watch), index));
                    source.is_due = true;
                }
                Err(failure) => source.fail(&app.telemetry, failure),
            }
        }
        if self.missing > 0 || sources.active().iter().any(Source::is_missing) {
            self.watch_missing(engine, sources);
        }
        sources.settle();
    }

    fn watch_missing(&mut self, engine: &EngineHandle, sources: &mut Sources) {
        let missing = sources.iter().filter(|source| source.is_missing()).count();
        if missing != self.missing {
            make_missing_due(sources);
            let names = sources.iter().filter(|it| it.is_missing()).map(|it| it.name().clone());
            self.creations =
                (missing > 0).then(|| engine.watch_creations(self.bucket.clone(), names.collect()));
            self.missing = missing;
        }
    }

    /// Waits until some of `sources` are due, at most until `deadline`.
    pub(super) async fn wait(
        &mut self,
        Reader { engine, app, sources, .. }: &mut Reader,
        deadline: Instant,
    ) -> Result<WaitResult, Failure> {
        let mut draining = app.shutdown.live_reads_end();
        let is_due = sources.has_due();
        let created = OptionFuture::from(self.creations.as_mut().map(|it| it.next()));
        let (mut changed, mut stalled, mut result) = (None, None, WaitResult::Read);
        tokio::select! {
            biased;
            () = CredentialWatch::over_if_any(&mut self.credential) => {
                result = self.end_removed(app, sources.activate_all());
            }
            _ = draining.wait_for(|is_draining| *is_draining || engine.has_lost_lease()) => {
                result = WaitResult::Stop;
            }
            Some(ended) = self.stalled.join_next() => stalled = Some(ended),
            Some(Some(created)) = created => {
                if !engine.has_lost_lease() {
                    created?;
                }
                make_missing_due(sources);
            }
            Some(index) = self.changes.next() => changed = Some(index),
            () = std::future::ready(()), if is_due => {}
            // This finds streams whose expiry could not be logged because the disk is full.
            () = tokio::time::sleep_until(deadline) => {
                for source in sources.activate_all() {
                    source.is_due = !source.has_ended();
                }
            }
        }
        if engine.is_disconnected() {
            // The client gets its positions, and its next request waits for an owner.
            return Ok(WaitResult::Stop);
        }
        engine.confirm_lease().await?;
        while let Some(ended) = stalled.take().or_else(|| self.stalled.try_join_next()) {
            let (index, result) = ended?;
            sources.activate(index).resume(&app.telemetry, result);
        }
        while let Some(index) = changed.take().or_else(|| self.changes.next().now_or_never()?) {
            // Registered again before the lookup, so that no change is missed.
            let source = sources.activate(index);
            if let Some(watch) = &source.watch {
                self.changes.push(next_change(watch, index));
                source.is_due = true;
            }
        }
        Ok(result)
    }

    /// Fails the sources that a scope stream no longer allows. The others go on, unless the
    /// credential has ended as a whole.
    fn end_removed(&self, app: &App, sources: &mut [Source]) -> WaitResult {
        let Some(credential) = &self.credential else { return WaitResult::Read };
        let removed: HashSet<_> = credential.take_removed().into_iter().collect();
        for source in sources {
            if !source.has_ended() && removed.contains(source.name()) {
                source.fail(&app.telemetry, app.access.deny_removed());
            }
        }
        if credential.is_over() { WaitResult::Stop } else { WaitResult::Read }
    }

    /// Fails if the permissions of the request have ended: with its credential, or with its bucket.
    pub(super) fn check_access(&self, Reader { engine, app, .. }: &Reader) -> Result<(), Failure> {
        if self.credential.as_ref().is_some_and(|credential| credential.has_expired()) {
            return Err(app.access.deny_ended_credential());
        }
        // The streams that the drop of a split has removed are not deleted.
        engine.check_bucket(|| Some(self.bucket.as_str()))?;
        if engine.bucket_created_at(&self.bucket) != self.bucket_created_at {
            return Err(Refusal::BucketNotFound.into());
        }
        Ok(())
    }
}

fn next_change(watch: &Watch, index: usize) -> BoxFuture<'static, usize> {
    watch.changed().map(move |()| index).boxed()
}

fn make_missing_due(sources: &mut Sources) {
    for source in sources.activate_all() {
        source.is_due |= source.is_missing();
    }
}
