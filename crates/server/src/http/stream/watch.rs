//! What live readers wait for, from this node's engine or over the uplink of a standby.

use std::sync::Arc;

use futures_util::future::{Either, ready};
use futures_util::stream::{self, BoxStream};
use headwater_core::ids::{BucketId, StreamId, StreamName};
use headwater_core::wire::changes::Selection;
use headwater_engine::StreamWatch;
use headwater_uplink::Fault;

use super::lookup::Found;
use crate::http::App;
use crate::http::response::respond::Failure;

/// The registration of a live reader, which ends when it is dropped. While it exists, a sliding TTL
/// of the stream does not run.
pub(crate) enum Watch {
    Local(StreamWatch),
    Uplink(headwater_uplink::Watch),
}

/// Has an item whenever one of some missing streams may have been created.
pub(crate) type Creations = BoxStream<'static, Result<(), Failure>>;

impl Watch {
    /// Resolves at the first change after this call. To miss nothing, call it, then
    /// [`Self::lookup`], and then await it.
    pub(crate) fn changed(&self) -> impl Future<Output = ()> + Send + use<> {
        match self {
            Self::Local(watch) => Either::Left(watch.changed()),
            Self::Uplink(watch) => Either::Right(watch.changed()),
        }
    }

    /// A number that changes after each commit that changes the messages.
    pub(crate) fn publications(&self) -> u64 {
        match self {
            Self::Local(watch) => watch.publications(),
            Self::Uplink(watch) => watch.updates(),
        }
    }

    /// The durable state of the stream. A standby has it from the last update.
    pub(crate) fn lookup<'a>(
        &self,
        app: &'a App,
    ) -> impl Future<Output = Result<Found, Failure>> + Send + use<'a> {
        match self {
            Self::Local(watch) => Either::Left(app.lookup_incarnation(watch.stream())),
            Self::Uplink(watch) => Either::Right(ready(match watch.metadata() {
                Ok(metadata) => Ok(Ok(metadata)),
                Err(Fault::Refused(refusal)) => Ok(Err(refusal)),
                Err(fault) => Err(app.uplink_failure(fault)),
            })),
        }
    }
}

impl App {
    /// Registers a live reader of an incarnation.
    pub(crate) async fn watch(&self, stream: StreamId) -> Result<Watch, Failure> {
        let Some(uplink) = &self.uplink else { return Ok(Watch::Local(self.engine.watch(stream))) };
        let watch = Box::pin(uplink.client.watch(stream)).await;
        watch.map(Watch::Uplink).map_err(|fault| uplink.failure(fault))
    }

    /// Registers a live reader of missing streams. Look them up again afterwards.
    pub(crate) fn watch_creations(
        self: &Arc<Self>,
        bucket: BucketId,
        names: Vec<StreamName>,
    ) -> Creations {
        let Some(uplink) = &self.uplink else {
            let streams = Selection::Streams(names.into_iter().collect());
            return Box::pin(stream::unfold(
                self.engine.watch_feed(bucket, streams),
                |feed| async {
                    feed.changed().await;
                    Some((Ok(()), feed))
                },
            ));
        };
        let state = (Arc::clone(self), Arc::clone(&uplink.client), bucket, names);
        Box::pin(stream::unfold(state, |state| async move {
            let (app, client, bucket, names) = &state;
            let created = client.await_creation(bucket.clone(), names.clone()).await;
            Some((created.map_err(|fault| app.uplink_failure(fault)), state))
        }))
    }

    /// Whether another node may have newer messages. Live reads then end.
    pub(crate) fn lacks_lease(&self) -> bool {
        self.uplink.as_ref().map_or_else(|| self.engine.lacks_lease(), |it| !it.client.is_usable())
    }

    /// Like [`Self::lacks_lease`], as a failure.
    pub(crate) fn check_lease(&self) -> Result<(), Failure> {
        match &self.uplink {
            Some(uplink) if !uplink.client.is_usable() => Err(uplink.failure(Fault::Unsent)),
            _ => Ok(self.engine.check_lease()?),
        }
    }

    fn uplink_failure(&self, fault: Fault) -> Failure {
        self.uplink.as_ref().map_or_else(Failure::panicked, |uplink| uplink.failure(fault))
    }
}
