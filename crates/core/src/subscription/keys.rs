//! The keys that sign webhooks, and their rotation (`protocol.md` §25.7). They are in the shard of
//! the API keys.

use crate::access::KeyId;
use crate::decision::{Decision, Receipt, Undecided};
use crate::entry::{Effects, Entry};
use crate::ids::NodeTime;
use crate::refusal::SubscriptionRefusal;
use crate::state::{Now, State, View};
use crate::values::{Secret, WebhookKey};

/// How long a key is published after it was replaced, in milliseconds. This is twice the time for
/// which receivers accept a signature, since their clocks may differ.
const PUBLISHED_MS: u64 = 600_000;

/// The most keys that are published at a time.
const KEYS_MAX: usize = 16;

/// Makes `seed` the signing key. Without `rotate`, only if there is none.
pub(crate) fn add(
    view: &View<'_>,
    seed: Secret,
    rotate: bool,
    now: Now,
) -> Result<Decision, Undecided> {
    let published = view.shard(KeyId::shard())?.webhook_keys(now.node);
    if !rotate && !published.is_empty() {
        return Ok(Decision::Repeat(Receipt::Done));
    }
    if published.len() >= KEYS_MAX {
        return Err(SubscriptionRefusal::KeyLimit { limit: KEYS_MAX }.into());
    }
    let entry = Entry::WebhookKeyAdded(WebhookKey { seed, created_at: now.node });
    Ok(Decision::Write(vec![entry.into()], Receipt::Done))
}

impl State {
    /// The published keys, oldest first. The last one signs.
    pub fn webhook_keys(&self, now: NodeTime) -> &[WebhookKey] {
        let is_old = |key: &&WebhookKey| now.0.saturating_sub(key.created_at.0) > PUBLISHED_MS;
        let old_successors = self.webhook_keys.iter().skip(1).take_while(is_old).count();
        &self.webhook_keys[old_successors..]
    }

    pub(crate) fn apply_webhook_key_added(&mut self, key: WebhookKey) -> Effects {
        self.webhook_keys = [self.webhook_keys(key.created_at), &[key]].concat();
        Effects::default()
    }
}
