//! Readers overwrite redacted ranges, wherever the bytes come from, and change nothing else.

use headwater_core::ids::{Masks, Offset};
use headwater_format::codec::CHUNK_BYTES;
use headwater_storage::{MemDisk, NeededData, Options};

use crate::support::*;

/// Short messages that readers join, messages that fill blocks, and one that is read in parts.
fn fill(store: &TestStore) -> Model {
    let mut model = Model::default();
    let lens = [[10; 30].as_slice(), &[90_000; 6], &[700_000, 10]].concat();
    for (seed, len) in (0..).zip(lens) {
        append(store, &mut model, stream(1, 1), &[message(seed, len)]);
    }
    model
}

/// Masks before, behind and across the ends of messages and of their checksummed parts.
fn masks_at_edges(model: &Model) -> Masks {
    let (mut edges, mut start) = (Vec::new(), 0);
    for message in model.messages(stream(1, 1)) {
        edges.extend((start..start + message.len() as u64).step_by(CHUNK_BYTES));
        start += message.len() as u64;
    }
    let sides = [(0, 1), (1, 0), (2, 3), (0, 0)].into_iter().cycle();
    let around = |(edge, (before, behind))| Offset(edge - before)..Offset(edge + behind);
    edges.into_iter().zip(sides).chain([(start, (1, 0))]).map(around).collect()
}

fn check(store: &TestStore, model: &Model, masks: &Masks) {
    let (id, tail) = (stream(1, 1), model.tail(stream(1, 1)));
    for from in [0, 20, 300, 540_300].map(Offset) {
        let mut reader = store.read(id, None, from, tail);
        reader.mask(masks);
        let masked = chunks(&mut reader).unwrap();
        // This read comes second, so it also shows that no cache was changed.
        let mut expected = chunks(&mut store.read(id, None, from, tail)).unwrap();
        for chunk in &mut expected {
            let mut bytes = chunk.bytes.to_vec();
            masks.apply(chunk.offset, &mut bytes);
            chunk.bytes = bytes.into();
        }
        assert!(masked == expected, "from {from}");
    }
    check_all(store, model).unwrap();
}

#[test]
fn masks_at_the_edges_of_chunks_and_blocks_apply_to_caches_log_files_and_segments() {
    for tail_cache_bytes in [0, 8 << 20] {
        let disk = MemDisk::new();
        let options = Options { log_file_bytes: 2 << 20, tail_cache_bytes, ..small() };
        let (store, _) = open_with(&disk, 1, options.clone()).unwrap();
        let model = fill(&store);
        let masks = masks_at_edges(&model);
        check(&store, &model, &masks);

        drop(store);
        let (store, _) = open_with(&disk, 2, options).unwrap();
        save(&store);
        store.begin_rewrite();
        while store.compact(&|_, start, _| NeededData::starting_at(Some(start), true)).unwrap() {}
        assert!(disk.contents().iter().any(|(path, _)| path.contains(".seg")));
        check(&store, &model, &masks);
    }
}

#[test]
fn no_file_range_is_sent_while_a_mask_is_ahead() {
    let options = Options { log_file_bytes: 2 << 20, ..small() };
    let (store, _) = open_with(&MemDisk::new(), 1, options).unwrap();
    let (id, tail) = (stream(1, 1), fill(&store).tail(stream(1, 1)));
    let masks: Masks = std::iter::once(Offset(100_000)..Offset(100_001)).collect();
    let has_file_range = |from| {
        let mut reader = store.read(id, None, Offset(from), tail).bytes_only();
        reader.mask(&masks);
        reader.next_file_range().is_some()
    };
    assert_eq!([300, 100_000, 100_001].map(has_file_range), [false, false, true]);
}
