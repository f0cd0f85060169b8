//! The target for the objects of a store.

use headwater_replication::Position;
use headwater_replication::layout::{
    Body, FileName, Heartbeat, Member, NodeSettings, OpenSplit, PAGE_BYTES, PART_BYTES, Pages,
    Part, SegmentList, Slot, UnusedBlobs, Version,
};

use crate::fixup;

const STORE_ID: u128 = 1;
const NAME: FileName = FileName::Segment(1, 1);
const PART_MAGIC: &[u8] = b"HWATRPRT";

/// The input is an object, a key, or a directory's position. The checksum at its end is recomputed
/// for the small objects.
pub(crate) fn run(data: &[u8]) {
    let mut object = data.to_vec();
    fixup::whole(&mut object);
    for version in (0..8).filter_map(|number| Version::decode(number, &object).ok()) {
        assert_eq!(Version::decode(version.number, &version.encode()).ok(), Some(version));
    }
    if let Ok(body) = Body::decode("", &object) {
        let again = Body::decode("", &body.encode()).expect("an encoded body is valid");
        assert_eq!((again.encode(), again.files), (body.encode(), body.files));
    }
    if let Ok(list) = SegmentList::decode("", &object) {
        assert_eq!(SegmentList::decode("", &list.encode()).ok(), Some(list));
    }
    if let Ok(heartbeat) = Heartbeat::decode("", &object) {
        assert_eq!(Heartbeat::decode("", &heartbeat.encode()).ok(), Some(heartbeat));
    }
    if let Ok(member) = Member::decode("", &object) {
        assert_eq!(Member::decode("", &member.encode()).ok(), Some(member));
    }
    if let Ok(settings) = NodeSettings::decode("", &object) {
        assert_eq!(NodeSettings::decode("", &settings.encode()).ok(), Some(settings));
    }
    if let Ok(unused) = UnusedBlobs::decode("", &object) {
        assert_eq!(UnusedBlobs::decode("", &unused.encode()).ok(), Some(unused));
    }
    if let Ok(split) = OpenSplit::decode(&object) {
        assert_eq!(OpenSplit::decode(&split.encode()).ok(), Some(split));
    }
    for bytes in [data, &object] {
        assert!(Slot::decode("", bytes).ok().is_none_or(|slot| slot.encode() == bytes));
    }
    if let Some((name, part)) = FileName::of_key(&String::from_utf8_lossy(data)) {
        assert_eq!(name.key(part).as_bytes(), data);
    }
    let position = Position::parse(data);
    assert_eq!(Position::parse(position.to_string().as_bytes()), position);
    pages(data);
    frame(data);
    index(data);
}

/// The input as a file: its pages are accepted only intact and in their place.
fn pages(data: &[u8]) {
    let Some(last) = data.last() else { return };
    let data = &data[..data.len().min(usize::try_from(PART_BYTES).expect("a part fits in memory"))];
    let (part, file_len) = (Part::new(STORE_ID, NAME, 0), data.len() as u64);
    drop(part.check(data));
    let mut object = part.encode(&Pages { data: data.to_vec(), file_len });
    let checked = part.check(&object);
    assert_eq!(
        (&*checked.data, checked.file_len, checked.damaged_at),
        (data, Some(file_len), None)
    );
    assert_eq!(Part::new(STORE_ID, FileName::Segment(2, 1), 0).check(&object).file_len, None);
    let at = usize::from(*last) * object.len() / 256;
    assert!(part.check(&object[..at]).damaged_at.is_some());
    object[at] ^= 1;
    assert!(part.check(&object).damaged_at.is_some());
}

/// The input as the length of a file (2) and its one page, with valid checksums: no zstd frame
/// gives another length.
fn frame(data: &[u8]) {
    let Some((len, page)) = data.split_first_chunk() else { return };
    let Ok(page_len) = u16::try_from(page.len()) else { return };
    let file_len = u64::from(u16::from_le_bytes(*len)) % PAGE_BYTES + 1;
    let index = with_crc(&[PART_MAGIC, &file_len.to_le_bytes(), &page_len.to_le_bytes()].concat());
    let object = [&*index, &with_crc(page), &index].concat();
    let checked = Part::new(STORE_ID, NAME, 0).check(&object);
    assert_eq!(checked.data.len() as u64, if checked.damaged_at.is_none() { file_len } else { 0 });
}

/// The input as the fields of an index with a valid checksum: its pages stay inside a part.
fn index(data: &[u8]) {
    let part = Part::new(STORE_ID, NAME, 0);
    let object = with_crc(&[PART_MAGIC, data].concat());
    drop(part.check(&object));
    if let Some((layout, file_len)) =
        part.layout(&object).and_then(|it| Some((it.clone(), it.file_len()?)))
    {
        assert!(layout.object_len(file_len) <= part.prefix(part.pages().end).end);
    }
}

/// Adds the checksum of the first page, which is also that of the first index.
fn with_crc(bytes: &[u8]) -> Vec<u8> {
    let place = [&STORE_ID.to_le_bytes()[..], NAME.key(0).as_bytes(), &[0; 8]].concat();
    [bytes, &crc32c::crc32c_append(crc32c::crc32c(&place), bytes).to_le_bytes()].concat()
}
