//! Generates the requests on subscriptions, and the acks of workers.

use std::collections::BTreeSet;

use headwater_core::command::Command;
use headwater_core::glob::Glob;
use headwater_core::ids::{BucketId, Offset, StreamName, SubscriptionName};
use headwater_core::position::OffsetToken;
use headwater_core::state::Now;
use headwater_core::subscription::{Ack, Update};
use headwater_core::values::{Destination, SubscriptionConfig};
use headwater_core::webhook_url::WebhookUrl;
use headwater_engine::Wake;

use super::Workload;
use crate::model::{Action, Model, Request, Subscription};

const PATTERNS: [&str; 9] =
    ["**", "**", "**", "*", "doc-*", "doc-*-b", "*/wake*", "**/*a", "base/**"];
const LEASES_MS: [u64; 3] = [1_000, 5_000, 30_000];

impl Workload {
    /// Turns on rules, and puts all streams into two name spaces, so that subscriptions share them.
    pub(crate) fn add_features(&mut self) {
        self.has_features = true;
        self.buckets.truncate(1);
        let in_bucket = ["doc-1-a", "doc-2-b", "log", "wake-a", "wake-b"];
        let in_bucket = in_bucket.map(|local| StreamName::in_bucket(&self.buckets[0], local));
        let on_base = ["/doc-3-b", "/base/x/a", "/base/wake", "/wake-c"].map(StreamName::on_base);
        self.names =
            in_bucket.into_iter().chain(on_base).map(|it| it.expect("a legal name")).collect();
    }

    /// The next request of an operator.
    pub(crate) fn request(&mut self, model: &Model) -> (SubscriptionName, Request) {
        let existing: Vec<_> = model.subscriptions.iter().collect();
        if self.rng.index(existing.len() * 2 + 1) < 2 {
            let bucket = self.rng.pick(&self.names).bucket();
            let mut config = self.config(&bucket);
            if let Some(cyclic) = self.cyclic_config(model, &bucket, &config) {
                config = cyclic;
            }
            let id = *self.rng.pick(&["a", "b", "c"]);
            return (
                SubscriptionName::new(bucket, id).expect("a legal id"),
                Request::Create(config),
            );
        }
        let (name, subscription) = *self.rng.pick(&existing);
        let streams = self.streams_in(name.bucket());
        let request = match self.rng.below(16) {
            _ if subscription.is_paused && !self.rng.one_in(3) => Request::resume(),
            0 => Request::Delete,
            1 => Request::Create(subscription.config.clone()),
            2..=4 => Request::Link(Vec::from_iter(streams)),
            5..=7 => Request::Unlink(self.stream_in(name.bucket())),
            8..=11 => Request::Update(self.update()),
            _ => Request::Seek(streams.into_iter().map(|name| self.cursor(model, name)).collect()),
        };
        (name.clone(), request)
    }

    /// The ack of a worker that has processed all, a part or nothing, or that has a bug.
    pub(crate) fn ack(&mut self, model: &Model, wake: &Wake) -> Ack {
        let mut offsets = Vec::new();
        for link in &wake.links {
            let offset = match self.rng.below(8) {
                0..=3 => link.tail,
                4 => link.read_from().unwrap_or_default(),
                5 | 6 => self.offset(model, &link.name),
                _ => continue,
            };
            offsets.push((link.name.clone(), offset));
        }
        let other = self.stream_in(wake.name.bucket());
        if self.rng.one_in(6) && offsets.iter().all(|(name, _)| *name != other) {
            offsets.push((other.clone(), self.offset(model, &other)));
        }
        Ack::new(wake.fence.clone(), offsets, !self.rng.one_in(3))
    }

    /// Creates an open stream without a lifetime.
    pub(crate) fn create_wake_stream(&mut self, name: StreamName, now: Now) -> Action {
        let mut action = self.create(now);
        if let Command::Create(create) = &mut action.command {
            (create.name, create.closed, create.settings.lifetime) = (name, false, None);
        }
        action
    }

    /// One or two names.
    pub(crate) fn streams_in(&mut self, bucket: &BucketId) -> BTreeSet<StreamName> {
        (0..self.rng.within(1, 2)).map(|_| self.stream_in(bucket)).collect()
    }

    fn stream_in(&mut self, bucket: &BucketId) -> StreamName {
        self.name_with(bucket, "")
    }

    fn name_with(&mut self, bucket: &BucketId, text: &str) -> StreamName {
        let fits = |name: &&StreamName| {
            name.bucket_str() == bucket.as_str() && name.local().contains(text)
        };
        (*self.rng.pick(&self.names.iter().filter(fits).collect::<Vec<_>>())).clone()
    }

    fn config(&mut self, bucket: &BucketId) -> SubscriptionConfig {
        let mut streams =
            if self.rng.one_in(2) { self.streams_in(bucket) } else { BTreeSet::new() };
        let destination = if self.rng.below(5) < 2 {
            Destination::Webhook(self.url())
        } else {
            let wake_stream = self.name_with(bucket, "wake");
            streams.remove(&wake_stream);
            Destination::WakeStream(wake_stream)
        };
        let pattern = (streams.is_empty() || self.rng.one_in(2)).then(|| *self.rng.pick(&PATTERNS));
        SubscriptionConfig {
            destination,
            pattern: pattern.map(|text| Glob::parse(text).expect("a legal pattern")),
            streams,
            lease_ttl_ms: *self.rng.pick(&LEASES_MS),
            description: None,
        }
    }

    /// A pull-wake subscription such that it and an existing one link each other's wake streams.
    fn cyclic_config(
        &mut self,
        model: &Model,
        bucket: &BucketId,
        config: &SubscriptionConfig,
    ) -> Option<SubscriptionConfig> {
        let own = self.stream_in(bucket);
        let mut linking = model.subscriptions.values().filter(|other| other.links(&own));
        let streams = BTreeSet::from([linking.find_map(Subscription::wake_stream)?.clone()]);
        Some(SubscriptionConfig {
            destination: Destination::WakeStream(own),
            streams,
            ..config.clone()
        })
    }

    /// Nothing connects to it: the simulation takes the requests from the engine.
    fn url(&mut self) -> WebhookUrl {
        WebhookUrl::parse(&format!("http://localhost:{}", self.rng.within(1, 3)))
            .expect("a legal URL")
    }

    fn update(&mut self) -> Update {
        Update {
            url: self.rng.one_in(3).then(|| self.url()),
            paused: self.rng.one_in(2).then(|| !self.rng.one_in(4)),
            lease_ttl_ms: self.rng.one_in(3).then(|| *self.rng.pick(&LEASES_MS)),
            description: self.rng.one_in(3).then(|| self.rng.below(3).to_string()),
            ..Update::default()
        }
    }

    fn cursor(&mut self, model: &Model, name: StreamName) -> (StreamName, OffsetToken) {
        let token = match self.rng.below(6) {
            0 => OffsetToken::Start,
            1 => OffsetToken::Now,
            2 | 3 => OffsetToken::Oldest,
            _ => OffsetToken::At(self.offset(model, &name)),
        };
        (name, token)
    }

    /// Mostly the start of a message.
    fn offset(&mut self, model: &Model, name: &StreamName) -> Offset {
        let start = model.visible(name).map_or(0, |stream| stream.start_of(self.record(stream)));
        Offset(start + u64::from(self.rng.one_in(3)))
    }
}

impl Request {
    pub(crate) fn resume() -> Self {
        Self::Update(Update { paused: Some(false), ..Update::default() })
    }
}
