//! Log files: frames, groups, entries and their effect on the core, footers, and whole files.

use bytes::Bytes;
use headwater_core::entry::Entry as Meaning;
use headwater_core::ids::Lsn;
use headwater_core::state::State;

use crate::decoders::{Groups, footer, frame, log_header, write_frame};
use crate::fixup;
use crate::input::Input;
use crate::scan::{scan, whole};

/// Bytes before the first frame.
const HEADER_BYTES: usize = 60;

/// Number in the file's header.
const NUMBER: u32 = 1;

/// Input: a flag for recomputed checksums, then a log file.
pub(crate) fn run(data: &[u8]) {
    let mut input = Input::new(data);
    let fixes_checksums = input.byte() & 1 == 1;
    let mut file = input.rest().to_vec();
    if fixes_checksums {
        fixup::log(&mut file, None);
    }
    scan("log/0000000001.log", &file);
    // Both may fail but must not panic.
    drop((log_header(NUMBER, &file), footer(NUMBER, &file)));
    let file = Bytes::from(file);
    let mut at = HEADER_BYTES;
    while let Some((len, groups)) = frame(&file, at) {
        if let Ok(groups) = groups {
            round_trip(&groups);
            apply(&groups);
        }
        at += len;
    }
}

/// Decoded groups must encode to the computed size, and decode to the same groups.
fn round_trip(groups: &Groups) {
    if groups.is_empty() || groups.iter().any(Vec::is_empty) {
        return;
    }
    let (written, room) = write_frame(groups);
    let (len, again) = frame(&Bytes::from(written.clone()), 0).expect("a frame that was written");
    assert_eq!(len, written.len());
    assert_eq!(again.as_ref(), Ok(groups));
    assert_eq!(room, written.len() as u64 - 72, "the room that was reserved");
}

/// The core must accept any entries in any order. The image of the resulting state must be valid.
fn apply(groups: &Groups) {
    let decoded = groups.iter().flatten().map(|entry| Meaning::decode(&entry.encoded));
    let meanings: Vec<Meaning> = decoded.filter_map(Result::ok).collect();
    let Some(shard) = meanings.first().map(Meaning::shard) else { return };
    let mut state = State::new(shard);
    for (lsn, meaning) in (1..).map(Lsn).zip(&meanings) {
        assert_eq!(Meaning::decode(&meaning.encode()).as_ref(), Ok(meaning));
        if meaning.shard() == shard {
            state.apply(meaning);
            state.mark(meaning, lsn);
        }
    }
    whole(&state);
}
