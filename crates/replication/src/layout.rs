//! The keys and the bytes of all objects. `docs/format.md` describes the same in words.

mod file;
mod heartbeat;
mod manifest;
mod member;
mod part;
mod record;
mod segment_list;
mod slot;
mod split;
mod stored_file;
mod unused;

pub use file::{BLOB_PREFIX, FILE_PREFIXES, FileName};
pub use heartbeat::{Heartbeat, Lag};
pub use manifest::{Body, BodyName, History, Mode, Origin, TailLog, Version};
pub use member::{Load, Member};
pub(crate) use part::forget_decompressed;
pub use part::{
    Checked, FULL_PART_MULTIPLE, INDEX_BYTES_MAX, Layout, PAGE_BYTES, PART_BYTES, PART_PAGES,
    Pages, Part, plain_len,
};
pub use segment_list::{ListName, ListRef, SegmentList};
pub use slot::{Batch, LogName, Slot};
pub use split::{Audited, NodeSettings, OpenSplit, SettingValues, WeakerAccess};
pub use stored_file::StoredFile;
pub use unused::UnusedBlobs;

/// The length of the longest slot. Parts are shorter, and so are bodies with fewer than 50,000
/// files.
pub const OBJECT_BYTES_MAX: u64 = Slot::FRAME_BYTES_MAX + Slot::OVERHEAD_BYTES;

/// The epoch in a key, which has ten digits after the first `/`. Not for manifests and blobs.
pub fn epoch_of(key: &str) -> Option<u64> {
    headwater_format::codec::digits(key.split(['/', '-']).nth(1)?, 10)
}

/// The number at the end of the key of a manifest version, a body, a segment list or a slot.
pub fn number_of(key: &str) -> Option<u64> {
    let number = headwater_format::codec::digits(key.rsplit(['/', '-']).next()?, 20)?;
    (number <= record::NUMBER_MAX).then_some(number)
}

/// A position or a length within one object, as an index.
pub(crate) fn index(position: u64) -> usize {
    usize::try_from(position).expect("an object fits in memory")
}
