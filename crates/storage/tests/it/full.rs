//! A full disk: what is refused, what goes on, and that it clears by itself.

use headwater_core::ids::NodeTime;
use headwater_storage::{Disk as _, Kind, MemDisk, Options, Use, group_bytes, room_for};
use proptest::prelude::*;

use crate::support::*;

const RESERVE: u64 = 1 << 20;

fn options() -> Options {
    Options { log_file_bytes: 256 << 10, disk_reserve: Some(RESERVE), ..Options::default() }
}

/// Appends until normal use is refused.
fn fill(store: &TestStore, model: &mut Model) {
    for n in 0.. {
        let group = [model.clone().append(stream(1, 1), &[message(n, 10_000)])];
        match store.reserve(group_bytes(&group), Use::Normal) {
            Ok(reservation) => {
                model.append(stream(1, 1), &[message(n, 10_000)]);
                store.enqueue(reservation, &group, n);
                commit(store);
                maintenance(store);
            }
            Err(error) => {
                assert_eq!(error.kind, Kind::Full, "{error}");
                return;
            }
        }
    }
}

#[test]
fn normal_use_stops_at_the_reserve_and_essential_use_continues() {
    let disk = MemDisk::with_capacity(4 << 20);
    let (store, _) = open_with(&disk, 1, options()).unwrap();
    let mut model = Model::default();
    fill(&store, &mut model);
    assert_eq!(store.reserve_bytes().unwrap(), RESERVE);
    let blob = store.blobs().create(headwater_core::ids::BlobId(1));
    assert_eq!(blob.err().unwrap().kind, Kind::Full);
    let mut essential = 0;
    while let Ok(reservation) = store.reserve(room_for(1_000, 0, 0), Use::Essential) {
        let entry = model.append(stream(2, 2), &[]);
        let entry =
            headwater_storage::Entry { data: None, encoded: vec![7; 1_000].into(), ..entry };
        store.enqueue(reservation, &[entry], 0);
        commit(&store);
        maintenance(&store);
        essential += 1_000;
    }
    model.streams.remove(&stream(2, 2));
    assert!(essential > RESERVE / 2, "only {essential} bytes of the reserve were used");
    check_all(&store, &model).unwrap();
    disk.set_capacity(8 << 20);
    append(&store, &mut model, stream(1, 1), &[message(1, 10_000)]);
    drop(store);
    disk.set_capacity(0);
    let (store, _) = open_with(&disk, 2, options()).unwrap();
    check_all(&store, &model).unwrap();
    assert_eq!(store.reserve(100, Use::Essential).err().unwrap().kind, Kind::Full);
    disk.set_capacity(8 << 20);
    append(&store, &mut model, stream(1, 1), &[message(2, 10_000)]);
    check_all(&store, &model).unwrap();
}

#[test]
fn reserved_groups_can_be_written_on_a_full_disk() {
    let disk = MemDisk::with_capacity(4 << 20);
    let (store, _) = open_with(&disk, 1, options()).unwrap();
    let mut model = Model::default();
    let mut reservations = Vec::new();
    let bytes = room_for(100, 1, 90_000);
    loop {
        match store.reserve(bytes, Use::Normal) {
            Ok(reservation) => reservations.push(reservation),
            Err(error) if error.kind == Kind::Full => break,
            Err(error) => panic!("{error}"),
        }
    }
    // Each file that is allocated for them has room for all.
    assert!(reservations.len() > 5, "{} reservations", reservations.len());
    disk.set_capacity(0);
    for (n, reservation) in (0..).zip(reservations) {
        let group = [model.append(stream(1, n % 3), &[message(n, 90_000)])];
        store.enqueue(reservation, &group, n);
        if n % 4 == 0 {
            commit(&store);
        }
    }
    commit(&store);
    maintenance(&store);
    check_all(&store, &model).unwrap();
    store.seal(NodeTime(1)).unwrap();
}

/// With copy on write, or where blocks are shared, a log file's own room is not enough.
#[test]
fn a_full_copy_on_write_disk_refuses_only_new_data() {
    const DISK: u64 = 32 << 20;
    let disk = MemDisk::with_capacity(DISK).copying_on_write();
    // Others take all that is left.
    let fill = || disk.set_capacity(disk.capacity().unwrap() - disk.available().unwrap());
    let (store, _) = open_with(&disk, 1, options()).unwrap();
    let mut model = Model::default();
    for n in 0..20 {
        append(&store, &mut model, stream(1, 1), &[message(n, 1_000)]);
    }
    fill();
    let mut taken = 0;
    let error = loop {
        let group = [model.clone().append(stream(1, 1), &[message(taken, 1_000)])];
        match store.reserve(group_bytes(&group), Use::Normal) {
            Ok(reservation) => store.enqueue(reservation, &group, taken),
            Err(error) => break error,
        };
        assert_eq!(commit(&store).len(), 1, "what was accepted is written");
        model.append(stream(1, 1), &[message(taken, 1_000)]);
        taken += 1;
    };
    assert_eq!(error.kind, Kind::Full);
    assert_eq!(store.check_writable().unwrap_err().kind, Kind::Full);
    let last = [model.append(stream(1, 2), &[message(1, 1_000)])];
    let reservation = store.reserve(group_bytes(&last), Use::Essential).unwrap();
    store.enqueue(reservation, &last, 0);
    assert_eq!(commit(&store).len(), 1, "what frees room goes on");
    check_all(&store, &model).unwrap();
    drop(store);
    fill();
    let (store, _) = open_with(&disk, 2, options()).unwrap();
    check_all(&store, &model).unwrap();
    assert_eq!(store.reserve(100, Use::Essential).err().unwrap().kind, Kind::Full);
    disk.set_capacity(DISK);
    maintenance(&store);
    append(&store, &mut model, stream(1, 1), &[message(1, 1_000)]);
    drop(store);
    let (store, _) = open_with(&disk, 3, options()).unwrap();
    check_all(&store, &model).unwrap();
}

#[test]
fn check_writable_fails_only_while_the_disk_is_full() {
    let disk = MemDisk::with_capacity(4 << 20);
    let (store, _) = open_with(&disk, 1, options()).unwrap();
    let mut model = Model::default();
    store.check_writable().unwrap();
    fill(&store, &mut model);
    assert_eq!(store.check_writable().unwrap_err().kind, Kind::Full);
    disk.set_capacity(8 << 20);
    store.check_writable().unwrap();
}

#[test]
fn a_dropped_reservation_frees_its_capacity() {
    let disk = MemDisk::with_capacity(2 << 20);
    let (store, _) = open_with(&disk, 1, options()).unwrap();
    let mut reservations = Vec::new();
    while let Ok(reservation) = store.reserve(50_000, Use::Normal) {
        reservations.push(reservation);
    }
    reservations.pop();
    reservations.push(store.reserve(50_000, Use::Normal).unwrap());
    assert!(store.reserve(50_000, Use::Normal).is_err());
    drop(reservations);
    for _ in 0..200 {
        assert!(store.reserve(50_000, Use::Normal).is_ok());
    }
}

#[test]
fn a_group_larger_than_a_log_file_gets_a_file_of_its_size() {
    let disk = MemDisk::new();
    let (store, _) = open(&disk, 1);
    let mut model = Model::default();
    for n in 0..10 {
        append(&store, &mut model, stream(1, 1), &[message(n, 100)]);
        append(&store, &mut model, stream(1, 1), &[message(n, 100_000)]);
        maintenance(&store);
    }
    check_all(&store, &model).unwrap();
    drop(store);
    let (store, _) = open(&disk, 2);
    check_all(&store, &model).unwrap();
}

#[test]
fn the_estimate_counts_the_lengths_of_many_messages() {
    let messages = vec![message(1, 128); 5_000];
    let entry = Model::default().append(stream(1, 1), &messages);
    let bound = room_for(entry.encoded.len() as u64, 5_000, 5_000 * 128);
    assert!(group_bytes(&[entry]) <= bound);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn the_estimate_of_a_group_is_never_too_small(
        entries in proptest::collection::vec(
            (0usize..300, proptest::collection::vec(1usize..70_000, 0..6)),
            1..4,
        )
    ) {
        let mut model = Model::default();
        let mut bound = 0;
        let mut group = Vec::new();
        for (number, (meta_len, lens)) in (0..).zip(&entries) {
            let messages: Vec<_> = lens.iter().map(|len| message(7, *len)).collect();
            let mut entry = model.append(stream(1, number), &messages);
            if lens.is_empty() {
                entry.data = None;
            }
            entry.encoded = vec![1; *meta_len].into();
            let payload: usize = lens.iter().sum();
            bound += room_for(*meta_len as u64, lens.len() as u64, payload as u64);
            group.push(entry);
        }
        let exact = group_bytes(&group);
        prop_assert!(exact <= bound, "{exact} > {bound}");
        let (store, _) = open(&MemDisk::new(), 1);
        let reservation = store.reserve(exact, Use::Normal).unwrap();
        store.enqueue(reservation, &group, 0);
        commit(&store);
        model.streams.retain(|_, messages| !messages.is_empty());
        check_all(&store, &model).unwrap();
    }
}
