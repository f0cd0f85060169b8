//! Segments: compacted log files, in which the bytes of each stream are contiguous.
//!
//! ```text
//! header │ bytes of stream 1 │ bytes of stream 2 │ … │ heads │ items │ table │ directory │ trailer
//! ```
//! A segment replaces a range of log files for a range of streams. For each stream it has **runs**.
//! A run replaces the stream's entries of some of those log files. A reader that follows a stream
//! back from file to file finds the segment in place of the log file. A run consists of **blocks**
//! of whole messages. Each block has the same head as a log entry, and all heads are stored
//! together after the bytes. Segments are written once and never changed.

mod layout;
mod table;

use headwater_core::ids::StreamId;

use crate::codec;
use crate::error::{Error, Result};
use crate::log_file::FileNo;
use crate::names;
pub use layout::{
    BlockItem, HEADER_LEN, ITEM_BYTES, PAGE_RUNS, RUN_BYTES, RunEntry, TRAILER_LEN, Trailer, header,
};
pub use table::{Directory, Page, find, head_len, last_up_to, newest, up_to};

/// The directory of the segments.
pub const DIR: &str = names::SEGMENT;

/// The number of a segment. It always increases.
pub type SegmentNo = u32;

/// The level of segments with long runs, which would not gain from another merge.
pub const LEVEL_LAST: u32 = u32::MAX;

/// The manifest's entry for a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Segment {
    /// Its number.
    pub no: SegmentNo,
    /// How often its bytes were merged, or [`LEVEL_LAST`].
    pub level: u32,
    /// The first and the last log file that it replaces.
    pub files: [FileNo; 2],
    /// The first and the last stream that it contains.
    pub streams: [StreamId; 2],
    /// The length of the file.
    pub len: u64,
}

impl Segment {
    /// Whether it may have the content of log file `no` for `stream`.
    pub fn covers(&self, stream: StreamId, no: FileNo) -> bool {
        let ([first, last], [low, high]) = (self.files, self.streams);
        first <= no && no <= last && low <= stream && stream <= high
    }
}

/// Checks the header of segment `no`. The data directory is checked too if `directory_id` is known.
///
/// # Errors
/// `Corrupt`, or `Format` for another version.
pub fn check_header(no: SegmentNo, directory_id: Option<u128>, bytes: &[u8]) -> Result<()> {
    let found = layout::parse_header(no, bytes)?;
    let damaged = |detail: &str| Err(Error::corrupt(&path(no), 0, detail));
    match (found, directory_id) {
        (None, _) => damaged("the header is damaged"),
        (Some(found), Some(id)) if found != id => damaged("the segment is from another directory"),
        _ => Ok(()),
    }
}

/// Reads the trailer of segment `no` as one of data directory `directory_id`. `None` if it is
/// damaged.
///
/// # Errors
/// `Format` for another version.
pub fn adopt_trailer(
    no: SegmentNo,
    bytes: &[u8],
    len: u64,
    directory_id: u128,
) -> Result<Option<Vec<u8>>> {
    let trailer = Trailer::parse(no, bytes, len)?;
    Ok(trailer.map(|trailer| Trailer { directory_id, ..trailer }.encode()))
}

/// `segment/0000000007.seg`
pub fn path(no: SegmentNo) -> String {
    format!("{DIR}/{no:010}.seg")
}

/// The segment number in a file name. `None` for other file names.
pub fn parse_name(name: &str) -> Option<SegmentNo> {
    SegmentNo::try_from(codec::digits(name.strip_suffix(".seg")?, 10)?).ok()
}
