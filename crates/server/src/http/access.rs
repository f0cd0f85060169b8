//! Whether a request may go on: its host and origin, its credential, and the limits.

pub(crate) mod admission;
pub(super) mod browser_hint;
pub(super) mod cors;
pub(super) mod limit;
pub(crate) mod permission;
pub(crate) mod rate;
pub(crate) mod subscription;

use std::sync::{Arc, Once};

use headwater_core::access::KeyId;
use headwater_core::ids::{BucketId, WallTime};
use headwater_core::state::Now;
use headwater_engine::Engine;

use self::browser_hint::BrowserReaders;
use crate::auth::{Auth, BadKeys};
use crate::common::limits::{AdmissionControl, RefusalDelay};
use crate::common::metrics::WorkerMetrics;
use crate::config::Config;
use crate::config::descriptors::DescriptorLimits;

/// What credentials and rate limits depend on, besides the keys.
pub(crate) trait ClockAndBuckets: Send + Sync {
    fn now(&self) -> Now;

    /// The creation time of a bucket, if it exists. It may not be durable.
    fn bucket_created_at(&self, bucket: &BucketId) -> Option<WallTime>;

    /// The number of buckets, without the base surface.
    fn bucket_count(&self) -> usize;
}

impl ClockAndBuckets for Engine {
    fn now(&self) -> Now {
        self.now()
    }

    fn bucket_created_at(&self, bucket: &BucketId) -> Option<WallTime> {
        self.bucket_created_at(bucket)
    }

    fn bucket_count(&self) -> usize {
        self.usage.bucket_count()
    }
}

/// The checks of one worker. All workers share the keys and the limits.
#[derive(Clone)]
pub(crate) struct Access {
    config: Arc<Config>,
    source: Arc<dyn ClockAndBuckets>,
    /// Authentication and permissions. `None` permits everything to everybody.
    auth: Option<Arc<Auth>>,
    admission: Arc<AdmissionControl>,
    refusal_delay: Arc<RefusalDelay>,
    browser_readers: Arc<BrowserReaders>,
    /// The log names the first host that is refused.
    refused_host: Arc<Once>,
    worker_metrics: Arc<WorkerMetrics>,
}

impl Access {
    /// It knows only the root key until [`Self::reload_keys`].
    pub(crate) fn new(
        config: &Arc<Config>,
        shares: DescriptorLimits,
        source: Arc<dyn ClockAndBuckets>,
        worker_metrics: &Arc<WorkerMetrics>,
    ) -> Result<Self, BadKeys> {
        let buckets = Arc::clone(&source);
        let created_at = Box::new(move |bucket: &BucketId| buckets.bucket_created_at(bucket));
        let auth = config
            .auth
            .clone()
            .map(|rules| Auth::new(rules, created_at, config.buffers.token_cache_bytes))
            .transpose()?;
        let refusal_delay = RefusalDelay::with_permits(delayed_refusals_max(config, shares));
        Ok(Self {
            config: Arc::clone(config),
            source,
            auth: auth.map(Arc::new),
            admission: Arc::new(AdmissionControl::new(
                &config.limits,
                shares.connections,
                config.reader_memory_limit(),
            )),
            refusal_delay: Arc::new(refusal_delay),
            browser_readers: Arc::default(),
            refused_host: Arc::new(Once::new()),
            worker_metrics: Arc::clone(worker_metrics),
        })
    }

    pub(crate) fn for_worker(&self, worker_metrics: &Arc<WorkerMetrics>) -> Self {
        Self { worker_metrics: Arc::clone(worker_metrics), ..self.clone() }
    }

    pub(crate) fn auth(&self) -> Option<&Arc<Auth>> {
        self.auth.as_ref()
    }

    /// Reloads all API keys that requests are checked against.
    pub(crate) fn reload_keys(&self, engine: &Engine) {
        if let Some(auth) = &self.auth {
            auth.reload(|| engine.keys_now());
        }
    }

    /// Like [`Self::reload_keys`], for one key.
    pub(crate) fn reload_key(&self, engine: &Engine, id: KeyId) {
        if let Some(auth) = &self.auth {
            auth.reload_one(id, || engine.key_now(id));
        }
    }

    /// Like [`Self::reload_key`] for a new key. Also drops the expired keys that made room for it.
    pub(crate) fn add_key(&self, engine: &Engine, id: KeyId) {
        self.reload_key(engine, id);
        let wall = engine.now().wall;
        while let Some(expired) = self.auth.as_ref().and_then(|auth| auth.oldest_expired(wall))
            && engine.key_now(expired).is_none()
        {
            self.reload_key(engine, expired);
        }
    }

    /// Reloads the keys whose scopes name a deleted bucket.
    pub(crate) fn forget_bucket(&self, engine: &Engine, bucket: &BucketId) {
        for id in self.auth.iter().flat_map(|auth| auth.naming(bucket)) {
            self.reload_key(engine, id);
        }
    }
}

/// A delayed refusal keeps its connection or HTTP/2 stream, and at a standby that proxies it also a
/// request permit and a connection to the owner. Refusals get a quarter of each at most.
fn delayed_refusals_max(config: &Config, shares: DescriptorLimits) -> usize {
    let to_owner = if config.store.forwards() { shares.to_owner } else { usize::MAX };
    let requests = config.limits.requests_max.min(config.http2_streams_max);
    shares.connections.min(to_owner).min(requests) / 4
}
