//! Holds a batch of a producer that has overtaken its predecessor (`protocol.md` §8). After a
//! refusal, a client with several requests in flight sends each of them twice, one commit apart.

use std::collections::HashSet;
use std::pin::Pin;

use headwater_core::ids::StreamName;
use headwater_core::multi_append::StreamAppend;
use headwater_core::state::ProducerStamp;
use headwater_core::wire::changes::Selection;
use http::request::Parts;
use parking_lot::Mutex;

use crate::auth::CredentialWatch;
use crate::config::Config;
use crate::http::App;
use crate::http::response::respond::Failure;

/// A batch is held for at most this many times `producer_wait`, while its predecessors arrive.
const WAITS_MAX: u32 = 10;

/// Held batches may use the limits of requests and of body memory divided by this number. The rest
/// is for their predecessors and other clients.
const LIMIT_DIVISOR: u8 = 4;

/// The batches that are held, over all workers.
#[derive(Default)]
pub(crate) struct HeldBatches(Mutex<Held>);

#[derive(Default)]
struct Held {
    requests: usize,
    bytes: u64,
}

/// Counts a batch until it is dropped.
struct HoldPermit<'a> {
    batches: &'a HeldBatches,
    bytes: u64,
}

impl HeldBatches {
    pub(crate) fn count(&self) -> usize {
        self.0.lock().requests
    }

    fn admit(&self, bytes: u64, config: &Config) -> Option<HoldPermit<'_>> {
        let mut held = self.0.lock();
        let fits = held.requests < config.limits.requests_max / usize::from(LIMIT_DIVISOR)
            && held.bytes + bytes <= config.body_bytes_in_flight_max / u64::from(LIMIT_DIVISOR);
        fits.then(|| {
            held.requests += 1;
            held.bytes += bytes;
            HoldPermit { batches: self, bytes }
        })
    }
}

impl Drop for HoldPermit<'_> {
    fn drop(&mut self) {
        let mut held = self.batches.0.lock();
        held.requests -= 1;
        held.bytes -= self.bytes;
    }
}

impl App {
    /// The wait of an early batch with a body of `bytes` bytes. `None` if it is not early, or at a
    /// limit. The caller submits the batch afterwards, and a gap is refused then. The wait fails if
    /// the credential of the request ends.
    pub(crate) fn wait_for_predecessor<'a>(
        &'a self,
        head: &Parts,
        name: &StreamName,
        stamp: &'a ProducerStamp,
        bytes: usize,
    ) -> Option<Pin<Box<impl Future<Output = Result<(), Failure>> + Send + use<'a>>>> {
        let wait = self.wait_until_due(name, stamp, bytes)?;
        Some(Box::pin(self.while_valid(self.credential_watch(head), wait)))
    }

    /// Holds a multi-stream append until none of its producers is early, as long as for one batch.
    pub(crate) async fn hold_early_appends(&self, appends: &[StreamAppend]) {
        let bytes = appends.iter().map(|it| it.append().body.stored_bytes()).sum();
        // The predecessor of a producer's later append is in the request itself.
        let mut seen = HashSet::new();
        let stamps = appends.iter().filter_map(|it| Some((it, it.append().producer.as_ref()?)));
        let first: Vec<_> =
            stamps.filter(|(append, stamp)| seen.insert((append.name(), &stamp.id))).collect();
        let all = async {
            for (append, stamp) in first {
                let name = append.name();
                if append.may_create() && stamp.seq > 0 && !self.is_created(name, bytes).await {
                    return;
                }
                let Some(wait) = self.wait_until_due(name, stamp, bytes) else { continue };
                wait.await;
                if self.engine.early_batch(name, stamp).is_some() {
                    return;
                }
            }
        };
        drop(tokio::time::timeout(self.config.producer_wait.saturating_mul(WAITS_MAX), all).await);
    }

    /// Like [`Self::wait_for_predecessor`], without a credential.
    pub(crate) fn wait_until_due<'a>(
        &'a self,
        name: &StreamName,
        stamp: &'a ProducerStamp,
        bytes: usize,
    ) -> Option<impl Future<Output = ()> + Send + use<'a>> {
        let wait = Some(self.config.producer_wait).filter(|wait| !wait.is_zero())?;
        let mut early = self.engine.early_batch(name, stamp)?;
        let permit = self.held_batches.admit(bytes as u64, &self.config)?;
        Some(async move {
            let _until_submitted = permit;
            for _ in 0..WAITS_MAX {
                let is_due = tokio::time::timeout(wait, early.due()).await.is_ok();
                if is_due || !early.has_advanced() || *self.draining.borrow() {
                    return;
                }
            }
        })
    }

    /// Whether a stream exists, after a wait for the predecessor that creates it.
    async fn is_created(&self, name: &StreamName, bytes: usize) -> bool {
        let exists = || self.engine.peek(name).is_some();
        if !exists()
            && let Some(_permit) = self.held_batches.admit(bytes as u64, &self.config)
        {
            let selection = Selection::Streams([name.clone()].into());
            let watch = self.engine.watch_feed(name.bucket().clone(), selection);
            let created = async {
                while !exists() {
                    watch.changed().await;
                }
            };
            return tokio::time::timeout(self.config.producer_wait, created).await.is_ok();
        }
        exists()
    }

    /// Runs `wait`, unless the credential ends first.
    pub(crate) async fn while_valid(
        &self,
        mut credential: Option<Box<CredentialWatch>>,
        wait: impl Future<Output = ()>,
    ) -> Result<(), Failure> {
        let has_waited = tokio::select! {
            biased;
            () = CredentialWatch::over_if_any(&mut credential) => false,
            () = wait => true,
        };
        if has_waited && !credential.is_some_and(|credential| credential.is_over()) {
            return Ok(());
        }
        Err(self.deny_ended_credential())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn held_batches_take_a_quarter_of_the_requests_and_of_the_body_memory() {
        let mut config = Config { body_bytes_in_flight_max: 400, ..Config::default() };
        config.limits.requests_max = 8;
        let batches = HeldBatches::default();
        let first = batches.admit(60, &config).unwrap();
        assert!(batches.admit(41, &config).is_none());
        let _second = batches.admit(40, &config).unwrap();
        assert!(batches.admit(0, &config).is_none());
        drop(first);
        assert!(batches.admit(60, &config).is_some());
    }
}
