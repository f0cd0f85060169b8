//! The times of records (`protocol.md` §18.3).

use headwater_engine::clock::Clock as _;
use serde_json::Value;

use crate::clock::{eventually_as_time_passes, manual_clock};
use crate::support::{Headwater, delete, get, put};

fn times(server: &Headwater, target: &str) -> Vec<Value> {
    let read = get(target).header("Accept", "application/vnd.durable-stream-records+ndjson");
    let time = |line| serde_json::from_str::<Value>(line).unwrap()["time_ms"].take();
    let page = server.send(read).expect(200);
    page.text().lines().map(time).collect()
}

#[test]
fn a_record_keeps_the_time_of_its_append_in_the_log_in_segments_and_in_forks() {
    let clock = manual_clock();
    let mut server = Headwater::at(clock.clone());
    server.restart_with(|config| {
        config.replay_bytes_max = Some(64 << 10);
        config.read_page_bytes = 4 << 20;
    });
    server.create("/demo/a", "application/json", "0");
    server.create("/demo/waste", "text/plain", "");
    let mut expected = vec![clock.wall().0];
    // Blocks of segments end inside appends, and one message needs several reads.
    for (count, len) in [(1, 1), (700, 1), (700, 1), (1, 600_000), (1, 1), (3, 1)].repeat(2) {
        clock.pass(7);
        let messages = Value::from(vec!["x".repeat(len); count]);
        server.append("/demo/a", "application/json", messages.to_string());
        expected.extend([clock.wall().0].repeat(count));
        server.append("/demo/waste", "text/plain", "x".repeat(100_000));
    }
    server.send(put("/demo/fork").header("Stream-Forked-From", "/demo/a")).expect(201);
    let check = |server: &Headwater| {
        assert!(times(server, "/demo/a?times=true") == expected);
        assert!(times(server, "/demo/fork?times=true&record=1100") == expected[1_100..]);
        assert!(times(server, "/demo/a").iter().all(Value::is_null));
    };
    check(&server);

    server.restart_with(|config| config.log_file_bytes = 64 << 10);
    check(&server);
    let log = server.config().data_dir.join("log/0000000002.log");
    assert!(log.metadata().unwrap().len() > 2_400_000, "it has all messages");
    // A file is compacted after a checkpoint, if as many bytes were freed as a new log file has.
    server.append("/demo/waste", "text/plain", "x".repeat(100_000));
    server.send(delete("/demo/waste")).expect(204);
    eventually_as_time_passes(&clock, "segments have replaced the log", || !log.exists());
    server.restart();
    check(&server);
}
