//! A producer numbers its appends (*batches*), and may have several in flight. One can overtake its
//! predecessor on the way, and the server refuses a gap in the numbers. The batches behind a
//! refused one then have a gap too, so the client would have to send them all again.
//!
//! So this module holds an early batch until its predecessor has arrived (`protocol.md` §8). The
//! wait also ends if no missing batch arrives for `--producer-wait`, or after ten such periods in
//! all, but is extended while writes wait for a slow disk. The caller then submits the batch, which
//! is refused if there is still a gap.
//!
//! Held batches may take only a quarter of the limits on requests and on body memory, so that their
//! predecessors and other clients still get in. Further batches are not held.

use std::collections::HashSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use headwater_core::ids::StreamName;
use headwater_core::multi_append::StreamAppend;
use headwater_core::state::ProducerStamp;
use headwater_core::wire::changes::Selection;
use headwater_engine::{DISK_WAIT_MAX, Engine};
use tokio::time::Instant;

use crate::common::limits::{Budget, Permit, Tenant};
use crate::config::Config;
use crate::http::Shutdown;

/// A batch is held for at most this many times `producer_wait`, while its predecessors arrive.
const WAITS_MAX: u32 = 10;

/// Held batches may use the limits of requests and of body memory divided by this number. The rest
/// is for their predecessors and other clients.
const LIMIT_DIVISOR: u8 = 4;

/// The batches that are held, over all workers.
pub(crate) struct HeldBatches {
    requests: Arc<Budget>,
    bytes: Arc<Budget>,
    config: Arc<Config>,
    shutdown: Arc<Shutdown>,
}

/// Counts a batch until it is dropped.
struct HoldPermit {
    _request: Permit,
    _bytes: Permit,
}

impl HeldBatches {
    pub(crate) fn new(config: Arc<Config>, shutdown: Arc<Shutdown>) -> Self {
        let requests = Budget::new(config.limits.requests_max / usize::from(LIMIT_DIVISOR));
        let bytes = Budget::new(config.body_bytes_in_flight_max / u64::from(LIMIT_DIVISOR));
        Self { requests, bytes, config, shutdown }
    }

    pub(crate) fn count(&self) -> usize {
        usize::try_from(self.requests.used()).unwrap_or(usize::MAX)
    }

    fn admit(&self, tenant: Tenant, bytes: usize) -> Option<HoldPermit> {
        let request = self.requests.take(tenant, 1)?;
        Some(HoldPermit { _request: request, _bytes: self.bytes.take(tenant, bytes as u64)? })
    }

    /// Holds a multi-stream append until none of its producers is early, as long as for one batch.
    pub(crate) async fn hold_appends(&self, engine: &Engine, appends: &[StreamAppend]) {
        let bytes = appends.iter().map(|it| it.append().body.stored_bytes()).sum();
        // The predecessor of a producer's later append is in the request itself.
        let mut seen = HashSet::new();
        let stamps = appends.iter().filter_map(|it| Some((it, it.append().producer.as_ref()?)));
        let first: Vec<_> =
            stamps.filter(|(append, stamp)| seen.insert((append.name(), &stamp.id))).collect();
        let all = async {
            for (append, stamp) in first {
                let name = append.name();
                if append.may_create()
                    && stamp.seq > 0
                    && !self.is_created(engine, name, bytes).await
                {
                    return;
                }
                let Some(wait) = self.wait_until_due(engine, name, stamp, bytes) else { continue };
                wait.await;
                if engine.early_batch(name, stamp).is_some() {
                    return;
                }
            }
        };
        self.ends_within(engine, self.config.producer_wait.saturating_mul(WAITS_MAX), all).await;
    }

    /// The wait of an early batch with a body of `bytes` bytes. `None` if it is not early, or at a
    /// limit. The caller submits the batch afterwards, and a gap is refused then.
    pub(crate) fn wait_until_due<'a>(
        &'a self,
        engine: &'a Engine,
        name: &StreamName,
        stamp: &'a ProducerStamp,
        bytes: usize,
    ) -> Option<impl Future<Output = ()> + Send + use<'a>> {
        let wait = Some(self.config.producer_wait).filter(|wait| !wait.is_zero())?;
        let mut early = engine.early_batch(name, stamp)?;
        let permit = self.admit(Tenant::of(engine, name.bucket_str()), bytes)?;
        Some(async move {
            let _until_submitted = permit;
            for _ in 0..WAITS_MAX {
                let is_due = self.ends_within(engine, wait, early.due()).await;
                if is_due || !early.has_advanced() || self.shutdown.is_draining() {
                    return;
                }
            }
        })
    }

    /// Whether a stream exists, after a wait for the predecessor that creates it.
    async fn is_created(&self, engine: &Engine, name: &StreamName, bytes: usize) -> bool {
        let exists = || engine.peek(name).is_some();
        if !exists()
            && let Some(_permit) = self.admit(Tenant::of(engine, name.bucket_str()), bytes)
        {
            let selection = Selection::Streams([name.clone()].into());
            let watch = engine.feeds.watch(name.bucket().clone(), selection);
            let created = async {
                while !exists() {
                    watch.changed().await;
                }
            };
            return self.ends_within(engine, self.config.producer_wait, created).await;
        }
        exists()
    }

    /// Whether `wait` ends within `timeout`. The timeout begins again while writes wait for a slow
    /// disk, since the predecessor may be one of them.
    async fn ends_within(
        &self,
        engine: &Engine,
        timeout: Duration,
        wait: impl Future<Output = ()>,
    ) -> bool {
        let mut wait = pin!(wait);
        let began = Instant::now();
        while tokio::time::timeout(timeout, &mut wait).await.is_err() {
            let may_go_on = began.elapsed() < DISK_WAIT_MAX && !self.shutdown.is_draining();
            if !may_go_on || !engine.log.has_waiting_writes() {
                return false;
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::limits::budget::tests::tenants;

    #[test]
    fn held_batches_take_a_quarter_of_the_requests_and_of_the_body_memory() {
        let mut config = Config { body_bytes_in_flight_max: 400, ..Config::default() };
        config.limits.requests_max = 8;
        let batches =
            HeldBatches::new(config.into(), Shutdown::new(tokio::sync::watch::channel(false).1));
        let first = batches.admit(Tenant::SOLE, 60).unwrap();
        assert!(batches.admit(Tenant::SOLE, 41).is_none());
        let _second = batches.admit(Tenant::SOLE, 40).unwrap();
        assert!(batches.admit(Tenant::SOLE, 0).is_none());
        drop(first);
        assert!(batches.admit(Tenant::SOLE, 60).is_some());
    }

    #[test]
    fn the_held_batches_of_a_bucket_leave_room_for_those_of_another() {
        let shutdown = Shutdown::new(tokio::sync::watch::channel(false).1);
        let (batches, [busy, quiet]) = (HeldBatches::new(Arc::default(), shutdown), tenants());
        for bytes in [1, 1 << 20] {
            let _held: Vec<_> = std::iter::from_fn(|| batches.admit(busy, bytes)).collect();
            assert!(batches.admit(quiet, bytes).is_some());
        }
    }
}
