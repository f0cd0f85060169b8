//! Rules and the data directory: disk space, verification and backups.

use headwater_offline_commands as offline;

use super::snapshots::{check_trimmed, trimmed};
use super::{Log, RULE, set_rule};
use crate::clock::eventually_as_time_passes;
use crate::support::{Headwater, directory, get, put};

const MIB: u64 = 1024 * 1024;

#[test]
fn the_disk_space_of_discarded_messages_is_freed() {
    let mut log = Log::new("none", &[]);
    log.server.restart_with(|config| config.log_file_bytes = MIB);
    // Each log file also has messages that are kept.
    for _ in 0..64 {
        log.append(&[&"x".repeat(256 * 1024)]);
        log.server.write("kept", "k");
    }
    log.append(&["newest"]);
    // Files in the tail cache, the newest 64 MiB, are not compacted. A restart empties it.
    log.server.restart();
    let used = || log.server.file_sizes().iter().sum::<u64>();
    assert!(used() > 16 * MIB);
    log.server.send(set_rule("/demo/log", "max-bytes=1KiB")).expect(204);
    log.after(0);
    eventually_as_time_passes(&log.clock, "the space is freed", || used() < 4 * MIB);
    log.server.restart();
    assert_eq!(log.keeps("newest").content("/demo/kept"), "k".repeat(64));
}

#[test]
fn more_streams_than_one_step_takes_are_all_trimmed() {
    let log = Log::new("none", &[]);
    let create = |no| put(format!("/demo/s{no}")).header(RULE, "max-messages=1").json("[1,2]");
    log.server.create_all((0..300).map(create));
    let listing = log.after(0).server.send(get("/demo/streams?prefix=s")).value();
    let streams = listing["streams"].as_array().unwrap();
    assert_eq!(streams.iter().filter(|stream| stream["retained_offset"] == 2).count(), 300);
}

#[test]
fn a_snapshot_without_a_file_is_verified_backed_up_and_restored() {
    let Log { mut server, clock } = trimmed();
    let (data, backup, restored) = (server.config().data_dir, directory(), directory());
    offline::backup(&data, &backup, false).unwrap();
    assert_eq!(offline::verify(&backup).unwrap().worst(), None);
    server.restart_from_checkpoint();
    server.restart_after(|| assert_eq!(offline::verify(&data).unwrap().worst(), None));
    offline::restore(&backup, &restored, true).unwrap();
    offline::go_live(&restored).unwrap();
    std::fs::remove_dir_all(backup).unwrap();

    let server = Headwater::at_with(clock.clone(), |config| config.data_dir = restored);
    check_trimmed(&server, "/demo/log");
    server.write("log", "d");
    Log { server, clock }.after(0).keeps("d");
}
