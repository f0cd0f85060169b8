//! Manifest versions, which are small and never deleted, and their bodies.

use bytes::Bytes;
use headwater_core::ids::{Lsn, NodeTime, WallTime};
use headwater_format::error::{Error, Result};
use headwater_format::manifest::{self, Manifest};

use super::file::FileName;
use super::heartbeat::Heartbeat;
use super::record::{self, Features, Reader, Writer};
use super::segment_list::ListRef;
use super::slot::LogName;
use super::stored_file::StoredFile;

const VERSION_MAGIC: [u8; 8] = *b"HWATRVER";
const BODY_MAGIC: [u8; 8] = *b"HWATRBDY";

/// One version in the chain of manifests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Version {
    /// Its position in the chain, from 0 and without gaps.
    pub number: u64,
    /// The id of the node that wrote version 0.
    pub store_id: u128,
    /// How the owner uses the store.
    pub mode: Mode,
    /// The number of claims up to this version.
    pub epoch: u64,
    /// The id of the node that has claimed the epoch.
    pub owner: u128,
    /// The URL of that node.
    pub url: String,
    /// `None` before the first body.
    pub body: Option<BodyName>,
    /// The slots with the frames after the log files of the body, in order.
    pub tail: Vec<TailLog>,
    /// How often in a row the owner had started on its directory and ended early. An end before
    /// it served counts twice.
    pub crashes: u64,
    /// `None` before the first body, and for a body of format 1.
    pub history: Option<History>,
    /// The features of the data directory, so that an older program refuses the store before it
    /// fences the owner.
    pub data_features: manifest::Features,
    /// `None` unless the store is the target of a split.
    pub origin: Option<Origin>,
    /// Whether its body or an earlier one names segment lists.
    pub has_segment_lists: bool,
}

/// The source of the split that has made a store, or for which the store is reserved.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Origin {
    /// The URL of the source.
    pub url: String,
    /// The id of the source.
    pub store_id: u128,
    /// The [`Version::checksum_id`] of the source, and so that of the copied files.
    pub checksum_id: u128,
    /// Whether the store has the state of the source. No node may claim it before that.
    pub is_ready: bool,
}

/// The place of a version in time. A claim has the body, and so the place, of the version before.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct History {
    /// The earliest moment that can be restored from the body and the tail.
    pub state_at: WallTime,
    /// The last group at that moment.
    pub state_lsn: Lsn,
    /// When the body replaced the one before. The delay of deletions counts from here.
    pub published_at: NodeTime,
    /// Objects for moments before this one may have been deleted or lost.
    pub kept_from: WallTime,
    /// The owner's [`crate::Settings::delete_after`], in milliseconds.
    pub kept_for_ms: u64,
}

/// How an owner uses the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// The store has everything that was acknowledged.
    Durable,
    /// The store has a copy. The disk of the owner may have more.
    Replica,
}

/// The slots of one log that a version names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TailLog {
    /// The log.
    pub name: LogName,
    /// The first slot.
    pub first: u64,
    /// The slot of the seal. `None` for the last log, which may grow.
    pub end: Option<u64>,
}

/// The name of a body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BodyName {
    /// The epoch in which it was written.
    pub epoch: u64,
    /// The first version that names it.
    pub version: u64,
}

/// The complete files of a data directory, except for blobs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Body {
    /// The manifest of the data directory, without the segments of `lists`.
    pub manifest: Manifest,
    /// The last group in complete log files.
    pub last_lsn: Lsn,
    /// The files that the manifest names, and the log files with a footer from its floor on.
    pub files: Vec<StoredFile>,
    /// The segments before those of `manifest`, in ascending order.
    pub lists: Vec<ListRef>,
}

impl Version {
    /// The prefix of all versions.
    pub const PREFIX: &str = "manifest/";

    /// The key of version `number`.
    pub fn key(number: u64) -> String {
        format!("{}{number:020}", Self::PREFIX)
    }

    /// The id with which the checksums of stored pages begin.
    pub fn checksum_id(&self) -> u128 {
        self.origin.as_ref().map_or(self.store_id, |origin| origin.checksum_id)
    }

    /// Whether the store is the source or the target of a split that has begun.
    pub fn has_split(&self) -> bool {
        self.data_features.split
    }

    /// The source of a split, while the store waits for it.
    pub fn awaited_source(&self) -> Option<&Origin> {
        self.origin.as_ref().filter(|origin| !origin.is_ready)
    }

    /// Encodes the version.
    pub fn encode(&self) -> Bytes {
        let features = Features {
            split: self.origin.is_some(),
            segment_lists: self.has_segment_lists,
            pools: self.data_features.pools,
            alarms: self.data_features.alarms,
            redactions: self.data_features.redactions,
        };
        let mut out = Writer::with_features(VERSION_MAGIC, features);
        out.number(self.data_features.version().into());
        if features.pools || features.redactions {
            out.number(self.data_features.split.into());
        }
        out.number(self.number).id(self.store_id);
        out.number((self.mode == Mode::Replica).into());
        out.number(self.epoch).id(self.owner).bytes(self.url.as_bytes());
        out.number(self.body.is_some().into());
        if let Some(body) = self.body {
            out.number(body.epoch).number(body.version);
        }
        out.number(self.tail.len() as u64);
        for TailLog { name, first, end } in &self.tail {
            out.number(name.epoch).id(name.id).number(*first).number(end.is_some().into());
            if let Some(end) = end {
                out.number(*end);
            }
        }
        out.number(self.crashes).number(self.history.is_some().into());
        if let Some(it) = self.history {
            out.number(it.state_at.0).number(it.state_lsn.0).number(it.published_at.0);
            out.number(it.kept_from.0).number(it.kept_for_ms);
        }
        if let Some(Origin { url, store_id, checksum_id, is_ready }) = &self.origin {
            out.bytes(url.as_bytes()).id(*store_id).id(*checksum_id).number((*is_ready).into());
        }
        out.finish()
    }

    /// Decodes version `number`.
    ///
    /// # Errors
    /// `Corrupt` if it is damaged, `Format` if a newer program wrote it.
    pub fn decode(number: u64, bytes: &[u8]) -> Result<Self> {
        let key = Self::key(number);
        let (format, version) = record::decode(&key, bytes, VERSION_MAGIC, |fields| {
            let format = u32::try_from(fields.number()?).unwrap_or(u32::MAX);
            Some((format, Self::read(fields, format).filter(|read| read.number == number)?))
        })?;
        let newest = manifest::VERSION_MAX;
        if format > newest {
            let detail = format!("data of version {format}, this program supports up to {newest}");
            return Err(Error::format(&key, detail));
        }
        Ok(version)
    }

    /// Reads the fields after the version of the data directory.
    fn read(fields: &mut Reader<'_>, data_format: u32) -> Option<Self> {
        let Features { pools, alarms, redactions, .. } = fields.features;
        Some(Self {
            data_features: if pools || redactions {
                manifest::Features { split: fields.flag()?, pools, alarms, redactions }
            } else {
                manifest::Features::of_version(data_format)
            },
            number: fields.number()?,
            store_id: fields.id()?,
            mode: if fields.flag()? { Mode::Replica } else { Mode::Durable },
            epoch: fields.number()?,
            owner: fields.id()?,
            url: fields.text()?,
            body: if fields.flag()? {
                Some(BodyName { epoch: fields.number()?, version: fields.number()? })
            } else {
                None
            },
            tail: fields.list(|fields| {
                let name = LogName { epoch: fields.number()?, id: fields.id()? };
                let first = fields.number()?;
                let end = if fields.flag()? { Some(fields.number()?) } else { None };
                Some(TailLog { name, first, end })
            })?,
            crashes: if fields.format > 1 { fields.number()? } else { 0 },
            history: if fields.format > 1 && fields.flag()? {
                Some(History {
                    state_at: WallTime(fields.number()?),
                    state_lsn: Lsn(fields.number()?),
                    published_at: NodeTime(fields.number()?),
                    kept_from: WallTime(fields.number()?),
                    kept_for_ms: fields.number()?,
                })
            } else {
                None
            },
            has_segment_lists: fields.features.segment_lists,
            origin: if fields.features.split {
                Some(Origin {
                    url: fields.text()?,
                    store_id: fields.id()?,
                    checksum_id: fields.id()?,
                    is_ready: fields.flag()?,
                })
            } else {
                None
            },
        })
    }
}

impl History {
    /// The earliest moment whose objects were kept at the owner's last `heartbeat`.
    pub fn kept_at(&self, heartbeat: Option<Heartbeat>) -> WallTime {
        let deleted_until = heartbeat.map_or(0, |it| it.wall.0.saturating_sub(self.kept_for_ms));
        self.kept_from.max(WallTime(deleted_until))
    }
}

impl BodyName {
    /// The prefix of all bodies.
    pub const PREFIX: &str = "body/";

    /// The key of the body.
    pub fn key(self) -> String {
        format!("{}{:010}-{:020}", Self::PREFIX, self.epoch, self.version)
    }
}

impl Body {
    /// Encodes the body.
    pub fn encode(&self) -> Bytes {
        let features = Features { segment_lists: !self.lists.is_empty(), ..Features::NONE };
        let mut out = Writer::with_features(BODY_MAGIC, features);
        out.bytes(&self.manifest.encode()).number(self.last_lsn.0).number(self.files.len() as u64);
        for file in &self.files {
            out.bytes(file.name.path().as_bytes()).number(file.name.epoch());
            file.write_lens(&mut out);
        }
        if features.segment_lists {
            out.number(self.lists.len() as u64);
            self.lists.iter().for_each(|list| list.write(&mut out));
        }
        out.finish()
    }

    /// Decodes the body at `key`.
    ///
    /// # Errors
    /// `Corrupt` if it is damaged, `Format` if a newer program wrote it.
    pub fn decode(key: &str, bytes: &[u8]) -> Result<Self> {
        let (manifest, last_lsn, files, lists) =
            record::decode(key, bytes, BODY_MAGIC, |fields| {
                let (manifest, last_lsn) = (fields.bytes()?, Lsn(fields.number()?));
                let files = fields.list(|fields| {
                    let name = FileName::new(&fields.text()?, fields.number()?)?;
                    StoredFile::read_lens(name, fields)
                })?;
                let has_lists = fields.features.segment_lists;
                let lists = if has_lists { fields.list(ListRef::read)? } else { Vec::new() };
                Some((manifest, last_lsn, files, lists))
            })?;
        let body = Self { manifest: Manifest::decode(manifest)?, last_lsn, files, lists };
        if !body.has_ascending_lists() {
            return Err(Error::corrupt(key, 0, "the segment lists are out of order"));
        }
        Ok(body)
    }

    fn has_ascending_lists(&self) -> bool {
        let Some(newest) = self.lists.last() else { return true };
        self.lists.is_sorted_by(|list, next| list.last < next.first)
            && self.manifest.segments.first().is_none_or(|next| newest.last < next.no)
            && newest.last <= self.manifest.last_segment
    }
}
