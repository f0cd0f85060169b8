//! The audit: compares listings of the store with what a restore needs, and uploads lost objects
//! again. A bucket may be emptied, rolled back, or cleaned up by a lifecycle rule.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;

use headwater_core::ids::BlobId;
use headwater_format::error::{Kind, Result};
use parking_lot::Mutex;

use crate::client::Client;
use crate::disk::TieredDisk;
use crate::file_set::FileId;
use crate::full_body::FullBody;
use crate::health::Health;
use crate::inventory::PAGE_FILES;
use crate::layout::{FULL_PART_MULTIPLE, FileName, ListRef, LogName, PART_BYTES, Slot, StoredFile};
use crate::log::{RemoteLog, SlotContent};
use crate::upload::FileUploads;
use crate::{parallel, repair};

/// Without a listing, a step downloads this many slots.
const STEP_SLOTS: usize = 64;

/// One pass over the slots, segment lists, files and blobs in use.
pub(crate) struct Audit {
    /// In the order of their keys within each prefix.
    pending: VecDeque<Expected>,
    /// The files that are not in `pending` yet. `None` after the last one.
    files_from: Option<Bound<FileId>>,
    /// The blobs that are not in `pending` yet. There may be millions.
    blobs_from: Bound<BlobId>,
    /// The last key of a page that has ended before the first pending key.
    listed: Option<String>,
    /// Whether segment lists are downloaded, since a failover fails if one is damaged. Before the
    /// first audit, this process has just read or written them.
    reads_lists: bool,
    pub(crate) pages: u32,
    /// The objects that were missing, and those of them that were uploaded again.
    pub(crate) lost: u64,
    pub(crate) repaired: u64,
}

/// What the audit reads and repairs.
#[derive(Clone, Copy)]
pub(crate) struct Subject<'a> {
    pub(crate) client: &'a Client,
    pub(crate) disk: &'a TieredDisk,
    pub(crate) uploads: &'a FileUploads,
    pub(crate) log: &'a RemoteLog,
    pub(crate) full: &'a FullBody,
    pub(crate) health: &'a Mutex<Health>,
}

/// An object that the store must have.
struct Expected {
    key: String,
    /// Unknown for a blob that another process has uploaded.
    len: Option<u64>,
    object: Object,
}

enum Object {
    Slot(u64, SlotContent),
    List(ListRef),
    Part(FileName, u64),
}

impl Audit {
    pub(crate) fn new(Subject { disk, log, full, health, .. }: Subject<'_>) -> Self {
        let slots = log.contents().into_iter().map(|(number, slot)| Expected {
            key: log.name.key(number),
            len: Some(slot.bytes.end - slot.bytes.start + Slot::OVERHEAD_BYTES),
            object: Object::Slot(number, slot),
        });
        let mut lists = full.body.lists.clone();
        lists.sort_unstable_by_key(|list| list.name);
        let mut audit = Self {
            pending: slots.chain(lists.into_iter().map(Expected::list)).collect(),
            reads_lists: health.lock().is_audited,
            files_from: Some(Bound::Unbounded),
            blobs_from: Bound::Unbounded,
            listed: None,
            pages: 0,
            lost: 0,
            repaired: 0,
        };
        audit.add_files(disk);
        audit
    }

    /// Checks one page of a listing. Returns false if the audit has ended.
    pub(crate) fn step(&mut self, subject: Subject<'_>) -> Result<bool> {
        if self.pending.is_empty() {
            self.add_files(subject.disk);
        }
        if self.pending.is_empty() {
            self.add_blobs(subject.disk);
        }
        let Some(Expected { key: first, .. }) = self.pending.front() else { return Ok(false) };
        let prefix = first.split_inclusive('/').next().unwrap_or_default();
        // Without its last digit, a key sorts before itself.
        let after = self.listed.as_deref().unwrap_or(&first[..first.len() - 1]);
        let page = match prefix {
            LogName::PREFIX => subject.client.list_quickly(prefix, after),
            _ => Some(subject.client.list(prefix, after)?),
        };
        let (pages, covered_max) = if page.is_some() { (1, usize::MAX) } else { (0, STEP_SLOTS) };
        let page: BTreeMap<_, _> = page.into_iter().flatten().map(|it| (it.key, it.len)).collect();
        let last = page.keys().next_back();
        let is_covered =
            |it: &&Expected| it.key.starts_with(prefix) && last.is_none_or(|last| it.key <= *last);
        let covered: Vec<_> =
            self.pending.iter().take_while(is_covered).take(covered_max).collect();

        let is_suspect = |expected: &&Expected| match expected.object {
            Object::List(_) if self.reads_lists => true,
            _ => !page.get(&expected.key).is_some_and(|len| expected.has_len(*len)),
        };
        let suspects: Vec<_> = covered.iter().copied().filter(is_suspect).collect();
        let lost = confirm_loss(subject, &suspects)?;
        if !lost.is_empty() {
            let missing = self.lost - self.repaired + lost.len() as u64;
            subject.health.lock().note_missing(missing, subject.client.now());
        }
        let (lost, repaired) = (lost.len() as u64, upload_again(subject, &lost)?);
        subject.health.lock().repairs += repaired;
        let mut later_parts = Vec::new();
        for it in &covered {
            if let (None, Object::Part(name, _)) = (it.len, &it.object)
                && page.get(&it.key).is_some_and(|len| len.is_multiple_of(FULL_PART_MULTIPLE))
            {
                later_parts.extend(measure(subject, *name)?.iter().flat_map(parts).skip(1));
            }
        }

        self.listed = last.filter(|_| covered.is_empty()).cloned();
        self.pending.drain(..covered.len());
        later_parts.into_iter().rev().for_each(|part| self.pending.push_front(part));
        self.pages += pages;
        (self.lost, self.repaired) = (self.lost + lost, self.repaired + repaired);
        Ok(true)
    }

    fn add_files(&mut self, disk: &TieredDisk) {
        let Some(from) = self.files_from else { return };
        let mut page = disk.inventory.lock().stored_page((from, Bound::Unbounded));
        self.files_from = page.get(PAGE_FILES - 1).map(|(last, _)| Bound::Excluded(*last));
        page.sort_unstable_by_key(|(_, file)| file.name);
        self.pending.extend(page.iter().flat_map(|(_, file)| parts(file)));
    }

    fn add_blobs(&mut self, disk: &TieredDisk) {
        let page = disk.inventory.lock().blob_page(self.blobs_from);
        for (id, lens) in &page {
            let name = FileName::Blob(*id);
            let known = (0..).zip(lens.iter());
            let known = known.map(|(part, len)| Expected::part(name, part, Some((*len).into())));
            self.pending.extend(known);
            self.pending.extend(lens.is_empty().then(|| Expected::part(name, 0, None)));
            self.blobs_from = Bound::Excluded(*id);
        }
    }
}

impl Expected {
    fn part(name: FileName, part: u64, len: Option<u64>) -> Self {
        Self { key: name.key(part), len, object: Object::Part(name, part) }
    }

    fn list(list: ListRef) -> Self {
        Self { key: list.name.key(), len: Some(list.len), object: Object::List(list) }
    }

    fn has_len(&self, len: u64) -> bool {
        self.len.is_none_or(|expected| expected == len)
    }

    /// Whether the object has not become garbage since the audit began.
    fn is_in_use(&self, Subject { disk, log, full, .. }: Subject<'_>) -> bool {
        match &self.object {
            Object::Slot(number, _) => {
                log.slots().contains(number) && log.name.key(*number) == self.key
            }
            Object::List(list) => full.list(list).is_some(),
            Object::Part(name, _) => disk.inventory.lock().has_stored(*name),
        }
    }
}

fn parts(file: &StoredFile) -> impl Iterator<Item = Expected> {
    let expected = |part| Expected::part(file.name, part, Some(file.object_len(part)));
    (0..file.len.div_ceil(PART_BYTES)).map(expected)
}

/// Reads the lengths of a file's objects from their indexes, and keeps them if all are readable.
fn measure(subject: Subject<'_>, name: FileName) -> Result<Option<StoredFile>> {
    let file = subject.uploads.reader().measure(name)?;
    if let Some(file) = file.as_ref().filter(|file| !file.object_lens.contains(&0)) {
        subject.disk.inventory.lock().update(file.clone());
    }
    Ok(file)
}

/// Those of `suspects` that are lost. The listing may have been late.
fn confirm_loss<'a>(subject: Subject<'_>, suspects: &[&'a Expected]) -> Result<Vec<&'a Expected>> {
    let lost = parallel::map(suspects, threads(subject.client), |it| {
        Ok((it.is_in_use(subject) && !is_stored(subject, it)?).then_some(*it))
    })?;
    Ok(lost.into_iter().flatten().collect())
}

fn is_stored(subject: Subject<'_>, expected: &Expected) -> Result<bool> {
    let Some(object) = subject.client.get(&expected.key, Ok)? else { return Ok(false) };
    match expected.object {
        Object::List(list) => Ok(list.decode(&object).is_ok()),
        _ if expected.has_len(object.len() as u64) => Ok(true),
        Object::Slot(..) => Ok(false),
        // A repair may have uploaded it with other pages: plain ones, or those of another zstd.
        Object::Part(name, part) => {
            let checked = subject.uploads.reader().part(name, part).check(&object);
            Ok(checked.damaged_at.is_none() && measure(subject, name).map(|_| true)?)
        }
    }
}

/// Returns the number of the `lost` objects that it could upload.
fn upload_again(subject: Subject<'_>, lost: &[&Expected]) -> Result<u64> {
    let Subject { client, disk, uploads, log, full, .. } = subject;
    let (mut slots, mut files) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
    let mut lists = Vec::new();
    for it in lost {
        match &it.object {
            Object::Slot(number, slot) => slots.push((*number, slot.clone())),
            Object::List(list) => lists.extend(full.list(list)),
            Object::Part(name, part) => files.entry(*name).or_default().push(*part),
        }
    }
    parallel::map(&lists, threads(client), |list| list.upload(client))?;
    let upload = |(name, parts): &(FileName, Vec<u64>)| match uploads.upload_again(*name, parts) {
        Err(error) if error.kind != Kind::Unavailable => {
            tracing::error!(key = name.key(parts[0]), %error, "cannot upload a lost object again");
            Ok(parts.len() as u64)
        }
        uploaded => uploaded.map(|()| 0),
    };
    let unrepaired = repair::slots(client, disk, log, &slots)?
        + parallel::map(&Vec::from_iter(files), threads(client), upload)?.iter().sum::<u64>();
    Ok(lost.len() as u64 - unrepaired)
}

/// Each thread has a whole object in memory.
fn threads(client: &Client) -> usize {
    client.settings().concurrency.div_ceil(4)
}
