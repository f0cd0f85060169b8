//! Decodes single parts of files, and encodes them again.

use std::sync::Arc;

use bytes::Bytes;
use headwater_core::ids::{BlobId, Lsn, NodeTime};
use headwater_format::blob::BlobReader;
use headwater_format::disk::{Disk, DiskFile, MemDisk};
use headwater_format::entry::{Data, Entry};
use headwater_format::error::Result;
use headwater_format::footer::Table;
use headwater_format::frame::{self, HEADER_LEN};
use headwater_format::group::{self, Head};
use headwater_format::log_file::Header;
use headwater_format::manifest::Manifest;
use headwater_format::segment::{self, Directory};

/// The groups of a frame, with their entries.
pub(crate) type Groups = Vec<Vec<Entry>>;

/// Whether `bytes` have a header of log file `no`.
///
/// # Errors
/// The same as at the start of a server.
pub(crate) fn log_header(no: u32, bytes: &[u8]) -> Result<bool> {
    Header::parse(no, bytes).map(|header| header.is_some())
}

/// Decodes the frame at `at` in `file`, of any log. Returns its length, and its groups or why they
/// cannot be decoded. `None` if there is no intact frame.
pub(crate) fn frame(
    file: &Bytes,
    at: usize,
) -> Option<(usize, std::result::Result<Groups, String>)> {
    let found = frame::parse_any(file.get(at..)?).ok()?;
    let mut groups = Groups::new();
    let body = at + HEADER_LEN..at + found.len;
    let decoded = group::decode(file, body, found.header.groups, &mut |number, entry| {
        let data = entry.data.map(|(head, placed)| {
            let end = placed.position as usize + placed.len as usize;
            let payload = file.slice(end - placed.payload_len as usize..end);
            let (stream, offset, record) = (head.stream, head.offset, head.record);
            Data { stream, offset, record, lens: head.lens, payload, time: head.time }
        });
        groups.resize_with(number as usize + 1, Vec::new);
        groups[number as usize].push(Entry {
            shard: entry.shard,
            encoded: entry.meta.into(),
            data,
        });
        Ok(())
    });
    Some((found.len, decoded.map(|()| groups)))
}

/// Encodes `groups` as a frame. Returns it with the size that was computed for its groups.
pub(crate) fn write_frame(groups: &Groups) -> (Vec<u8>, u64) {
    let (mut bytes, mut placed, mut room) = (vec![0; HEADER_LEN], Vec::new(), 0);
    for entries in groups {
        group::check(entries);
        room += group::measure(entries).body;
        group::encode(entries, &mut bytes, &mut placed);
    }
    let narrow = |len: usize| u32::try_from(len).expect("a fuzzed frame is small");
    let header = frame::Header {
        log_id: 1,
        slot: 0,
        prev_crc: 0,
        first_lsn: Lsn(1),
        groups: narrow(groups.len()),
        body_len: narrow(bytes.len() - HEADER_LEN),
        time: NodeTime(1),
        seal: false,
    };
    frame::finish(&mut bytes, &header);
    (bytes, room)
}

/// Number of entries in the footer of log file `no`.
///
/// # Errors
/// The same as for a read.
pub(crate) fn footer(no: u32, bytes: &[u8]) -> Result<usize> {
    let file = file_of(bytes);
    let table = Table::load(no, &*file)?;
    let mut items = 0;
    for entry in &table.streams {
        items += table.load_items(entry, &*file)?.len();
        table.find(entry.stream);
    }
    Ok(items)
}

/// Number of blocks in segment `no`. Parses everything that a read parses.
///
/// # Errors
/// The same as for a read.
pub(crate) fn segment(no: u32, bytes: &[u8]) -> Result<usize> {
    segment::check_header(no, None, bytes)?;
    let file = file_of(bytes);
    let directory = Directory::load(no, &*file)?;
    let mut blocks = 0;
    for number in 0..directory.pages() {
        let page = directory.load_page(number, &*file)?;
        for run in page.iter() {
            directory.page_of(run.stream, run.files[0]);
            segment::find(&page, run.stream, run.files[1]);
            let items = directory.load_items(run, &*file)?;
            for at in 0..items.len() {
                let start = directory.heads_at() as usize + run.heads_at as usize;
                let head = segment::head_len(run, &items, at)
                    .and_then(|_len| bytes.get(start + items[at].head as usize..));
                blocks += usize::from(head.and_then(Head::parse).is_some());
            }
        }
    }
    Ok(blocks)
}

/// Decodes a manifest and encodes it again.
///
/// # Errors
/// The same as at the start of a server.
pub(crate) fn manifest(bytes: &[u8]) -> Result<Vec<u8>> {
    Manifest::decode(bytes).map(|manifest| manifest.encode())
}

/// Opens `bytes` as a blob.
///
/// # Errors
/// The same as for a read.
pub(crate) fn blob(id: BlobId, bytes: &[u8]) -> Result<BlobReader> {
    BlobReader::load(id, file_of(bytes))
}

fn file_of(bytes: &[u8]) -> Arc<dyn DiskFile> {
    let file = MemDisk::new().create("file").expect("a disk without a limit has room");
    file.write_at(bytes, 0).expect("a disk without a limit has room");
    file
}
