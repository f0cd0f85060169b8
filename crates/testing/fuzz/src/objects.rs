//! The target for the objects of a store.

use headwater_remote::Position;
use headwater_remote::layout::{
    Body, FileName, Heartbeat, PAGE_BYTES, Pages, Slot, UnusedBlobs, Version,
};

use crate::fixup;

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
    if let Ok(heartbeat) = Heartbeat::decode("", &object) {
        assert_eq!(Heartbeat::decode("", &heartbeat.encode()).ok(), Some(heartbeat));
    }
    if let Ok(unused) = UnusedBlobs::decode("", &object) {
        assert_eq!(UnusedBlobs::decode("", &unused.encode()).ok(), Some(unused));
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
}

/// The input as a file: its pages are accepted only intact and in their place.
fn pages(data: &[u8]) {
    let Some(last) = data.last() else { return };
    let (name, file_len) = (FileName::Segment(1, 1), data.len() as u64);
    let decode = |name: FileName, it: &[u8]| name.decode(1, 0..file_len.div_ceil(PAGE_BYTES), it);
    drop(decode(name, data));
    let pages = Pages { data: data.to_vec(), file_len };
    let mut stored = name.encode(1, 0, &pages);
    assert_eq!(decode(name, &stored), Some(pages));
    assert_eq!(decode(FileName::Segment(2, 1), &stored), None);
    let at = usize::from(*last) * stored.len() / 256;
    assert_eq!(decode(name, &stored[..at]), None);
    stored[at] ^= 1;
    assert_eq!(decode(name, &stored), None);
}
