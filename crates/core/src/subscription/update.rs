//! `PATCH {subscriptions}/{id}`: changes a subscription, and keeps its cursors (`protocol.md`
//! §25.8).

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::entry::SubscriptionChange as Change;
use crate::glob::Glob;
use crate::ids::{NodeTime, StreamName};
use crate::refusal::SubscriptionRefusal;
use crate::state::Now;
use crate::values::{Definition, Destination, Subscription, SubscriptionType};
use crate::webhook_url::WebhookUrl;

/// The body of the request. What is `None` stays as it is.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Update {
    /// The new URL of a webhook.
    pub url: Option<WebhookUrl>,
    /// Pauses or resumes.
    pub paused: Option<bool>,
    /// The duration of later leases.
    pub lease_ttl_ms: Option<u64>,
    /// The new description.
    pub description: Option<String>,
    /// Ends the delay before the next attempt. A further failure has the next longer delay.
    pub retry_now: bool,
    /// `type`. This and the following members cannot change. They are accepted so that a client can
    /// send its whole configuration.
    pub subscription_type: Option<SubscriptionType>,
    /// `pattern`.
    pub pattern: Option<Glob>,
    /// `streams`.
    pub streams: Option<BTreeSet<StreamName>>,
    /// `wake_stream`.
    pub wake_stream: Option<StreamName>,
}

impl Subscription {
    pub(super) fn update(
        &self,
        update: &Update,
        now: Now,
    ) -> Result<Vec<Change>, SubscriptionRefusal> {
        self.check_unchanged(update)?;
        let (old, mut config) = (&self.definition.config, self.definition.config.clone());
        config.destination = update.url.clone().map_or(config.destination, Destination::Webhook);
        config.lease_ttl_ms = update.lease_ttl_ms.unwrap_or(config.lease_ttl_ms);
        config.description = update.description.clone().or(config.description);

        let mut progress = self.progress.clone();
        progress.is_paused = update.paused.unwrap_or(progress.is_paused);
        if config.destination != old.destination {
            progress.reset();
        } else if self.progress.is_paused && !progress.is_paused {
            let leased = progress.wake.take_if(|wake| wake.lease_until.is_some());
            progress.reset();
            progress.wake = leased;
        }
        if update.retry_now {
            if progress.is_paused || now.is_paused {
                return Err(SubscriptionRefusal::Paused);
            }
            progress.retry_at = NodeTime::default();
        }

        let mut changes = Vec::new();
        if config != *old {
            let definition = Definition { config, ..(*self.definition).clone() };
            changes.push(Change::Updated(Arc::new(definition)));
        }
        if progress != self.progress {
            changes.push(Change::Progressed(progress));
        }
        Ok(changes)
    }

    fn check_unchanged(&self, update: &Update) -> Result<(), SubscriptionRefusal> {
        let Update { url, subscription_type, pattern, streams, wake_stream, .. } = update;
        let config = &self.definition.config;
        let stored_type = config.destination.subscription_type();
        let member = if subscription_type.is_some_and(|asked| asked != stored_type) {
            "type"
        } else if stored_type == SubscriptionType::PullWake && url.is_some() {
            "webhook of a pull-wake subscription"
        } else if stored_type == SubscriptionType::Pool && url.is_some() {
            "webhook of a pool"
        } else if pattern.is_some() && *pattern != config.pattern {
            "pattern"
        } else if streams.as_ref().is_some_and(|streams| *streams != config.streams) {
            "streams"
        } else if wake_stream.is_some() && wake_stream.as_ref() != config.wake_stream() {
            "wake_stream"
        } else {
            return Ok(());
        };
        Err(SubscriptionRefusal::Immutable(member))
    }
}
