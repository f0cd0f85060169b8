//! Buckets: named groups of streams, created explicitly (`protocol.md` §15). The shard of a
//! bucket's id stores the bucket and the sorted index of its streams. The group of entries that
//! creates or removes a stream also updates that index.

use std::ops::Bound;

use crate::decision::{Decision, Receipt, Undecided};
use crate::entry::{Effects, Entry};
use crate::ids::{BucketId, Lsn, NodeTime, StreamName};
use crate::keys;
use crate::refusal::Refusal;
use crate::retention_rule::RetentionRule;
use crate::state::{Bucket, Now, State, View};

pub(crate) fn create(
    view: &View<'_>,
    id: &BucketId,
    rule: RetentionRule,
    now: Now,
) -> Result<Decision, Undecided> {
    if view.shard(id.shard())?.bucket(id).is_ok() {
        return Err(Refusal::BucketExists.into());
    }
    let mut group = vec![Entry::BucketCreated { bucket: id.clone(), at: now.node }.into()];
    group.extend(
        rule.non_empty().map(|rule| Entry::DefaultRuleSet { bucket: id.clone(), rule }.into()),
    );
    Ok(Decision::Write(group, Receipt::BucketCreated { at: now.node }))
}

pub(crate) fn delete(view: &View<'_>, id: &BucketId) -> Result<Decision, Undecided> {
    let bucket = view.shard(id.shard())?.bucket(id)?;
    // Expired streams need no check here: they are ended before the bucket is deleted.
    let (listed, held) = (bucket.listed.len() as u64, bucket.soft_deleted.len() as u64);
    if listed + held > 0 {
        return Err(Refusal::BucketNotEmpty { streams: listed + held, soft_deleted: held }.into());
    }
    let mut group = keys::forget_bucket(view, id)?;
    group.push(Entry::BucketDeleted { bucket: id.clone() }.into());
    Ok(Decision::Write(group, Receipt::Done))
}

impl State {
    pub(crate) fn apply_bucket_created(&mut self, id: &BucketId, at: NodeTime) -> Effects {
        self.buckets.insert(id.clone(), Bucket { created_at: at, ..Bucket::default() });
        Effects::default()
    }

    pub(crate) fn apply_bucket_deleted(&mut self, id: &BucketId) -> Effects {
        self.buckets.remove(id);
        Effects::default()
    }

    pub(crate) fn apply_listed(&mut self, name: &StreamName) -> Effects {
        if let Some(bucket) = self.buckets.get_mut(&name.bucket()) {
            bucket.listed.insert(name.clone());
        }
        Effects::default()
    }

    pub(crate) fn apply_listed_as_soft_deleted(&mut self, name: &StreamName) -> Effects {
        if let Some(bucket) = self.buckets.get_mut(&name.bucket()) {
            bucket.unlist(name);
            bucket.soft_deleted.insert(name.clone());
        }
        Effects::default()
    }

    pub(crate) fn apply_unlisted(&mut self, name: &StreamName, held: bool) -> Effects {
        match self.buckets.get_mut(&name.bucket()) {
            Some(bucket) if held => {
                bucket.soft_deleted.remove(name);
            }
            Some(bucket) => bucket.unlist(name),
            None => {}
        }
        Effects::default()
    }

    /// Stops counting a listed stream in its bucket, because its lifetime is over. An entry ends
    /// the stream later.
    pub fn mark_expired(&mut self, name: &StreamName) {
        let bucket = self.buckets.get_mut(&name.bucket());
        if let Some(bucket) = bucket.filter(|bucket| bucket.listed.contains(name)) {
            bucket.expired.0.insert(name.clone());
        }
    }

    /// Counts a stream again whose lifetime turned out not to be over. Returns false if it was
    /// counted already.
    pub fn unmark_expired(&mut self, name: &StreamName) -> bool {
        let bucket = self.buckets.get_mut(&name.bucket());
        bucket.is_some_and(|bucket| bucket.expired.0.remove(name))
    }

    /// The newest entry that removed a stream or a bucket. Listings wait until it is durable.
    pub fn removal(&self) -> Lsn {
        self.removed_lsn
    }
}

/// A page of a listing: names in byte order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page {
    /// At most `limit` names.
    pub names: Vec<StreamName>,
    /// Whether more follow.
    pub has_more: bool,
}

impl Bucket {
    fn unlist(&mut self, name: &StreamName) {
        self.listed.remove(name);
        self.expired.0.remove(name);
    }

    /// Listed streams whose lifetime is over and which have to be ended, in no particular order.
    pub fn expired(&self) -> impl Iterator<Item = &StreamName> {
        self.expired.0.iter()
    }

    /// The names that start with `prefix`, from `after` (exclusive) on.
    pub fn names<'a>(
        &'a self,
        id: &BucketId,
        prefix: &str,
        after: &str,
    ) -> impl Iterator<Item = &'a StreamName> + use<'a> {
        let key = |local: &str| format!("{}/{local}", id.as_str());
        let (prefix, after) = (key(prefix), key(after));
        let start =
            if prefix > after { Bound::Included(&*prefix) } else { Bound::Excluded(&*after) };
        let names = self.listed.range::<str, _>((start, Bound::Unbounded));
        names.take_while(move |name| name.key().starts_with(&prefix))
    }

    /// The first of [`Self::names`]. The cost depends on the size of the page only.
    pub fn page(&self, id: &BucketId, prefix: &str, after: &str, limit: usize) -> Page {
        let mut names: Vec<_> = self.names(id, prefix, after).take(limit + 1).cloned().collect();
        let has_more = names.len() > limit;
        names.truncate(limit);
        Page { names, has_more }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The local names on a page.
    fn page(bucket: (&BucketId, &[&str]), prefix: &str, after: &str, limit: usize) -> Vec<String> {
        let (id, locals) = bucket;
        let name = |local: &&str| {
            if id.is_base() {
                StreamName::on_base(&format!("/{local}")).unwrap()
            } else {
                StreamName::in_bucket(id, local).unwrap()
            }
        };
        let bucket = Bucket { listed: locals.iter().map(name).collect(), ..Bucket::default() };
        let page = bucket.page(id, prefix, after, limit);
        let more = page.has_more.then(|| "…".to_owned());
        page.names.iter().map(|name| name.local().to_owned()).chain(more).collect()
    }

    #[test]
    fn a_page_begins_after_the_cursor_or_at_the_prefix() {
        let id = BucketId::parse("demo").unwrap();
        let demo = (&id, &["a", "ab", "ab c", "abc", "b"][..]);
        assert_eq!(page(demo, "", "", 9), ["a", "ab", "ab c", "abc", "b"]);
        assert_eq!(page(demo, "ab", "", 9), ["ab", "ab c", "abc"]);
        assert_eq!(page(demo, "ab", "ab", 9), ["ab c", "abc"]);
        // A cursor need not exist, nor have the prefix.
        assert_eq!(page(demo, "", "aa", 9), ["ab", "ab c", "abc", "b"]);
        assert_eq!(page(demo, "ab", "a", 9), ["ab", "ab c", "abc"]);
        assert_eq!(page(demo, "ab", "abc", 9), [""; 0]);
        assert_eq!(page(demo, "ab", "b", 9), [""; 0]);
        assert_eq!(page(demo, "ab", "zzz", 9), [""; 0]);
        assert_eq!(page(demo, "b", "a", 9), ["b"]);
        assert_eq!(page(demo, "c", "", 9), [""; 0]);
    }

    #[test]
    fn a_page_has_more_only_if_another_name_matches_the_prefix() {
        let id = BucketId::parse("demo").unwrap();
        let demo = (&id, &["a", "ab", "abc", "b"][..]);
        assert_eq!(page(demo, "", "", 3), ["a", "ab", "abc", "…"]);
        assert_eq!(page(demo, "", "", 4), ["a", "ab", "abc", "b"]);
        assert_eq!(page(demo, "a", "", 3), ["a", "ab", "abc"]);
        assert_eq!(page(demo, "a", "a", 1), ["ab", "…"]);
        assert_eq!(page(demo, "a", "ab", 1), ["abc"]);
    }

    #[test]
    fn paths_of_the_base_surface_are_ordered_by_their_bytes() {
        let id = BucketId::base();
        let base = (&id, &["a", "a/b", "a/b/c", "a-b", "ab"][..]);
        assert_eq!(page(base, "", "", 9), ["a", "a-b", "a/b", "a/b/c", "ab"]);
        assert_eq!(page(base, "a/", "", 9), ["a/b", "a/b/c"]);
        assert_eq!(page(base, "a/b", "a/b", 9), ["a/b/c"]);
        assert_eq!(page(base, "", "a/", 9), ["a/b", "a/b/c", "ab"]);
    }

    #[test]
    fn multibyte_names_are_paged_in_byte_order() {
        let id = BucketId::parse("demo").unwrap();
        let demo = (&id, &["z", "é", "éa", "🙂", "\u{7f}"][..]);
        assert_eq!(page(demo, "", "", 9), ["z", "\u{7f}", "é", "éa", "🙂"]);
        assert_eq!(page(demo, "é", "", 9), ["é", "éa"]);
        assert_eq!(page(demo, "", "é", 1), ["éa", "…"]);
        assert_eq!(page(demo, "", "\u{10ffff}", 9), [""; 0]);
    }

    #[test]
    fn one_bucket_never_shows_the_streams_of_another() {
        let (demo, demo2) = (BucketId::parse("demo").unwrap(), BucketId::parse("demo2").unwrap());
        let name = StreamName::in_bucket(&demo2, "a").unwrap();
        let bucket = Bucket { listed: [name].into(), ..Bucket::default() };
        assert_eq!(bucket.page(&demo, "", "", 9).names, []);
    }
}
