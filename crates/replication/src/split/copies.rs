//! Copies objects from the source of a split to its target.

use std::sync::Once;

use headwater_format::error::{Error, Result};
use headwater_store_client::{Copied, StoreUrl};

use super::cut::{Object, Piece, parts};
use crate::client::Client;
use crate::layout::{FileName, LogName, SegmentList, Slot};
use crate::owner::Owner;
use crate::parallel;

/// What copies need.
pub(super) struct Copies<'a> {
    pub(super) owner: &'a Owner,
    pub(super) source: &'a Client,
    pub(super) target: &'a Client,
    pub(super) target_url: &'a StoreUrl,
    /// Only the first denied copy is logged.
    pub(super) first_denial: &'a Once,
}

impl Copies<'_> {
    /// Fails with `Corrupt` if the source lacks an object.
    pub(super) fn run(&self, pieces: &[Piece]) -> Result<()> {
        let objects: Vec<_> = pieces.iter().copied().flat_map(Piece::objects).collect();
        let threads = self.source.settings().concurrency;
        parallel::map(&objects, threads, |object| self.copy_object(*object)).map(drop)
    }

    fn copy_object(&self, object: Object) -> Result<()> {
        let reader = self.owner.uploader.files.reader();
        match object {
            Object::Slot(slot) => {
                let version = &self.owner.claim.version;
                let log = LogName { epoch: version.epoch, id: version.owner };
                self.copy(&log.key(slot), |bytes| Slot::decode("", bytes).is_ok())
            }
            Object::List(list) => {
                self.copy(&list.key(), |bytes| SegmentList::decode("", bytes).is_ok())
            }
            Object::Part(name, part) => self.copy(&name.key(part), |bytes| {
                reader.part(name, part).check(bytes).damaged_at.is_none()
            }),
            Object::Blob(id) => {
                let name = FileName::Blob(id);
                let len = reader.file_len(name)?.ok_or_else(|| lost(&name.key(0)))?;
                parts(len).try_for_each(|part| self.copy_object(Object::Part(name, part)))
            }
        }
    }

    /// S3 denies the copy of a tagged object without two further permissions. No probe can show
    /// that, since a scanner may tag any object at any time. Such an object passes through here.
    fn copy(&self, key: &str, is_intact: impl Fn(&[u8]) -> bool) -> Result<()> {
        let denial = match self.source.copy(key, self.target_url)? {
            Ok(Copied::Done) => return Ok(()),
            Ok(Copied::SourceMissing) => return Err(lost(key)),
            Err(denial) => denial,
        };
        self.first_denial.call_once(|| {
            tracing::warn!(key, %denial, "the split downloads and uploads what it may not copy");
        });
        let damaged = || Error::corrupt(key, 0, "the object is damaged in the source");
        let found =
            self.source.get(key, |bytes| is_intact(&bytes).then_some(bytes).ok_or_else(damaged))?;
        self.target.put(key, &found.ok_or_else(|| lost(key))?)
    }
}

fn lost(key: &str) -> Error {
    Error::corrupt(key, 0, "the object is missing from the source")
}
