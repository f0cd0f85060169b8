//! The body of the `PUT` that creates a subscription (`protocol.md` §25.1).

use super::SubscriptionBody;
use crate::refusal::Refusal;
use crate::subscription::LinkStart;
use crate::values::SubscriptionConfig;

/// What a `PUT` asks for.
#[derive(Debug)]
pub struct Creation {
    /// The configuration, with the defaults of missing members.
    pub config: SubscriptionConfig,
    /// The member `start`. It is neither stored nor compared.
    pub start: LinkStart,
    names_lease_ttl: bool,
}

impl Creation {
    /// Whether a subscription that exists with `stored` fulfils the request. Workers create their
    /// pool at each start, and an operator may have changed it, so only named members count there.
    pub fn is_fulfilled_by(&self, stored: &SubscriptionConfig) -> bool {
        if !(self.config.is_pool() && stored.is_pool()) {
            return self.config == *stored;
        }
        let SubscriptionConfig { destination: _, pattern, streams, lease_ttl_ms, description } =
            &self.config;
        (pattern.is_none() || *pattern == stored.pattern)
            && (streams.is_empty() || *streams == stored.streams)
            && (!self.names_lease_ttl || *lease_ttl_ms == stored.lease_ttl_ms)
            && (description.is_none() || *description == stored.description)
    }
}

impl SubscriptionBody<'_> {
    /// The body of `PUT`.
    pub fn creation(&self) -> Result<Creation, Refusal> {
        let config = self.config()?;
        let start = self.optional("start", "\"now\"", |value| match value.as_str()? {
            "now" => Some(LinkStart::Now),
            "" => Some(LinkStart::Default),
            _ => None,
        })?;
        let start = start.unwrap_or(LinkStart::Default);
        Ok(Creation { config, start, names_lease_ttl: self.has("lease_ttl_ms") })
    }
}
