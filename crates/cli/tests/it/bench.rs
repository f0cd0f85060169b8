//! `headwater bench`: every work does what it says, tells it, and leaves nothing behind.

use std::io::{BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::thread;

use headwater_plain_http::Received;
use serde_json::Value;

use crate::defaults::metrics;
use crate::support::{
    Directory, Running, Server, eventually, finish, headwater, json, mock_listener, signal,
};

/// Runs a work with `--json` and returns what it told.
fn bench(server: &Server, args: &str) -> Value {
    bench_at(&server.url, args)
}

fn bench_at(url: &str, args: &str) -> Value {
    let args: Vec<&str> = args.split_whitespace().collect();
    let out = finish(headwater().arg("bench").args(&args).args(["--json", "--url", url])).ok();
    let report: Value = serde_json::from_str(&out).expect("one JSON object");
    assert_eq!(report["work"], args[0]);
    assert!(report["failed"].is_null() || report["failed"] == 0, "{report}");
    report
}

fn appended_messages(server: &Server) -> u64 {
    let metrics = metrics(server);
    let count =
        metrics.lines().find_map(|it| it.strip_prefix("headwater_appended_messages_total "));
    count.expect("the metric").parse().expect("a count")
}

/// Runs `append` until it has counted a response. On a busy machine, no fixed time ensures that.
fn bench_appends(server: &Server, flags: &str) -> Value {
    let before = appended_messages(server);
    let args = format!("bench append --connections 4 --seconds 600 --warm-up 0 --json {flags}");
    let bench = Running::start(server, &args.split(' ').collect::<Vec<_>>());
    // A connection sends its next request after a response, and a batch has at most ten messages.
    eventually("a connection appends again", || appended_messages(server) > before + 4 * 10);
    signal(&bench.child, "INT");
    let (code, stdout, stderr) = bench.end();
    assert_eq!(code, Some(130), "{stderr}");
    let report: Value = serde_json::from_slice(&stdout).expect("one JSON object");
    assert_eq!(report["failed"], 0, "{report}");
    report
}

#[track_caller]
fn positive(report: &Value, names: &[&str]) {
    for name in names {
        assert!(report[name].as_f64().is_some_and(|figure| figure > 0.0), "{name}: {report}");
    }
}

fn streams(server: &Server) -> String {
    server.run(&["ls", "--base"]).ok()
}

#[test]
fn appends_are_measured_one_by_one_in_batches_and_at_a_rate() {
    let directory = Directory::new();
    let server = Server::start(&directory, &[]);
    // One append of this size suffices for a rate that is not rounded to zero.
    let report = bench_appends(&server, "--streams 3 --size 100000");
    positive(&report, &["appends", "appends_per_s", "mb_per_s", "p50_ms", "p999_ms", "max_ms"]);
    let report = bench_appends(&server, "--streams 3 --content-type application/json");
    positive(&report, &["appends"]);
    let report = bench_appends(&server, "--streams 3 --batch 10");
    let batches = report["appends"].as_u64().expect("a count");
    assert!(batches > 0 && batches.is_multiple_of(10), "{report}");

    let short = "--connections 4 --streams 3 --seconds 1 --warm-up 0.1";
    let report = bench(&server, &format!("open-loop {short} --rate 200"));
    // All that were due in the window, one more or less at its edges.
    let appends = report["appends"].as_u64().expect("a count");
    assert!((199..=201).contains(&appends), "{report}");
    assert_eq!(streams(&server), "", "nothing is left behind");
}

#[test]
fn the_check_flag_verifies_the_observed_history() {
    let directory = Directory::new();
    let server = Server::start(&directory, &["--read-page-size", "4KiB"]);
    let short = "--connections 8 --streams 3 --seconds 1 --warm-up 0.1 --size 100 --check";
    for content in ["application/octet-stream", "application/json"] {
        let report = bench(&server, &format!("append {short} --content-type {content}"));
        let (checked, appends) = (report["checked_events"].as_u64(), report["appends"].as_u64());
        assert!(checked > appends && appends > Some(0), "{report}");
    }
    let report =
        bench(&server, "fan-out --readers 10 --rate 50 --seconds 0.4 --warm-up 0.1 --check");
    let (checked, deliveries) = (report["checked_events"].as_u64(), report["deliveries"].as_u64());
    assert!(checked >= deliveries && deliveries > Some(0), "{report}");
}

#[test]
fn fan_out_delivers_every_message_once() {
    let directory = Directory::new();
    let server = Server::start(&directory, &[]);
    let report = bench(&server, "fan-out --readers 20 --rate 50 --seconds 0.4 --warm-up 0.1");
    assert_eq!((&report["lost"], &report["doubled"]), (&0.into(), &0.into()), "{report}");
    assert_eq!(report["reconnects"], 0, "{report}");
    // Every message that was due in the window, by every reader.
    let deliveries = report["deliveries"].as_u64().expect("a count");
    assert!((19 * 20..=21 * 20).contains(&deliveries), "{report}");
    assert_eq!(streams(&server), "");
}

/// Five writers, each with two readers.
const SEVERAL_STREAMS: &str = "fan-out --streams 5 --readers 2 --rate 50 --seconds 0.4 --warm-up 0";

#[track_caller]
fn assert_each_of_two_readers_got_all(report: &Value) {
    assert_eq!((&report["lost"], &report["doubled"]), (&0.into(), &0.into()), "{report}");
    let count = |name: &str| report[name].as_u64().expect("a count");
    assert!((19 * 5..=21 * 5).contains(&count("written")), "{report}");
    assert_eq!(count("deliveries"), 2 * count("written"), "{report}");
}

#[test]
fn fan_out_has_a_writer_and_readers_for_each_stream() {
    let directory = Directory::new();
    let server = Server::start(&directory, &[]);
    assert_each_of_two_readers_got_all(&bench(&server, &format!("{SEVERAL_STREAMS} --check")));
    assert_eq!(streams(&server), "");
}

/// Requests that do not divide the streams of a connection evenly.
const APPEND_MANY: &str = "append-many --connections 2 --streams 25 --batch 10 --warm-up 0";

#[test]
fn append_many_writes_to_the_streams_of_a_bucket() {
    let directory = Directory::new();
    let server = Server::start(&directory, &["--bucket", "demo"]);
    let report = bench_at(&format!("{}/demo", server.url), &format!("{APPEND_MANY} --seconds 2"));
    let appends = report["appends"].as_u64().expect("a count");
    assert!(appends > 0 && appends.is_multiple_of(10), "{report}");
    assert_eq!(server.run(&["ls", "demo"]).ok(), "");
    let refusal = server.run(&["bench", "append-many"]).fails_with(2);
    assert!(refusal.contains("must name a bucket"), "{refusal}");
}

#[test]
fn appends_are_measured_with_tls_and_http2() {
    let (directory, files) = (Directory::new(), Directory::new());
    let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("a certificate");
    let [certificate, key] = ["pem", "key"].map(|kind| format!("{}/server.{kind}", files.text()));
    std::fs::write(&certificate, made.cert.pem()).expect("room");
    std::fs::write(&key, made.signing_key.serialize_pem()).expect("room");
    let secret = "x".repeat(32);
    let mut binary = headwater();
    binary.env("HEADWATER_ROOT_KEY", &secret);
    let flags = ["--tls-cert", &certificate, "--tls-key", &key, "--auth", "--listen=127.0.0.1:0"];
    let server = Server::of(binary, &directory, &[&["serve"], flags.as_slice()].concat());
    let append = || server.client(&["bench", "append", "--connections=4", "--streams=3", "--json"]);
    for version in [&[][..], &["--http2"]] {
        let mut append = append();
        append.args(["--ca", &certificate, "--auth", &format!("Bearer {secret}")]);
        let report = json(&finish(append.args(["--seconds=2", "--warm-up=0"]).args(version)).ok());
        positive(&report, &["appends"]);
        assert_eq!(report["failed"], 0, "{report}");
    }
    let untrusted = finish(&mut append()).fails_with(6);
    assert!(untrusted.contains("--ca"), "{untrusted}");
}

/// A Redis on loopback that keeps nothing.
struct Redis(Child);

impl Drop for Redis {
    fn drop(&mut self) {
        drop(self.0.kill().and_then(|()| self.0.wait()));
    }
}

#[test]
#[ignore = "needs redis-server"]
fn redis_gets_the_same_appends_and_deliveries() {
    let directory = Directory::new();
    let free = TcpListener::bind("127.0.0.1:0").expect("a port").local_addr().expect("bound");
    let mut command = Command::new("redis-server");
    command.args(["--bind", "127.0.0.1", "--port", &free.port().to_string(), "--save", ""]);
    command.current_dir(directory.path()).stdout(Stdio::null());
    let _redis = Redis(command.spawn().expect("Redis starts"));
    eventually("Redis listens", || TcpStream::connect(free).is_ok());
    let url = format!("redis://{free}");
    positive(&bench_at(&url, &format!("{APPEND_MANY} --seconds 1")), &["appends"]);
    assert_each_of_two_readers_got_all(&bench_at(&url, SEVERAL_STREAMS));
    finish(headwater().args(["bench", "create", "--url", &url])).fails_with(2);

    let (mut connection, mut keys) = (TcpStream::connect(free).expect("Redis listens"), [0; 4]);
    connection.write_all(b"DBSIZE\r\n").expect("a connection");
    connection.read_exact(&mut keys).expect("a reply");
    assert_eq!(&keys, b":0\r\n", "nothing is left behind");
}

#[test]
fn fan_out_reconnects_without_loss_when_sse_responses_end() {
    let directory = Directory::new();
    let server = Server::start(&directory, &["--sse-max-duration", "200ms"]);
    let report = bench(&server, "fan-out --readers 5 --rate 50 --seconds 0.8 --warm-up 0.1");
    assert_eq!((&report["lost"], &report["doubled"]), (&0.into(), &0.into()), "{report}");
    positive(&report, &["reconnects", "deliveries"]);
}

#[test]
fn catch_up_and_replay_report_throughput_and_delete_their_streams() {
    let directory = Directory::new();
    let server = Server::start(&directory, &["--read-page-size=256KiB", "--whole-reads=false"]);
    let report = bench(&server, "catch-up --bytes 2MiB --size 64KiB --readers 2 --seconds 0.2");
    assert_eq!(report["bytes"], 2 << 20);
    positive(&report, &["write_mb_per_s", "mb_per_s", "reads", "p99_ms"]);
    let report = bench(&server, "replay --streams 7 --messages 300 --connections 3 --rounds 2");
    positive(&report, &["streams_per_s", "mb_per_s", "write_messages_per_s"]);
    assert_eq!(report["size"], 100);
    let report = bench(&server, "replay --streams 2 --messages 20 --tokens --rounds 1");
    assert!((50..55).contains(&report["size"].as_u64().unwrap()), "{report}");
    positive(&report, &["streams_per_s"]);
    assert_eq!(streams(&server), "");
}

#[test]
fn a_newcomer_gets_the_text_of_a_trace_by_replay_and_by_bootstrap() {
    let directory = Directory::new();
    let server = Server::start(&directory, &["--read-page-size=1KiB", "--whole-reads=false"]);
    let mut edits = vec![serde_json::json!({"patches": [[0, 0, "ab"], [1, 1, "\r\n"]]}); 100];
    edits.push(serde_json::json!({"patches": [[0, 3, "end"]]}));
    let text = format!("end{}", "a\r\n".repeat(99));
    let trace = directory.path().join("trace.json");
    std::fs::write(&trace, serde_json::json!({"endContent": text, "txns": edits}).to_string())
        .unwrap();
    let bytes = |flags| {
        let work = format!("newcomer --clients 2 --trace {} {flags}", trace.display());
        bench(&server, &work)["bytes_per_client"].as_u64().unwrap()
    };
    assert!(bytes("--snapshot-before 3") < bytes("") / 2);
    assert!(bytes("--snapshot-before 500") > bytes(""));
    assert_eq!(bytes("--gzip --proxied"), bytes(""));
    let saved = directory.path().join("saved");
    let flags = format!("--trace {} --save {}", trace.display(), saved.display());
    let report =
        bench(&server, &format!("document {flags} --messages 3 --seconds 0.1 --gzip --proxied"));
    positive(&report, &["readers_per_s", "sent_kb_per_read"]);
    assert!(std::fs::read(saved).unwrap().starts_with(&[0x1f, 0x8b]));
}

#[test]
fn reads_report_the_bytes_sent_to_a_nearby_and_to_a_proxied_client() {
    let directory = Directory::new();
    let server = Server::start(&directory, &[]);
    for work in [
        "replay --streams 2 --messages 300 --rounds 1",
        "catch-up --bytes 128KiB --seconds 0.01",
        "bootstrap --messages 50 --seconds 0.01",
    ] {
        let [plain, nearby, proxied] = ["", "--gzip", "--gzip --proxied"].map(|flags| {
            bench(&server, &format!("{work} {flags}"))["sent_kb_per_read"].as_f64().unwrap()
        });
        assert!((nearby - plain).abs() < 0.1, "{work}: {nearby} {plain}");
        assert!((plain / 10.0..plain / 2.0).contains(&proxied), "{work}: {proxied} {plain}");
    }
}

#[test]
fn create_stops_at_the_stream_count() {
    let directory = Directory::new();
    let server = Server::start(&directory, &[]);
    let report = bench(&server, "create --connections 4 --streams 30 --seconds 20 --keep");
    assert_eq!(report["creates"], 30);
    assert_eq!(streams(&server).lines().count(), 30, "kept, as was asked");
}

#[test]
fn extensions_are_measured_in_a_bucket_and_on_the_base_surface() {
    let directory = Directory::new();
    let mut server = Server::start(&directory, &["--bucket", "demo"]);
    for prefix in ["/demo", "/v1/stream/deep/down"] {
        let root = server.url.clone();
        server.url.push_str(prefix);
        let report = bench(&server, "bootstrap --messages 500 --size 100 --seconds 0.1");
        positive(&report, &["bootstraps", "mb_per_s"]);
        let report =
            bench(&server, "snapshots --snapshot-size 1MiB --rounds 2 --seconds 0.1 --size 64");
        positive(&report, &["snapshots", "quiet_p99_ms", "publishing_p99_ms", "p99_ratio"]);
        server.url = root;
    }
    assert_eq!(server.run(&["ls", "demo"]).ok(), "");
    assert_eq!(streams(&server), "");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn the_pid_flag_reports_server_resource_usage() {
    let directory = Directory::new();
    let server = Server::start(&directory, &[]);
    let pid = server.id();
    let report = bench(&server, &format!("idle --streams 50 --readers 10 --pid {pid}"));
    assert_eq!((&report["streams"], &report["readers"]), (&50.into(), &10.into()), "{report}");
    let with_readers = report["descriptors_with_readers"].as_u64().expect("a count");
    assert!(with_readers >= 10 + report["descriptors"].as_u64().expect("a count"), "{report}");
    let report = bench_appends(&server, &format!("--pid {pid}"));
    positive(&report, &["server_rss_mb", "server_anonymous_mb", "server_written_per_byte"]);
    let thrice = format!("create --streams 1 --pid {pid} --proxy-pid {pid} --proxy-pid {pid}");
    let memory = |report: &Value| report["server_rss_mb"].as_f64().unwrap();
    assert!(memory(&bench(&server, &thrice)) > 2.0 * memory(&report));

    let missing = server.run(&["bench", "idle", "--streams", "1"]).fails_with(2);
    assert!(missing.contains("--pid"), "{missing}");
    let wrong = server.run(&["bench", "append", "--pid", "0"]).fails_with(2);
    assert!(wrong.contains("/proc/0"), "{wrong}");
}

#[test]
fn a_signal_prints_partial_results_and_deletes_the_streams() {
    interrupt("INT", 130);
    interrupt("TERM", 143);
}

fn interrupt(signal_name: &str, exit_code: i32) {
    let directory = Directory::new();
    let server = Server::start(&directory, &[]);
    let mut bench = Running::start(&server, &["bench", "append", "--seconds", "600", "--json"]);
    while streams(&server).is_empty() {
        assert!(bench.child.try_wait().expect("our child").is_none(), "it ended early");
    }
    signal(&bench.child, signal_name);
    let (code, stdout, stderr) = bench.end();
    assert_eq!(code, Some(exit_code), "{stderr}");
    assert!(stderr.contains("interrupted"), "{stderr}");
    let report: Value = serde_json::from_slice(&stdout).expect("one JSON object");
    assert_eq!(report["work"], "append");
    assert_eq!(streams(&server), "");
}

#[test]
fn piped_output_is_a_table_without_a_progress_bar() {
    let directory = Directory::new();
    let server = Server::start(&directory, &[]);
    let run = server.run(&["bench", "create", "--streams", "5"]);
    assert_eq!(run.stderr, "");
    assert!(run.ok().contains("\ncreates\t5\n"));
}

#[test]
fn no_server_no_bucket_and_bad_flags_have_distinct_exit_codes() {
    let directory = Directory::new();
    let server = Server::start(&directory, &[]);
    let mut in_bucket = server.client(&["bench", "append"]);
    in_bucket.env("STREAM_URL", format!("{}/demo", server.url));
    let report = finish(&mut in_bucket).fails_with(3);
    assert!(report.contains("create the bucket"), "{report}");

    let free = mock_listener().local_addr().expect("bound");
    let nobody = format!("http://{free}");
    let report = finish(headwater().args(["bench", "append", "--url", &nobody])).fails_with(6);
    assert!(report.contains("headwater dev"), "{report}");

    for nonsense in ["--seconds=0", "--connections=0", "--size=0", "--size=1 --batch=0"] {
        let args: Vec<&str> = nonsense.split(' ').collect();
        server.run(&[&["bench", "append"], args.as_slice()].concat()).fails_with(2);
    }
    server.run(&["bench", "fan-out", "--size", "42"]).fails_with(2);
}

/// Answers every request on `connection` as a server of the base protocol alone would.
fn base_protocol(connection: TcpStream) {
    let mut writer = connection.try_clone().expect("a descriptor");
    let mut reader = BufReader::new(connection);
    while let Ok(Received { line: request, .. }) = Received::read(&mut reader) {
        let status = match request.contains("/~/") {
            true => "404 Not Found",
            false if request.starts_with("PUT") => "201 Created",
            false => "200 OK",
        };
        let answer =
            format!("HTTP/1.1 {status}\r\nStream-Next-Offset: 1_1\r\nContent-Length: 0\r\n\r\n");
        if writer.write_all(answer.as_bytes()).is_err() {
            return;
        }
    }
}

#[test]
fn an_unsupported_extension_exits_with_1_and_a_hint() {
    let listener = mock_listener();
    let url = format!("http://{}", listener.local_addr().expect("bound"));
    thread::spawn(move || {
        for connection in listener.incoming().flatten() {
            thread::spawn(move || base_protocol(connection));
        }
    });
    for (work, extension) in [
        ("append --batch 2", "append-batch"),
        ("bootstrap --messages 1", "snapshot"),
        ("snapshots", "snapshot"),
    ] {
        let args: Vec<&str> = work.split(' ').collect();
        let report =
            finish(headwater().arg("bench").args(args).args(["--url", &url])).fails_with(1);
        let expected = format!("the server does not support {extension}: it answered 404");
        assert!(report.contains(&expected) && report.contains("hint:"), "{report}");
    }
    let short = ["bench", "append", "--seconds", "0.1", "--warm-up", "0", "--url", &url];
    finish(headwater().args(short)).ok();
}
