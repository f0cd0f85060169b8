//! The objects in the store. Each write is checked: the newest manifest version must stay complete.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::{Bound, Range};

use bytes::Bytes;
use derive_more::Display;
use headwater_replication::layout::{
    self, Body, FileName, Heartbeat, LogName, Part, Slot, TailLog, Version,
};
use headwater_store_client::{Created, Listed};

use super::task::Micros;
use crate::model::Model;
use crate::oracle::{Check, violation};

/// A request that changes an object.
#[derive(Clone, Display)]
pub(super) enum Write {
    #[display("create ({} bytes)", _0.len())]
    Create(Bytes),
    #[display("put ({} bytes)", _0.len())]
    Put(Bytes),
    #[display("delete")]
    Delete,
}

#[derive(Default)]
pub(super) struct Bucket {
    objects: BTreeMap<String, Bytes>,
    /// The time and key of each change, and the length of the object before it, for late listings.
    changes: Vec<(Micros, String, Option<usize>)>,
    /// The writes that are still on their way, in the order of their arrival.
    late: VecDeque<(Micros, String, Write)>,
    pub(super) newest: Option<Version>,
    /// The body, the lists, the files and the slots of sealed logs that the newest version names.
    pub(super) named: BTreeSet<String>,
    /// What any version has named since this was last cleared.
    pub(super) named_since: BTreeSet<String>,
    /// The objects that the store itself has lost. A version may name them until their repair.
    pub(super) lost: BTreeSet<String>,
    /// When an object was last deleted.
    pub(super) deleted_at: Micros,
    /// The time that a slow store adds to each request.
    pub(super) delay: Micros,
    /// The time that it adds to each listing of slots.
    pub(super) slot_listing_delay: Micros,
    /// If set, listings with this prefix are slow instead.
    pub(super) slow_prefix: Option<&'static str>,
    /// The number of listings whose client has not waited for that long.
    pub(super) abandoned_listings: u64,
    /// If set, listings wait for those of slots, as on `MinIO`. This is the end of the last one.
    pub(super) listings_wait_until: Option<Micros>,
    /// If set, a page of a listing has only this many objects.
    pub(super) page_objects_max: Option<usize>,
}

/// The manifest version in an object, if it is one.
pub(super) fn version_in(key: &str, bytes: &[u8]) -> Option<Version> {
    Version::decode(layout::number_of(key.strip_prefix(Version::PREFIX)?)?, bytes).ok()
}

pub(super) fn is_seal(key: &str, len: u64) -> bool {
    key.starts_with(LogName::PREFIX) && len == Slot::TAG_BYTES
}

fn blob_keys(model: &Model) -> impl Iterator<Item = String> {
    let snapshots = model.streams.values().filter_map(|stream| stream.snapshot.as_ref());
    snapshots.map(|snapshot| FileName::Blob(snapshot.blob).key(0))
}

impl Bucket {
    /// Returns the time that a listing takes in addition, even if its client leaves.
    pub(super) fn begin_listing(&mut self, prefix: &str, now: Micros) -> Micros {
        let is_slow = prefix.starts_with(self.slow_prefix.unwrap_or(LogName::PREFIX));
        let delay = if is_slow { self.slot_listing_delay } else { 0 };
        let Some(end) = &mut self.listings_wait_until else { return delay };
        *end = now.max(*end) + delay;
        *end - now
    }

    pub(super) fn get(&self, key: &str) -> Option<Bytes> {
        self.objects.get(key).cloned()
    }

    pub(super) fn get_range(&self, key: &str, range: Option<Range<u64>>) -> Option<Bytes> {
        let bytes = self.get(key)?;
        let Some(range) = range else { return Some(bytes) };
        let index = |position| usize::try_from(position).expect("objects here are small");
        assert!(index(range.start) < bytes.len(), "{range:?} starts outside of {key}");
        Some(bytes.slice(index(range.start)..bytes.len().min(index(range.end))))
    }

    pub(super) fn has_seal(&self, log: LogName) -> bool {
        self.list(&log.prefix(), "", Micros::MAX).iter().any(|it| is_seal(&it.key, it.len))
    }

    /// The first log in the tail of the newest version, and its slots up to the first free one.
    pub(super) fn first_log(&self) -> (TailLog, Range<u64>) {
        let log = self.newest.as_ref().expect("the store is claimed").tail[0];
        let end = (log.first..u64::MAX).find(|slot| self.get(&log.name.key(*slot)).is_none());
        (log, log.first..end.expect("a slot is free"))
    }

    /// Adds an object of another program, which is listed right after `key`.
    pub(super) fn add_stray_after(&mut self, key: &str) {
        self.objects.insert(format!("{key}.bak"), Bytes::from_static(b"of another program"));
    }

    /// Drops all objects with `prefix`, like a lifecycle rule.
    pub(super) fn lose(&mut self, prefix: &str) {
        let lost = self.objects.extract_if(.., |key, _| key.starts_with(prefix));
        self.lost.extend(lost.map(|(key, _)| key));
    }

    /// Whether a restore of `model` from the newest version reads an object with `prefix`.
    pub(super) fn needs_any(&self, prefix: &str, model: &Model) -> bool {
        let garbage = self.garbage(model);
        self.objects.keys().any(|key| key.starts_with(prefix) && !garbage.contains(key))
    }

    /// The listing as it was at `time`.
    pub(super) fn list(&self, prefix: &str, after: &str, time: Micros) -> Vec<Listed> {
        let from = (Bound::Excluded(prefix.max(after)), Bound::Unbounded);
        let found = self.objects.range::<str, _>(from).take_while(|it| it.0.starts_with(prefix));
        let mut lens: BTreeMap<_, _> = found.map(|(key, bytes)| (key, Some(bytes.len()))).collect();
        for (_, key, before) in self.changes.iter().rev().take_while(|(at, ..)| *at > time) {
            if key.starts_with(prefix) && key.as_str() > after {
                lens.insert(key, *before);
            }
        }
        let lens = lens.into_iter();
        lens.filter_map(|(key, len)| Some(Listed { key: key.clone(), len: len? as u64 })).collect()
    }

    pub(super) fn write(&mut self, key: &str, write: &Write, now: Micros) -> Check<Created> {
        let before = match write {
            Write::Create(_) if self.objects.contains_key(key) => return Ok(Created::Exists),
            Write::Create(bytes) | Write::Put(bytes) => {
                if let Some(version) = version_in(key, bytes) {
                    self.add_version(version)?;
                }
                self.objects.insert(key.to_owned(), bytes.clone())
            }
            Write::Delete if self.is_needed(key) => {
                return violation!("missing: {key} is deleted, but the newest manifest needs it");
            }
            Write::Delete => self.objects.remove(key).inspect(|_| self.deleted_at = now),
        };
        self.changes.push((now, key.to_owned(), before.map(|bytes| bytes.len())));
        Ok(Created::Now)
    }

    pub(super) fn write_late(&mut self, key: &str, write: &Write, time: Micros) {
        let position = self.late.partition_point(|(at, ..)| *at <= time);
        self.late.insert(position, (time, key.to_owned(), write.clone()));
    }

    pub(super) fn take_late(&mut self, now: Micros) -> Option<(String, Write)> {
        self.late.pop_front_if(|(at, ..)| *at <= now).map(|(_, key, write)| (key, write))
    }

    /// Checks that the store has the snapshots of `model`, which no manifest names.
    pub(super) fn check_blobs(&self, model: &Model) -> Check {
        match blob_keys(model).find(|key| self.is_missing(key)) {
            Some(key) => violation!("missing: the owner has a snapshot without its {key}"),
            None => Ok(()),
        }
    }

    /// The keys of all objects that have no purpose while the state is `model`.
    pub(super) fn garbage(&self, model: &Model) -> Vec<String> {
        let mut used: Vec<_> = blob_keys(model).collect();
        used.extend(self.newest.as_ref().map(|newest| Heartbeat::key(newest.epoch)));
        let garbage = self.objects.iter().filter(|(key, bytes)| {
            let is_permanent = key.starts_with(Version::PREFIX) || is_seal(key, bytes.len() as u64);
            !is_permanent && !self.is_needed(key) && !used.contains(key)
        });
        garbage.map(|(key, _)| key.clone()).collect()
    }

    /// The keys of all objects with entries or images, which have names and attributes.
    pub(super) fn logs_and_images(&self) -> Vec<String> {
        let has_names = |(key, bytes): &(&String, &Bytes)| {
            let is_of = |prefix: &&str| key.starts_with(prefix);
            [LogName::PREFIX, "file/", "checkpoint/"].iter().any(is_of)
                && !is_seal(key, bytes.len() as u64)
        };
        self.objects.iter().filter(has_names).map(|(key, _)| key.clone()).collect()
    }

    /// The key of an object whose content `has_it`. Compressed pages are decoded first.
    pub(super) fn object_with(&self, has_it: impl Fn(&[u8]) -> bool) -> Option<String> {
        let checksum_id = self.newest.as_ref()?.checksum_id();
        let found = self.objects.iter().find(|(key, object)| {
            let decode = |(name, part)| Part::new(checksum_id, name, part).check(object).data;
            has_it(&FileName::of_key(key).map_or_else(|| object.to_vec(), decode))
        });
        found.map(|(key, _)| key.clone())
    }

    fn is_missing(&self, key: &str) -> bool {
        !self.objects.contains_key(key) && !self.lost.contains(key)
    }

    /// Whether a restore from the newest version gets data from this object.
    fn is_needed(&self, key: &str) -> bool {
        let last = self.newest.as_ref().and_then(|newest| newest.tail.last());
        let is_in_last_log = last.is_some_and(|log| {
            layout::number_of(key)
                .is_some_and(|slot| slot >= log.first && log.name.key(slot) == key)
        });
        let has_data = || self.get(key).is_some_and(|bytes| !is_seal(key, bytes.len() as u64));
        self.named.contains(key) || (is_in_last_log && has_data())
    }

    fn add_list(&mut self, list: &layout::ListRef) -> Check {
        let key = list.name.key();
        match self.get(&key).map(|object| list.decode(&object)) {
            Some(Ok(list)) => self.named.extend(list.files.iter().map(|file| file.name.key(0))),
            Some(Err(error)) => return violation!("a body names another list: {error}"),
            None => {}
        }
        self.named.insert(key);
        Ok(())
    }

    fn add_version(&mut self, version: Version) -> Check {
        if self.newest.as_ref().is_some_and(|newest| newest.number > version.number) {
            return Ok(());
        }
        self.named.clear();
        for log in &version.tail {
            self.named.extend((log.first..log.end.unwrap_or(0)).map(|slot| log.name.key(slot)));
        }
        if let Some(key) = version.body.map(layout::BodyName::key) {
            if let Some(bytes) = self.get(&key) {
                let body = Body::decode(&key, &bytes).expect("an owner has encoded it");
                self.named.extend(body.files.iter().map(|file| file.name.key(0)));
                body.lists.iter().try_for_each(|list| self.add_list(list))?;
            }
            self.named.insert(key);
        }
        let number = self.newest.insert(version).number;
        self.named_since.extend(self.named.iter().cloned());
        match self.named.iter().find(|key| self.is_missing(key)) {
            Some(key) => violation!("missing: manifest {number} names {key}, which does not exist"),
            None => Ok(()),
        }
    }
}
