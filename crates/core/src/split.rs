//! The steps of a split, which divides a cluster in two (`protocol.md` §30).
//!
//! ```text
//!        Begin      Fence       Finish      Audited      Close
//! none ───────► copy ◄───► fence ───► audit ───────► drop ───► none
//!                │    Lift                                      ▲
//!                └───────────► cancel ──────────────────────────┘
//! ```
//! The target starts with the state of the source at the fence, and takes the same steps from
//! `Finish` on. `command/fence.rs` refuses the commands for buckets that a cluster does not serve.

pub(crate) mod drop;

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::access::{Key, KeyId, Scope, Scopes, is_over};
use crate::decision::{Decision, Logged, Receipt, Undecided};
use crate::entry::{Effects, Entry};
use crate::ids::{BucketId, INTERNAL_BUCKET, StreamId, StreamName, WallTime};
use crate::refusal::Refusal;
use crate::state::{Now, State, View};
use crate::values::{Placement, Received, Split, SplitPhase};

/// The most buckets of one split.
pub const BUCKETS_MAX: usize = 10_000;

/// A change of the phase. Its decision needs all shards.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SplitStep {
    /// Begins a split.
    Begin(Split),
    /// Stops serving the moving buckets, until the target's version with this number exists.
    Fence(u64),
    /// Serves them again, because that version is not ready.
    Lift,
    /// Gives up the buckets and keys of the other side, because that version is ready.
    Finish(Side),
    /// Begins the drop, because the target has all objects.
    Audited,
    /// Gives up a split before its fence.
    Cancel,
    /// Excludes the target of a cancelled split from later splits, whose copies would get the names
    /// that a late request deletes.
    Retire,
    /// Ends a drop or a cancellation.
    Close,
}

/// The part of a cluster in a split.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    /// It keeps all buckets but those of the split.
    Source,
    /// It keeps only those.
    Target,
}

impl SplitStep {
    pub(crate) fn decide(&self, view: &View<'_>, now: Now) -> Result<Decision, Undecided> {
        let state = view.shard(KeyId::shard())?;
        let mut next = state.placement().map(|it| Placement::clone(it)).unwrap_or_default();
        let mut group = Vec::new();
        next.open = match (self, next.open.take()) {
            (Self::Begin(new), None) => {
                next.check_begin(new, view, now.wall)?;
                Some(new.clone())
            }
            (Self::Begin(new), Some(open)) if open.is_same(new) => {
                return Ok(Decision::Repeat(Receipt::Done));
            }
            (_, None) => return Ok(Decision::Repeat(Receipt::Done)),
            (step, Some(open)) => {
                let phase = step.next_phase(&open)?;
                match step {
                    Self::Finish(side) => group = next.finish(&open, *side, state.keys()),
                    Self::Retire => drop(next.retired.insert(Arc::clone(&open.target.url))),
                    _ => {}
                }
                phase.map(|phase| Split { phase, ..open })
            }
        };
        group.push(Entry::PlacementSet(Arc::new(next)).into());
        Ok(Decision::Write(group, Receipt::Done))
    }

    /// `None` if the split ends.
    fn next_phase(&self, open: &Split) -> Result<Option<SplitPhase>, Refusal> {
        use SplitPhase::{Audit, Cancel, Copy, Drop, Fence};
        let (target, phase) = (&open.target.url, open.phase.name());
        match (self, open.phase) {
            (Self::Fence(version), Copy) => Ok(Some(Fence(*version))),
            (Self::Lift, Fence(_)) => Ok(Some(Copy)),
            (Self::Finish(_), Fence(_)) => Ok(Some(Audit)),
            (Self::Audited, Audit) => Ok(Some(Drop)),
            (Self::Cancel, Copy | Cancel) | (Self::Retire, Cancel) => Ok(Some(Cancel)),
            (Self::Close, Drop | Cancel) => Ok(None),
            (Self::Cancel, _) => Err(Refusal::split(format!(
                "the split to {target} is in the phase {phase}, and only a copy can be cancelled"
            ))),
            _ => Err(Refusal::split(format!("a split to {target} is open, in the phase {phase}"))),
        }
    }
}

impl Split {
    /// Whether `other` is a repetition of the request for this split.
    pub fn is_same(&self, other: &Self) -> bool {
        self.phase != SplitPhase::Cancel
            && self.target.url == other.target.url
            && self.buckets == other.buckets
    }
}

impl Placement {
    /// The other cluster that has a bucket, or that knows where it is.
    pub fn elsewhere(&self, bucket: &str) -> Option<&Arc<str>> {
        let is_foreign = |it: &&Received| !it.buckets.contains(bucket) && bucket != INTERNAL_BUCKET;
        self.moved.get(bucket).or_else(|| Some(&self.received.as_ref().filter(is_foreign)?.source))
    }

    /// The clusters that have got buckets from this one, and the one that it was split from.
    pub fn other_clusters(&self) -> BTreeSet<&str> {
        let source = self.received.iter().map(|received| &received.source);
        self.moved.values().chain(source).map(|store| &**store).collect()
    }

    /// Those of the other clusters whose buckets `scopes` cover.
    pub fn other_clusters_of(&self, scopes: &Scopes) -> BTreeSet<&str> {
        if scopes.iter().any(Scope::is_for_everything) {
            return self.other_clusters();
        }
        let buckets = scopes.iter().map(|scope| scope.bucket().unwrap_or_else(BucketId::base));
        buckets.filter_map(|bucket| self.elsewhere(bucket.as_str())).map(|store| &**store).collect()
    }

    /// Refuses a request for a bucket that this cluster does not serve.
    pub fn check_bucket(&self, bucket: &str) -> Result<(), Refusal> {
        if let Some(store) = self.elsewhere(bucket) {
            return Err(Refusal::BucketMoved { store: Arc::clone(store) });
        }
        let is_fenced = self.fenced().is_some_and(|split| split.buckets.contains(bucket));
        if is_fenced { Err(Refusal::Fenced) } else { Ok(()) }
    }

    /// The open split, while its fence is up.
    pub fn fenced(&self) -> Option<&Split> {
        self.open.as_ref().filter(|split| matches!(split.phase, SplitPhase::Fence(_)))
    }

    /// The cluster that has a key which this one lacks, or that knows where it is.
    pub fn key_elsewhere(&self, id: KeyId) -> Option<&Arc<str>> {
        let listed = self.keys.get(&id).and_then(|stores| stores.last());
        let is_tag = |(bucket, _): &(&BucketId, _)| id.tagged(bucket) == id;
        listed.or_else(|| self.moved.iter().find(is_tag).map(|(_, store)| store))
    }

    /// The id for a new key. A cluster that a split has made tags the `random` id with one of its
    /// buckets, so that the source knows where the key is.
    pub fn new_key_id(&self, random: KeyId, scopes: &Scopes) -> KeyId {
        let Some(received) = &self.received else { return random };
        let is_own = |bucket: &BucketId| !self.moved.contains_key(bucket);
        let named = scopes.iter().filter_map(Scope::bucket);
        let bucket = named.chain(received.buckets.iter().cloned()).find(is_own);
        bucket.map_or(random, |bucket| random.tagged(&bucket))
    }

    /// Whether a key that has not expired has scopes on both sides of `split`.
    pub fn is_shared(&self, split: &Split, key: &Key, now: WallTime) -> bool {
        !is_over(key.expires_at, now)
            && self.is_for(Side::Source, split, key)
            && self.is_for(Side::Target, split, key)
    }

    /// Whether `side` keeps a key. One that is of no use stays in the source.
    fn is_for(&self, side: Side, split: &Split, key: &Key) -> bool {
        let side_of = |scope: &Scope| match scope.bucket().unwrap_or_else(BucketId::base) {
            _ if scope.is_for_everything() => Some(side),
            bucket if split.buckets.contains(&bucket) => Some(Side::Target),
            bucket => self.elsewhere(bucket.as_str()).is_none().then_some(Side::Source),
        };
        let mut sides = key.scopes.iter().filter_map(side_of).peekable();
        if sides.peek().is_none() { side == Side::Source } else { sides.any(|it| it == side) }
    }

    fn check_begin(&self, split: &Split, view: &View<'_>, now: WallTime) -> Result<(), Undecided> {
        if self.retired.contains(&split.target.url) {
            return Err(Refusal::split(format!(
                "a cancelled split may still delete objects in {}; start the new nodes with \
                 another prefix",
                split.target.url
            ))
            .into());
        }
        for id in &split.buckets {
            let name = id.as_str();
            if let Some(store) = self.elsewhere(name) {
                return Err(Refusal::split(format!("the bucket {name} is in {store}")).into());
            }
            if view.shard(id.shard())?.bucket(id).is_err() {
                return Err(Refusal::split(format!("there is no bucket {name}")).into());
            }
        }
        let mut keys = view.shard(KeyId::shard())?.keys();
        match keys.find(|key| !split.duplicates_keys && self.is_shared(split, key, now)) {
            None => Ok(()),
            Some(Key { id, .. }) => Err(Refusal::split(format!(
                "the key {id} has scopes on both sides; replace such keys, or let both clusters \
                 keep them with --duplicate-keys"
            ))
            .into()),
        }
    }

    /// Records what the other side has. Returns the entries that remove its keys.
    fn finish<'a>(
        &mut self,
        split: &Split,
        side: Side,
        keys: impl Iterator<Item = &'a Key>,
    ) -> Vec<Logged> {
        let (other_side, other) = match side {
            Side::Source => (Side::Target, &split.target.url),
            Side::Target => (Side::Source, &split.source.url),
        };
        let mut revoked = Vec::new();
        for key in keys {
            if self.is_for(other_side, split, key) {
                self.keys.entry(key.id).or_default().push(Arc::clone(other));
            }
            if !self.is_for(side, split, key) {
                revoked.push(Entry::KeyRevoked { id: key.id }.into());
            }
        }
        let buckets = split.buckets.clone();
        match side {
            Side::Source => {
                self.moved.extend(buckets.into_iter().map(|it| (it, Arc::clone(other))));
            }
            Side::Target => {
                self.moved.clear();
                self.received = Some(Received { buckets, source: Arc::clone(other) });
            }
        }
        revoked
    }
}

impl State {
    /// `None` before the first split.
    #[inline]
    pub fn placement(&self) -> Option<&Arc<Placement>> {
        self.placement.as_ref()
    }

    /// Gives this shard the placement of the shard [`KeyId::shard`], which alone stores it. All
    /// shards must get it under one lock.
    pub fn share_placement(&mut self, placement: &Arc<Placement>) {
        self.placement = Some(Arc::clone(placement));
    }

    /// See [`Placement::check_bucket`].
    #[inline]
    pub fn check_bucket(&self, bucket: &str) -> Result<(), Refusal> {
        self.placement().map_or(Ok(()), |placement| placement.check_bucket(bucket))
    }

    /// The same for the bucket of a stream.
    #[inline]
    pub fn check_name(&self, name: &StreamName) -> Result<(), Refusal> {
        self.placement().map_or(Ok(()), |placement| placement.check_bucket(name.bucket_str()))
    }

    /// The same for the bucket of an incarnation in this shard, if that exists.
    #[inline]
    pub fn check_stream(&self, id: StreamId) -> Result<(), Refusal> {
        let Some(placement) = self.placement() else { return Ok(()) };
        self.stream(id).map_or(Ok(()), |stream| placement.check_bucket(stream.name.bucket_str()))
    }

    /// Whether another cluster has a bucket.
    pub fn is_foreign(&self, bucket: &str) -> bool {
        self.placement().is_some_and(|placement| placement.elsewhere(bucket).is_some())
    }

    pub(crate) fn apply_placement_set(&mut self, placement: &Arc<Placement>) -> Effects {
        self.share_placement(placement);
        Effects::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bucket(name: &str) -> BucketId {
        BucketId::parse(name).unwrap()
    }

    #[test]
    fn each_earlier_cluster_knows_the_way_to_a_key_that_a_target_creates() {
        let moved = |names: &[&str], to: &str| {
            names.iter().map(|name| (bucket(name), Arc::from(to))).collect()
        };
        let received = |names: &[&str], from: &str| {
            let buckets = names.iter().map(|name| bucket(name)).collect();
            Some(Received { buckets, source: from.into() })
        };
        let a = Placement { moved: moved(&["acme", "beta"], "b"), ..Placement::default() };
        let b = Placement {
            moved: moved(&["acme"], "c"),
            received: received(&["acme", "beta"], "a"),
            ..Placement::default()
        };
        let c = Placement { received: received(&["acme"], "b"), ..Placement::default() };
        let random = KeyId(0x0102_0304_0506_0708);
        let ways = |creator: &Placement, scopes| {
            let id = creator.new_key_id(random, &Scopes::parse(scopes).unwrap());
            [&a, &b, &c].map(|it| it.key_elsewhere(id).map_or("", |store| &**store).to_owned())
        };
        assert_eq!(ways(&a, "*:admin"), ["", "", ""]);
        assert_eq!(ways(&b, "beta:read"), ["b", "", ""]);
        assert_eq!(ways(&b, "*:admin"), ["b", "", ""]);
        assert_eq!(ways(&c, "acme/x:read"), ["b", "c", ""]);
        assert_eq!(random.tagged(&bucket("acme")), KeyId(0x44ad_9865_0506_0708));
    }
}
