//! Idle temporary producers make room when the memory is full (`protocol.md` §8).

use headwater_engine::clock::ManualClock;
use serde_json::{Value, json};

use crate::clock::{MINUTE, manual_clock};
use crate::support::{Headwater, column, get, head, post, put};

/// Streams get 1.25 MiB of this, which about 3,000 producers with long ids fill.
const MEMORY: u64 = 16 << 20;

fn small_server() -> (Headwater, ManualClock) {
    let clock = manual_clock();
    let server = Headwater::at_with(clock.clone(), |config| config.memory_limit = Some(MEMORY));
    server.send(put("/other")).expect(201);
    (server, clock)
}

fn statuses(server: &Headwater, appends: &[Value]) -> Vec<Value> {
    let request = post("/-/append/demo").json(json!({ "appends": appends }).to_string());
    let answer = server.send(request).expect(200).value();
    answer["results"].as_array().unwrap().iter().map(|result| result["status"].clone()).collect()
}

/// Sends the appends with the numbers from 0 on, until the memory refuses one.
fn fill(server: &Headwater, append: impl Fn(usize) -> Value) {
    let is_refused = |hundred: usize| {
        let appends: Vec<_> = (100 * hundred..100 * (hundred + 1)).map(&append).collect();
        statuses(server, &appends).contains(&json!(507))
    };
    assert!((0..100).any(is_refused));
}

fn run_id(number: usize) -> String {
    format!("hw-tmp-{number:0200}")
}

/// What a run of `headwater append --lines` leaves.
fn run(stream: &str, number: usize) -> Value {
    let producer = json!({ "id": run_id(number), "epoch": 0, "seq": 0 });
    json!({ "stream": stream, "create": true, "messages": [number], "producer": producer })
}

/// Fills the memory with producers of `/demo/log`.
fn fill_log(server: &Headwater) {
    fill(server, |number| run("log", number));
    server.send(put("/demo/refused")).problem(507, "MEMORY_FULL");
}

fn producers(server: &Headwater, path: &str) -> Vec<String> {
    let listed = server.send(get(format!("{path}/producers"))).expect(200).value();
    column(&listed["producers"], "producer_id").into_iter().map(str::to_owned).collect()
}

#[test]
fn each_kind_of_write_gets_the_memory_of_idle_producers() {
    let create = json!({ "stream": "new", "create": true });
    let atomic = json!({ "appends": [create], "atomic": true });
    let writes = [
        (put("/other/new"), 201),
        (put("/demo/fork").header("Stream-Forked-From", "/demo/quiet"), 201),
        (post("/-/append/demo").json(atomic.to_string()), 200),
        (post("/demo/quiet").producer("key", 0, 0).json("1"), 200),
        (put("/demo/quiet/attrs").json(r#"{"a":1}"#), 204),
        (put("/demo/quiet/snapshot?record=1").json("1"), 204),
    ];
    for (write, status) in writes {
        let (server, clock) = small_server();
        server.send(put("/demo/quiet").json("[0]")).expect(201);
        fill_log(&server);
        server.send(write.clone()).problem(507, "MEMORY_FULL");
        clock.pass(MINUTE);
        server.send(write).expect(status);
    }
}

#[test]
fn a_batch_and_the_appends_to_many_streams_get_that_memory_and_are_stored_once() {
    let (server, clock) = small_server();
    server.send(put("/demo/quiet").json("[]")).expect(201);
    fill_log(&server);
    clock.pass(MINUTE);
    let batch = post("/demo/quiet/append-batch").producer("key", 0, 0).json("\0\0\0\u{1}1");
    assert_eq!(server.send(batch).value()[0]["status"], 204);
    let plain = json!({ "stream": "quiet", "messages": [2] });
    assert_eq!(statuses(&server, &[plain, run("new", 0)]), [204, 201]);
    assert_eq!(server.send(head("/demo/quiet")).need("stream-record-next"), "2");
}

#[test]
fn the_retry_of_a_forgotten_producer_is_refused_even_after_restarts() {
    let (mut server, clock) = small_server();
    fill_log(&server);
    clock.pass(MINUTE);
    let before = server.send(head("/demo/log"));
    server.send(put("/demo/new")).expect(201);
    let check = |server: &Headwater| {
        let retry = |number| post("/demo/log?retry_age_ms=60000").producer(run_id(number), 0, 0);
        server.send(retry(0).json("0")).problem(409, "PRODUCER_FORGOTTEN");
        server.send(retry(2_000).json("0")).expect(204);
        let after = server.send(head("/demo/log"));
        assert_eq!(
            (after.need("etag"), after.next_offset()),
            (before.need("etag"), before.next_offset())
        );
    };
    check(&server);
    server.restart();
    check(&server);
    server.restart_from_checkpoint();
    check(&server);
}

#[test]
fn with_free_memory_idle_producers_stay() {
    let (server, clock) = small_server();
    assert_eq!(statuses(&server, &[run("log", 0), run("log", 1)]), [201, 200]);
    clock.pass(1_000 * MINUTE);
    assert_eq!(statuses(&server, &[run("log", 2), run("new", 0)]), [200, 201]);
    assert_eq!(producers(&server, "/demo/log"), [0, 1, 2].map(run_id));
}

#[test]
fn the_bucket_with_the_most_producers_loses_them_first() {
    let (server, clock) = small_server();
    server.send(put("/other/doc").json("[]")).expect(201);
    server.send(post("/other/doc").producer("hw-tmp-oldest", 0, 0).json("1")).expect(200);
    clock.pass(MINUTE);
    fill_log(&server);
    // The refused writes have found no other idle producer.
    server.send(post("/other/doc").producer("hw-tmp-again", 0, 0).json("2")).expect(200);
    clock.pass(MINUTE);
    server.send(put("/demo/new")).expect(201);
    assert_eq!(producers(&server, "/other/doc"), ["hw-tmp-again"]);
}

#[test]
fn a_stream_that_has_lost_its_producers_still_takes_one_at_a_time() {
    let (server, clock) = small_server();
    assert_eq!(statuses(&server, &[run("doc", 0)]), [201]);
    clock.pass(MINUTE);
    let keyed = |number: usize| {
        let producer = json!({ "id": format!("{number:0200}"), "epoch": 0, "seq": 0 });
        json!({ "stream": "events", "create": true, "messages": [0], "producer": producer })
    };
    fill(&server, keyed);
    assert_eq!(producers(&server, "/demo/doc"), [""; 0]);
    assert_eq!(statuses(&server, &[run("doc", 1), run("doc", 2)]), [200, 507]);
    assert_eq!(producers(&server, "/demo/events")[0], format!("{:0200}", 0));
}

#[test]
fn closed_streams_keep_only_the_producer_that_has_closed_them() {
    let (server, clock) = small_server();
    let close = |number| {
        let mut append = run("chat", number);
        append["close"] = true.into();
        append
    };
    assert_eq!(statuses(&server, &[run("chat", 0), close(1)]), [201, 200]);
    clock.pass(MINUTE);
    fill_log(&server);
    assert_eq!(producers(&server, "/demo/chat"), [run_id(1)]);
    assert_eq!(statuses(&server, &[close(1), run("chat", 0)]), [204, 409]);
}
