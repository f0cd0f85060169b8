//! Links: which streams belong to a subscription, and their cursors (`protocol.md` §25.2).

use std::collections::BTreeMap;
use std::ops::{Bound, Range};
use std::sync::Arc;

use super::Quota;
use crate::entry::SubscriptionChange as Change;
use crate::ids::{BucketId, Incarnation, Offset, Revision, StreamId, StreamName};
use crate::refusal::SubscriptionRefusal;
use crate::state::{Bucket, Stream};
use crate::values::{
    Definition, Destination, Leases, Progress, Subscription, SubscriptionConfig, Tail,
};

/// Why a stream is linked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LinkType {
    /// A client has named it.
    Explicit,
    /// It only matches the pattern.
    Glob,
}

/// Where the cursors of newly linked streams begin.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LinkStart {
    /// At the oldest message in a pool, and at the tail in the other types.
    Default,
    /// At the tail.
    Now,
}

/// A linked stream, as clients see it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Link {
    /// The stream.
    pub name: StreamName,
    /// Its incarnation, if it exists.
    pub stream: Option<StreamId>,
    /// Why it is linked.
    pub kind: LinkType,
    /// Its cursor. `None` is the start of the stream.
    pub acked: Option<Offset>,
    /// Its tail. Zero if the stream does not exist.
    pub tail: Offset,
    /// Its retention boundary, if it is trimmed. Only [`Link::with_state`] sets it.
    pub retained: Option<Offset>,
    /// Its revision. Only [`Link::with_state`] sets it.
    pub revision: Revision,
}

impl Link {
    /// The same link with the present revision and retention boundary. That boundary may be beyond
    /// an earlier tail.
    #[must_use]
    pub fn with_state(self, stream: &Stream) -> Self {
        let retained = stream.is_trimmed().then_some(stream.retained());
        Self {
            retained,
            tail: self.tail.max(stream.retained()),
            revision: stream.revision(),
            ..self
        }
    }

    /// The stream at its revision, if it exists.
    pub fn incarnation(&self) -> Option<Incarnation> {
        self.stream.map(|stream| Incarnation { stream, revision: self.revision })
    }

    /// The offset from which a worker reads. `None` is the start of the stream.
    pub fn read_from(&self) -> Option<Offset> {
        self.acked.max(self.retained)
    }

    /// The messages after the cursor that can no longer be read.
    pub fn discarded(&self) -> Option<Range<Offset>> {
        Some(self.acked.unwrap_or_default()..self.retained?).filter(|range| !range.is_empty())
    }

    /// Whether the stream has messages after the cursor, discarded ones included.
    pub fn has_pending(&self) -> bool {
        self.tail > self.acked.unwrap_or_default()
    }
}

/// The limits of a [`LinkPage`].
#[derive(Debug, Clone, Copy)]
pub struct PageSize {
    /// The most names on it.
    pub links: usize,
    /// The most names that are examined: explicit links, and those that begin like the pattern.
    pub candidates: usize,
}

/// Some of the linked streams.
#[derive(Debug, Clone, Default)]
pub struct LinkPage {
    /// Their names, in order. There may be none although more follow.
    pub names: Vec<StreamName>,
    /// The name after which the next page begins. `None` on the last page.
    pub next: Option<String>,
}

impl Quota {
    /// Checks that `added` more links are allowed.
    pub fn check_links(self, added: usize) -> Result<(), SubscriptionRefusal> {
        if added > self.limit.saturating_sub(self.used) {
            return Err(SubscriptionRefusal::LinkLimit { limit: self.limit });
        }
        Ok(())
    }
}

impl SubscriptionConfig {
    /// The stream to which wakes are appended, if this is a pull-wake subscription.
    pub fn wake_stream(&self) -> Option<&StreamName> {
        match &self.destination {
            Destination::WakeStream(name) => Some(name),
            Destination::Webhook(_) | Destination::Pool => None,
        }
    }

    /// Whether each stream has its own lease.
    pub fn is_pool(&self) -> bool {
        self.destination == Destination::Pool
    }

    /// Whether the pattern links a stream. The wake stream is never linked, since each wake would
    /// cause the next one.
    pub fn matches(&self, name: &StreamName) -> bool {
        self.pattern.as_ref().is_some_and(|pattern| pattern.matches(name.local()))
            && self.wake_stream() != Some(name)
    }
}

impl Subscription {
    /// An idle subscription without cursors.
    pub fn new(definition: Arc<Definition>) -> Self {
        Self {
            explicit: definition.config.streams.clone(),
            definition,
            cursors: BTreeMap::new(),
            progress: Progress::default(),
            announced: Vec::new(),
            leases: Leases::default(),
            alarms: BTreeMap::new(),
        }
    }

    /// The number of links that count towards the limit of the bucket.
    pub fn link_count(&self) -> usize {
        self.cursors.len().max(self.explicit.len()).max(self.definition.config.streams.len())
    }

    /// The link of a stream in the same bucket, if it has one. `tail` is `None` if the stream does
    /// not exist.
    pub fn link_of(&self, name: &StreamName, tail: Option<&Tail>) -> Option<Link> {
        let kind = if self.explicit.contains(name) {
            LinkType::Explicit
        } else if tail.is_some() && self.definition.config.matches(name) {
            LinkType::Glob
        } else {
            return None;
        };
        let stream = tail.map(|tail| tail.stream);
        let acked = stream.and_then(|stream| self.cursors.get(&stream)).copied();
        let tail = tail.map_or(Offset::ZERO, |tail| tail.offset);
        let (retained, revision) = (None, Revision::ORIGINAL);
        Some(Link { name: name.clone(), stream, kind, acked, tail, retained, revision })
    }

    /// The link of a stream that exists.
    pub fn link_at(&self, tail: &Tail) -> Option<Link> {
        self.link_of(&tail.name, Some(tail))
    }

    /// The next linked streams after the name `after`.
    pub fn link_page(
        &self,
        id: &BucketId,
        bucket: &Bucket,
        after: &str,
        size: PageSize,
    ) -> LinkPage {
        let config = &self.definition.config;
        let start = [id.as_str(), after].join("/");
        let explicit = self.explicit.range::<str, _>((Bound::Excluded(&*start), Bound::Unbounded));
        let listed = config.pattern.iter().flat_map(|glob| bucket.names(id, glob.prefix(), after));
        let (mut explicit, mut listed) = (explicit.peekable(), listed.peekable());
        let (mut names, mut last) = (Vec::new(), None);
        for _ in 0..size.candidates {
            if names.len() == size.links {
                break;
            }
            last = explicit.next_if(|name| listed.peek().is_none_or(|other| name <= other));
            if let Some(name) = last {
                listed.next_if_eq(&name);
                names.push(name.clone());
            } else {
                last = listed.next();
                let Some(name) = last else { break };
                names.extend(config.matches(name).then(|| name.clone()));
            }
        }
        let has_more = explicit.peek().or(listed.peek()).is_some();
        LinkPage { names, next: last.filter(|_| has_more).map(|last| last.local().to_owned()) }
    }

    /// Links streams at the offsets in `tails`. Those that are linked already keep their cursors.
    pub(super) fn link(
        &self,
        names: &[StreamName],
        tails: &[Tail],
        quota: Quota,
    ) -> Result<Vec<Change>, SubscriptionRefusal> {
        if self.definition.config.wake_stream().is_some_and(|own| names.contains(own)) {
            return Err(SubscriptionRefusal::OwnWakeStream);
        }
        let new: Vec<_> =
            names.iter().filter(|name| !self.explicit.contains(*name)).cloned().collect();
        quota.check_links(new.len())?;
        let unlinked = tails.iter().filter(|tail| self.link_at(tail).is_none());
        let cursors = unlinked.map(|tail| (tail.stream, tail.offset)).collect();
        Ok(vec![Change::Linked(new), Change::CursorsSet(cursors)])
    }

    /// Removes an explicit link. The cursor stays if the pattern links the stream too.
    pub(super) fn unlink(&self, name: &StreamName, stream: Option<&Stream>) -> Vec<Change> {
        if !self.explicit.contains(name) {
            return Vec::new();
        }
        let stream = stream.filter(|_| !self.definition.config.matches(name));
        let cursor = stream.map(|stream| Change::CursorRemoved(stream.id));
        [Change::Unlinked(name.clone())].into_iter().chain(cursor).collect()
    }
}

impl Stream {
    /// Where a new link puts its cursor: at the tail, or by default in a pool at the oldest
    /// message, since queued work would otherwise never run. `None` if it needs no cursor.
    pub fn first_cursor(&self, config: &SubscriptionConfig, start: LinkStart) -> Option<Tail> {
        let tail = self.current_tail()?;
        if !config.is_pool() {
            return Some(tail);
        }
        let offset = if start == LinkStart::Now { self.tail } else { self.retained() };
        (offset > Offset::ZERO).then_some(Tail { offset, ..tail })
    }

    /// The tail as evidence for a subscription. `None` if the stream is soft-deleted.
    pub fn current_tail(&self) -> Option<Tail> {
        let tail = || Tail { name: self.name.clone(), stream: self.id, offset: self.tail };
        (!self.is_soft_deleted()).then(tail)
    }
}
