//! Many short appends in the tail cache are read as few chunks.

use headwater_core::ids::Offset;
use headwater_storage::{MemDisk, Options};
use headwater_testkit::Rng;

use crate::support::*;

#[test]
fn a_cached_chat_takes_one_chunk_for_each_1024_appends() {
    let options = Options { log_file_bytes: 1 << 20, ..small() };
    let (store, _) = open_with(&MemDisk::new(), 1, options).unwrap();
    let mut model = Model::default();
    let id = stream(1, 1);
    for no in 0..1_100 {
        append(&store, &mut model, id, &[message(no, 20)]);
    }
    let read = chunks(&mut store.read(id, None, Offset::ZERO, model.tail(id))).unwrap();
    assert!(read.iter().map(|chunk| chunk.ends.len()).eq([1_024, 76]));
    check_all(&store, &model).unwrap();
}

#[test]
fn any_range_of_mixed_appends_is_read_across_files_and_the_start_of_the_cache() {
    let mut rng = Rng::new(1);
    let options = Options { tail_cache_bytes: 100 << 10, ..small() };
    let (store, _) = open_with(&MemDisk::new(), 1, options).unwrap();
    let mut model = Model::default();
    let id = stream(1, 0);
    for no in 0..1_000 {
        let len = if rng.one_in(100) { 5_000 } else { 1 + rng.below(30) as usize };
        let messages = vec![message(no, len); if rng.one_in(40) { 3 } else { 1 }];
        append(&store, &mut model, stream(1, rng.below(2)), &messages);
        maintenance(&store);
    }
    let messages = model.messages(id);
    for _ in 0..100 {
        let mut records = [(); 2].map(|()| rng.below(messages.len() as u64 + 1) as usize);
        records.sort_unstable();
        let [from, to] = records.map(|record| Offset(messages[..record].concat().len() as u64));
        check_range(&mut store.read(id, None, from, to), messages, from, to).unwrap();
        let read = chunks(&mut store.read(id, None, from, to).bytes_only()).unwrap();
        let bytes: Vec<_> = read.iter().map(|chunk| &chunk.bytes[..]).collect();
        assert!(bytes.concat() == messages[records[0]..records[1]].concat());
    }
}
