//! Stored files: complete log files, segments, checkpoint files and blobs.
//!
//! ```text
//! file    part │ part │ …            one object each
//! part    block │ block │ …          one ranged GET and one file in the cache each
//! block   page │ page │ …            checked at each read
//! page    data │ file length │ crc
//! ```

use std::ops::Range;

use headwater_core::ids::BlobId;
use headwater_format::log_file::{self, FileNo};
use headwater_format::{blob, checkpoint, segment};

const PAGE_LEN: usize = 16 << 10;
const PAGE_TRAILER_LEN: usize = 8 + 4;

/// The bytes of a file in one page.
pub const PAGE_BYTES: u64 = PAGE_LEN as u64;
/// The bytes of a file in one block.
pub const BLOCK_BYTES: u64 = 1 << 20;
/// The bytes of a file in one part.
pub const PART_BYTES: u64 = 4 << 20;

/// The prefixes of the stored files whose names have an epoch.
pub const FILE_PREFIXES: [&str; 3] = ["file/", "segment/", "checkpoint/"];
/// The prefix of all blobs.
pub const BLOB_PREFIX: &str = "blob/";

/// The name of a stored file. Two owners may use the same number, so names include the epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum FileName {
    /// A log file: its epoch and number.
    Log(u64, FileNo),
    /// A segment: its epoch and number.
    Segment(u64, segment::SegmentNo),
    /// A checkpoint file: its epoch and number.
    Checkpoint(u64, u64),
    /// A blob. Its id is random.
    Blob(BlobId),
}

/// Checked bytes of a stored file.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Pages {
    /// The bytes.
    pub data: Vec<u8>,
    /// The length of the whole file.
    pub file_len: u64,
}

/// The length of the pages for `len` bytes of a file.
pub fn stored_len(len: u64) -> u64 {
    len + len.div_ceil(PAGE_BYTES) * PAGE_TRAILER_LEN as u64
}

impl FileName {
    /// The name for the file at `path` of a data directory. `None` for files that are not stored.
    pub fn new(path: &str, epoch: u64) -> Option<Self> {
        Some(match path.split_once('/')? {
            (log_file::DIR, name) => Self::Log(epoch, log_file::parse_name(name)?),
            (segment::DIR, name) => Self::Segment(epoch, segment::parse_name(name)?),
            (checkpoint::DIR, name) => Self::Checkpoint(epoch, checkpoint::parse_name(name)?),
            (blob::DIR, name) => Self::Blob(blob::parse_name(name)?),
            _ => return None,
        })
    }

    /// The name for the blob at `path`. `None` for other files.
    pub fn of_blob(path: &str) -> Option<Self> {
        Self::new(path, 0).filter(|name| matches!(name, Self::Blob(_)))
    }

    /// The file and the number of the part at `key`.
    pub fn of_key(key: &str) -> Option<(Self, u64)> {
        let fields: Vec<_> = key.split(['/', '-']).collect();
        let (part, fields) = fields.split_last()?;
        let name = match fields {
            ["file", epoch, no] => Self::Log(epoch.parse().ok()?, no.parse().ok()?),
            ["segment", epoch, no] => Self::Segment(epoch.parse().ok()?, no.parse().ok()?),
            ["checkpoint", epoch, no] => Self::Checkpoint(epoch.parse().ok()?, no.parse().ok()?),
            ["blob", id] => Self::Blob(blob::parse_name(id)?),
            _ => return None,
        };
        Some((name, part.parse().ok()?)).filter(|(name, part)| name.key(*part) == key)
    }

    /// The key of a part.
    pub fn key(self, part: u64) -> String {
        match self {
            Self::Log(epoch, no) => format!("file/{epoch:010}-{no:010}/{part:06}"),
            Self::Segment(epoch, no) => format!("segment/{epoch:010}-{no:010}/{part:06}"),
            Self::Checkpoint(epoch, no) => format!("checkpoint/{epoch:010}-{no:010}/{part:06}"),
            Self::Blob(id) => format!("blob/{id}/{part:06}"),
        }
    }

    /// The path in a data directory.
    pub fn path(self) -> String {
        match self {
            Self::Log(_, no) => log_file::path(no),
            Self::Segment(_, no) => segment::path(no),
            Self::Checkpoint(_, no) => checkpoint::path(no),
            Self::Blob(id) => blob::path(id),
        }
    }

    /// The epoch in which the file was uploaded. 0 for blobs.
    pub fn epoch(self) -> u64 {
        match self {
            Self::Log(epoch, _) | Self::Segment(epoch, _) | Self::Checkpoint(epoch, _) => epoch,
            Self::Blob(_) => 0,
        }
    }

    /// Encodes the bytes of this file from the start of page `first` on.
    pub fn encode(self, store_id: u128, first: u64, pages: &Pages) -> Vec<u8> {
        let (checksum, chunks) = (self.checksum(store_id), pages.data.chunks(PAGE_LEN));
        let mut out = Vec::with_capacity(pages.data.len() + chunks.len() * PAGE_TRAILER_LEN);
        for (page, data) in (first..).zip(chunks) {
            let start = out.len();
            out.extend_from_slice(data);
            out.extend_from_slice(&pages.file_len.to_le_bytes());
            out.extend_from_slice(&checksum(page, &out[start..]));
        }
        out
    }

    /// Decodes pages of this file from the start of `stored`. `None` if one is damaged or missing.
    pub fn decode(self, store_id: u128, pages: Range<u64>, stored: &[u8]) -> Option<Pages> {
        let checksum = self.checksum(store_id);
        let mut chunks = stored.chunks(PAGE_LEN + PAGE_TRAILER_LEN);
        let mut out = Pages::default();
        for page in pages {
            let (checked, crc) = chunks.next()?.split_last_chunk()?;
            let (data, file_len) = checked.split_last_chunk()?;
            out.file_len = u64::from_le_bytes(*file_len);
            let len = out.file_len.checked_sub(page.checked_mul(PAGE_BYTES)?)?.min(PAGE_BYTES);
            if checksum(page, checked) != *crc || data.len() as u64 != len {
                return None;
            }
            out.data.extend_from_slice(data);
        }
        Some(out)
    }

    /// The checksum of pages. It covers the store, the file and the page's number, so that an
    /// intact page in the wrong place is refused too.
    fn checksum(self, store_id: u128) -> impl Fn(u64, &[u8]) -> [u8; 4] {
        let file = crc32c::crc32c(&[&store_id.to_le_bytes(), self.key(0).as_bytes()].concat());
        move |page, bytes| {
            let place = crc32c::crc32c_append(file, &page.to_le_bytes());
            crc32c::crc32c_append(place, bytes).to_le_bytes()
        }
    }
}
