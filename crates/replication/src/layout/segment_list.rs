//! Segment lists. They never change, so a body names those of the body before it again.

use bytes::Bytes;
use headwater_format::error::{Error, Result};
use headwater_format::segment::{Segment, SegmentNo};

use super::file::FileName;
use super::record::{self, Features, Reader, Writer};
use super::stored_file::StoredFile;

const MAGIC: [u8; 8] = *b"HWATRLST";

/// The name of a segment list.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ListName {
    /// The epoch in which it was written.
    pub epoch: u64,
    /// Counts the lists of that epoch.
    pub number: u64,
}

/// What a body says about a segment list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ListRef {
    /// Its name.
    pub name: ListName,
    /// Its first segment.
    pub first: SegmentNo,
    /// Its last segment.
    pub last: SegmentNo,
    /// The length of its object.
    pub len: u64,
    /// The checksum of its object. After a rollback of the bucket, names are used again.
    pub crc: u32,
}

/// Consecutive segments of a manifest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SegmentList {
    /// At least one, in ascending order.
    pub segments: Vec<Segment>,
    /// The file of each segment, in the same order.
    pub files: Vec<StoredFile>,
}

impl ListName {
    /// The key of the list. It is among the bodies, since another store may have any new folder.
    pub fn key(self) -> String {
        format!("body/{:010}-list-{:020}", self.epoch, self.number)
    }

    /// The list at `key`. `None` for other objects.
    pub fn of_key(key: &str) -> Option<Self> {
        let name = Self { epoch: super::epoch_of(key)?, number: super::number_of(key)? };
        (name.key() == key).then_some(name)
    }
}

impl ListRef {
    /// The reference to `list`, whose encoding is `object`.
    pub(crate) fn new(name: ListName, list: &SegmentList, object: &[u8]) -> Self {
        Self {
            name,
            first: list.segments.first().map_or(0, |segment| segment.no),
            last: list.segments.last().map_or(0, |segment| segment.no),
            len: object.len() as u64,
            crc: object.last_chunk().copied().map_or(0, u32::from_le_bytes),
        }
    }

    /// Decodes the list that this refers to.
    ///
    /// # Errors
    /// Like [`SegmentList::decode`]. Also `Corrupt` for another list.
    pub fn decode(&self, object: &[u8]) -> Result<SegmentList> {
        let key = self.name.key();
        let list = SegmentList::decode(&key, object)?;
        if Self::new(self.name, &list, object) != *self {
            return Err(Error::corrupt(&key, 0, "the segment list has been replaced"));
        }
        Ok(list)
    }

    pub(super) fn write(&self, out: &mut Writer) {
        let Self { name, first, last, len, crc } = *self;
        out.number(name.epoch).number(name.number).number(first.into()).number(last.into());
        out.number(len).number(crc.into());
    }

    pub(super) fn read(fields: &mut Reader<'_>) -> Option<Self> {
        Some(Self {
            name: ListName { epoch: fields.number()?, number: fields.number()? },
            first: fields.number_u32()?,
            last: fields.number_u32()?,
            len: fields.number()?,
            crc: fields.number_u32()?,
        })
    }
}

impl SegmentList {
    /// Encodes the list.
    pub fn encode(&self) -> Bytes {
        let mut out = Writer::with_features(MAGIC, Features::SEGMENT_LISTS);
        out.number(self.segments.len() as u64);
        for (segment, file) in self.segments.iter().zip(&self.files) {
            let Segment { no, level, files: [first, last], streams: [low, high], len } = *segment;
            out.number(no.into()).number(level.into()).number(first.into()).number(last.into());
            out.stream(low).stream(high).number(len).number(file.name.epoch());
            file.write_lens(&mut out);
        }
        out.finish()
    }

    /// Decodes the list at `key`.
    ///
    /// # Errors
    /// `Corrupt` if it is damaged, `Format` if a newer program wrote it.
    pub fn decode(key: &str, bytes: &[u8]) -> Result<Self> {
        record::decode(key, bytes, MAGIC, |fields| {
            let (segments, files): (Vec<_>, _) = fields.list(read_segment)?.into_iter().unzip();
            let is_ascending = segments.is_sorted_by(|segment, next| segment.no < next.no);
            (is_ascending && !segments.is_empty()).then_some(Self { segments, files })
        })
    }
}

fn read_segment(fields: &mut Reader<'_>) -> Option<(Segment, StoredFile)> {
    let segment = Segment {
        no: fields.number_u32()?,
        level: fields.number_u32()?,
        files: [fields.number_u32()?, fields.number_u32()?],
        streams: [fields.stream()?, fields.stream()?],
        len: fields.number()?,
    };
    let name = FileName::Segment(fields.number()?, segment.no);
    Some((segment, StoredFile::read_lens(name, fields)?))
}
