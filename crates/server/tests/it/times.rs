//! The times of records (`protocol.md` §18.3).

use headwater_engine::clock::Clock as _;
use serde_json::{Value, json};

use crate::clock::{eventually_as_time_passes, manual_clock};
use crate::support::{Headwater, Request, Sse, delete, get, offset, post, put};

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
        let many = server.send(read_many("times=true", json!({ "fork": "-1" }))).value();
        assert!(many["streams"][0]["times"] == json!(expected));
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

fn read_many(query: &str, streams: impl Into<Value>) -> Request {
    post(format!("/-/read/demo?{query}")).json(json!({ "streams": streams.into() }).to_string())
}

#[test]
fn a_read_of_many_streams_has_the_time_of_each_json_message_on_request() {
    let clock = manual_clock();
    let server = Headwater::at(clock.clone());
    let start = clock.wall().0;
    server.create("/demo/a", "application/json", "[1,2]");
    server.create("/demo/text", "text/plain", "x");
    clock.pass(7);
    server.append("/demo/a", "application/json", "3");
    let fork = put("/demo/fork").header("Stream-Forked-From", "/demo/a");
    server.send(fork.header("Stream-Fork-Offset", offset(2))).expect(201);
    clock.pass(7);
    server.append("/demo/fork", "application/json", "[4,5]");
    let streams = json!({ "a": offset(2), "fork": "-1", "missing": "-1", "text": "-1" });
    let times = |query| {
        let page = server.send(read_many(query, streams.clone())).expect(200).value();
        let streams = page["streams"].as_array().unwrap();
        streams.iter().map(|it| it["times"].clone()).collect::<Value>()
    };
    let expected = json!([[start, start + 7], [start, start + 14, start + 14], null, null]);
    assert_eq!(times("times=true"), expected);
    assert_eq!(times("times=true&live=long-poll"), expected);
    assert_eq!(times(""), json!([null, null, null, null]));
    let at_tail = server.send(read_many("times=true", json!({ "a": "now" }))).value();
    assert_eq!(at_tail["streams"][0]["times"], json!([]));
}

#[test]
fn times_count_towards_the_sizes_of_pages_and_events() {
    const MESSAGES: usize = 20_000;
    let server = Headwater::with(|config| config.read_page_bytes = 64 << 10);
    server.create("/demo/a", "application/json", json!(vec![0; MESSAGES]).to_string());
    let page = server.send(read_many("times=true", json!({ "a": "-1" }))).expect(200);
    assert!(page.text().len() <= 2 * (64 << 10), "{}", page.text().len());
    let request = read_many("times=true&live=sse", json!({ "a": "-1" }));
    let (mut sse, mut received) = (Sse::open_with(server.connect(), &request), 0);
    while received < MESSAGES {
        let data = sse.next().unwrap().data;
        assert!(data.len() <= 32 << 10, "{}", data.len());
        let entry = serde_json::from_str::<Value>(&data).unwrap()["streams"][0].take();
        let [messages, times] = ["messages", "times"].map(|it| entry[it].as_array().unwrap());
        assert_eq!(messages.len(), times.len());
        assert!(times.iter().all(Value::is_u64));
        received += messages.len();
    }
}
