//! What live readers wait for, from this node's engine or over the uplink of a standby.

use std::sync::Arc;

use futures_util::future::{Either, ready};
use futures_util::stream::{self, BoxStream};
use headwater_core::ids::{BucketId, StreamId, StreamName};
use headwater_core::stream::read::{Beyond, Start, StreamMetadata};
use headwater_core::wire::changes::Selection;
use headwater_engine::{EngineError, StreamWatch};
use headwater_uplink::Fault;

use super::lookup::Found;
use super::{EngineHandle, Via};
use crate::http::Failure;

/// The registration of a live reader, which ends when it is dropped. While it exists, a sliding TTL
/// of the stream does not run.
pub(crate) struct Watch(Registration);

enum Registration {
    Local(StreamWatch),
    Uplink(headwater_uplink::Watch),
}

/// Has an item whenever one of some missing streams may have been created.
pub(crate) type Creations = BoxStream<'static, Result<(), Failure>>;

impl Watch {
    /// Resolves at the first change after this call. To miss nothing, call it, then
    /// [`Self::lookup`], and then await it.
    pub(crate) fn changed(&self) -> impl Future<Output = ()> + Send + use<> {
        match &self.0 {
            Registration::Local(watch) => Either::Left(watch.changed()),
            Registration::Uplink(watch) => Either::Right(watch.changed()),
        }
    }

    /// A number that changes after each commit that changes the messages.
    pub(crate) fn publications(&self) -> u64 {
        match &self.0 {
            Registration::Local(watch) => watch.publications(),
            Registration::Uplink(watch) => watch.updates(),
        }
    }

    /// The durable state of the stream. A standby has it from the last update.
    pub(crate) fn lookup<'a>(
        &self,
        engine: &'a EngineHandle,
    ) -> impl Future<Output = Result<Found, Failure>> + Send + use<'a> {
        match &self.0 {
            Registration::Local(watch) => Either::Left(engine.lookup_incarnation(watch.stream())),
            Registration::Uplink(watch) => Either::Right(ready(match watch.metadata() {
                Ok(metadata) => Ok(Ok(metadata)),
                Err(Fault::Refused(refusal)) => Ok(Err(refusal)),
                Err(fault) => Err(match &engine.0 {
                    Via::Uplink(uplink) => uplink.failure(fault),
                    Via::Local(_) => Failure::panicked(),
                }),
            })),
        }
    }
}

impl EngineHandle {
    /// Refuses another live reader of a stream that has the most. For a standby, the owner does
    /// that when the reader registers.
    pub(crate) fn check_stream_readers(&self, stream: StreamId) -> Result<(), Failure> {
        self.reached_reader_limit(stream).map_or(Ok(()), |max| Err(Failure::many_readers(max)))
    }

    /// The most live readers of a stream, if this node's engine has them.
    pub(crate) fn reached_reader_limit(&self, stream: StreamId) -> Option<u64> {
        let Via::Local(local) = &self.0 else { return None };
        let max = local.stream_readers_max?;
        (local.engine.readers(stream) >= max).then_some(max as u64)
    }

    /// Registers a live reader of an incarnation.
    pub(crate) async fn watch(&self, stream: StreamId) -> Result<Watch, Failure> {
        Ok(Watch(match &self.0 {
            Via::Local(local) => Registration::Local(local.engine.watch(stream)),
            Via::Uplink(uplink) => {
                let watch = Box::pin(uplink.client.watch(stream)).await;
                Registration::Uplink(watch.map_err(|fault| uplink.failure(fault))?)
            }
        }))
    }

    /// Registers a live reader of missing streams. Look them up again afterwards.
    pub(crate) fn watch_creations(&self, bucket: BucketId, names: Vec<StreamName>) -> Creations {
        match &self.0 {
            Via::Local(local) => {
                let streams = Selection::Streams(names.into_iter().collect());
                Box::pin(stream::unfold(local.engine.feeds.watch(bucket, streams), |feed| async {
                    feed.changed().await;
                    Some((Ok(()), feed))
                }))
            }
            Via::Uplink(uplink) => {
                Box::pin(stream::unfold((Arc::clone(uplink), bucket, names), |state| async move {
                    let (uplink, bucket, names) = &state;
                    let created = uplink.client.await_creation(bucket.clone(), names.clone()).await;
                    Some((created.map_err(|fault| uplink.failure(fault)), state))
                }))
            }
        }
    }

    /// Whether another node may have had newer messages for a while. Live reads then end.
    pub(crate) fn has_lost_lease(&self) -> bool {
        match &self.0 {
            Via::Local(local) => local.engine.log.has_lost_lease(),
            Via::Uplink(_) => self.is_disconnected(),
        }
    }

    /// Waits for the lease before a live read sends anything. Fails if the lease is lost.
    pub(crate) async fn confirm_lease(&self) -> Result<(), Failure> {
        match &self.0 {
            Via::Local(local) => Ok(local.engine.log.confirm_lease().await?),
            Via::Uplink(uplink) if self.is_disconnected() => Err(uplink.failure(Fault::Unsent)),
            Via::Uplink(_) => Ok(()),
        }
    }

    /// The wait for the lease before a request is looked at, if one is needed. For a standby, the
    /// owner waits before it answers a call.
    pub(crate) fn wait_for_lease(
        &self,
    ) -> Option<impl Future<Output = Result<(), EngineError>> + Send> {
        let Via::Local(local) = &self.0 else { return None };
        local.engine.log.lacks_lease().then(|| Box::pin(local.engine.log.wait_for_lease()))
    }

    /// Keeps the request from being served again. A reader that has waited at the tail of its time
    /// would miss messages in a later attempt.
    pub(crate) fn forbid_retry(&self) {
        if let Via::Uplink(uplink) = &self.0 {
            uplink.forbid_retry();
        }
    }

    /// Whether the way to the engine is lost. After [`Self::forbid_retry`], a reader then gets its
    /// position, and its next request waits for an owner.
    pub(crate) fn is_disconnected(&self) -> bool {
        matches!(&self.0, Via::Uplink(uplink) if !uplink.client.is_usable())
    }
}

/// Where a live reader continues after the stream has changed. `None` while its offset is still
/// beyond the tail.
pub(crate) fn reached(metadata: &StreamMetadata, waiting_for: &Beyond) -> Option<Start> {
    match waiting_for {
        Beyond::Offset(offset) if *offset <= metadata.tail => Some(Start::At(*offset)),
        Beyond::Offset(_) | Beyond::Never(_) => None,
    }
}
