//! Finds what takes effect when a server goes live on a restored data directory.

use std::collections::BTreeSet;

use headwater_core::access::{ScopeStreamTemplate, is_over};
use headwater_core::ids::ShardNo;
use headwater_core::state::{Now, State};
use headwater_core::values::Destination;

use crate::{Engine, StoredShards};

/// The most receivers of webhooks that [`Activity::effects`] names.
const RECEIVERS_SHOWN: usize = 5;

/// The parts of a data directory that grant access, or that act without a request.
#[derive(Debug, Default)]
pub struct Activity {
    /// The number of valid API keys.
    pub keys: u64,
    /// The number of scope streams.
    pub scope_streams: u64,
    /// The receiver's host and port for each webhook subscription that is not paused. The rest of
    /// a URL can be a secret.
    pub webhooks: Vec<String>,
    /// The number of pull-wake subscriptions that are not paused.
    pub pull_wakes: u64,
    /// The number of pools that are not paused.
    pub pools: u64,
    /// The number of alarms in those pools.
    pub alarms: u64,
    /// The number of paused subscriptions.
    pub paused_subscriptions: u64,
    /// The number of streams with a retention rule.
    pub retention_rules: u64,
    /// The number of streams with a TTL or an expiry.
    pub expiries: u64,
    /// The number of those whose lifetime is already over.
    pub expired: u64,
}

impl Activity {
    /// The activity of an open directory. Only a server's settings say which streams are scope
    /// streams, so none is counted.
    pub fn of(engine: &Engine) -> Self {
        let (mut activity, now) = (Self::default(), engine.now());
        for shard in ShardNo::all() {
            engine.with_state(shard, |state| activity.add(state, now, &[]));
        }
        activity
    }

    /// The activity of a directory for a server with these templates of scope streams.
    pub fn of_stored(shards: &StoredShards, now: Now, templates: &[ScopeStreamTemplate]) -> Self {
        let mut activity = Self::default();
        for shard in ShardNo::all() {
            activity.add(shards.state(shard), now, templates);
        }
        activity
    }

    /// What the server does once it is live, one phrase for each kind. If there is none, nobody has
    /// to decide anything.
    pub fn effects(&self) -> Vec<String> {
        let receivers = BTreeSet::from_iter(&self.webhooks);
        let mut shown: Vec<&str> =
            receivers.iter().take(RECEIVERS_SHOWN).map(|host| host.as_str()).collect();
        if receivers.len() > RECEIVERS_SHOWN {
            shown.push("others");
        }
        let webhooks =
            format!("sends webhooks to {}, with the signing key of the original", shown.join(", "));
        let effects = [
            (self.keys, "key", "accepts API keys, even if they were revoked since"),
            (self.scope_streams, "scope stream", "admits members, even if they were removed since"),
            (self.webhooks.len() as u64, "subscription", &webhooks),
            (self.pull_wakes, "subscription", "appends pull-wake events, and gives out work"),
            (self.pools, "pool", "gives out work"),
            (self.alarms, "alarm", "rings alarms, even if they have rung or were cleared since"),
            (self.paused_subscriptions, "subscription", "keeps paused subscriptions"),
            (self.retention_rules, "stream", "discards messages by retention rules"),
            (self.expiries, "stream", "deletes streams that have expired, or when they do"),
        ];
        let effects = effects.into_iter().filter(|(count, ..)| *count > 0);
        let phrase = |(count, noun, effect): (u64, &str, &str)| {
            format!("{effect} ({count} {noun}{})", if count == 1 { "" } else { "s" })
        };
        effects.map(phrase).collect()
    }

    fn add(&mut self, state: &State, now: Now, templates: &[ScopeStreamTemplate]) {
        let keys = state.keys_after(None).filter(|key| !is_over(key.expires_at, now.wall));
        self.keys += keys.count() as u64;
        for stream in state.streams().filter(|it| !it.is_soft_deleted() && !it.name.is_internal()) {
            self.scope_streams += u64::from(templates.iter().any(|it| it.can_name(&stream.name)));
            self.retention_rules += u64::from(stream.rule_state().is_some());
            self.expiries += u64::from(stream.deadline().is_some());
            self.expired += u64::from(stream.expired(now));
        }
        let all = state.subscription_names().filter_map(|name| state.subscription(&name).ok());
        for subscription in all {
            match &subscription.definition.config.destination {
                _ if subscription.progress.is_paused => self.paused_subscriptions += 1,
                Destination::Webhook(url) => self.webhooks.push(url.authority().to_owned()),
                Destination::WakeStream(_) => self.pull_wakes += 1,
                Destination::Pool => {
                    self.pools += 1;
                    self.alarms += subscription.alarms.len() as u64;
                }
            }
        }
    }
}
