//! Reads the links of a subscription from the shards, for wakes and listings.

use std::collections::BTreeMap;
use std::sync::Arc;

use headwater_core::ids::{Offset, StreamName, SubscriptionName};
use headwater_core::refusal::Refusal;
use headwater_core::subscription::{Fence, Link, LinkPage, PageSize};
use headwater_core::values::{Definition, Progress, Tail};

use crate::shards::Shards;

/// A wake also lists the links without pending messages if there are at most this many links.
const ALL_LINKS_MAX: usize = 100;

/// A wake as its worker gets it.
#[derive(Debug, Clone)]
pub struct Wake {
    /// The subscription.
    pub name: SubscriptionName,
    /// Its definition.
    pub definition: Arc<Definition>,
    /// The wake.
    pub fence: Fence,
    /// Its streams, sorted by name unless an expired lease has reordered the pending ones.
    pub links: Vec<Link>,
}

/// The result of an ack.
#[derive(Debug, Clone)]
pub struct Acknowledged {
    /// Whether the wake has ended and another one follows.
    pub next_wake: bool,
    /// The streams whose offsets had no effect.
    pub skipped: Vec<StreamName>,
}

impl Shards {
    pub(super) fn links_of(
        &self,
        name: &SubscriptionName,
        streams: &[StreamName],
    ) -> Result<Vec<Link>, Refusal> {
        let tails: Vec<_> =
            streams.iter().map(|stream| (stream, self.tail_named(stream))).collect();
        self.with_subscription(name, |found| {
            tails.iter().filter_map(|(stream, tail)| found.link_of(stream, tail.as_ref())).collect()
        })
    }

    pub(super) fn with_state(&self, link: Link) -> Link {
        let Some(id) = link.stream else { return link };
        self.with_stream(id, |stream| link.clone().with_state(stream)).unwrap_or(link)
    }

    /// The wake of a subscription, if a worker has its lease.
    pub(super) fn leased_wake(&self, name: &SubscriptionName) -> Option<Wake> {
        let mut others = self.idle_links(name);
        // Any other offset must be an announced one, which belongs to one incarnation.
        others.retain(|link| link.tail == Offset::ZERO);
        let wake = self.with_subscription(name, |found| {
            let Progress { generation, wake, .. } = &found.progress;
            let wake = wake.as_ref().filter(|wake| wake.lease_until.is_some())?;
            let announced = found.announced.iter().filter_map(|tail| found.link_at(tail));
            let links = others.into_iter().chain(announced).map(|link| (link.name.clone(), link));
            let mut links: Vec<_> = links.collect::<BTreeMap<_, _>>().into_values().collect();
            if !found.announced.is_sorted_by_key(|tail| &tail.name) {
                let places: BTreeMap<_, _> =
                    found.announced.iter().map(|tail| &tail.name).zip(0..).collect();
                links.sort_by_key(|link| places.get(&link.name).copied().unwrap_or(usize::MAX));
            }
            Some(Wake {
                name: name.clone(),
                definition: Arc::clone(&found.definition),
                fence: Fence { wake_id: wake.id.to_string(), generation: *generation },
                links,
            })
        });
        let wake = wake.ok()??;
        let links = wake.links.into_iter().map(|link| self.with_state(link)).collect();
        Some(Wake { links, ..wake })
    }

    /// The links without pending messages that a wake lists.
    fn idle_links(&self, name: &SubscriptionName) -> Vec<Link> {
        let size = PageSize { links: ALL_LINKS_MAX, candidates: ALL_LINKS_MAX };
        let Ok(LinkPage { names, next: None }) = self.link_page(name, "", size) else {
            return Vec::new();
        };
        let mut links = self.links_of(name, &names).unwrap_or_default();
        links.retain(|link| !link.has_pending());
        links
    }

    /// The tails that a new wake announces: `pending` in their order, and those of the idle links.
    /// Workers may acknowledge all of them, and that must not move the cursor of a later
    /// incarnation.
    pub(super) fn announcement(
        &self,
        name: &SubscriptionName,
        mut pending: Vec<Tail>,
    ) -> Vec<Tail> {
        if !pending.is_empty() {
            let is_by_name = pending.is_sorted_by_key(|tail| &tail.name);
            let idle = self.idle_links(name).into_iter();
            pending.extend(idle.filter_map(|link| self.tail_named(&link.name)));
            if is_by_name {
                pending.sort_by(|first, second| first.name.cmp(&second.name));
            }
        }
        pending
    }

    pub(super) fn link_page(
        &self,
        name: &SubscriptionName,
        after: &str,
        size: PageSize,
    ) -> Result<LinkPage, Refusal> {
        let state = &self.get(name.bucket().shard()).state;
        let bucket = state.bucket(name.bucket())?;
        Ok(state.subscription(name)?.link_page(name.bucket(), bucket, after, size))
    }
}
