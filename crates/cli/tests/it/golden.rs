//! Data directories that earlier binaries have written open with all that was in them; a newer
//! version is left alone.
//!
//! Each folder of `tests/golden` is what `kill -9` has left of a data directory, and `index.json`:
//! the length of each file (zeros at the ends are not kept), and requests with what the server that
//! wrote it answered to them. `v1` to `v9` are named for the version of the manifest, `9068ca9` for
//! the commit since which every directory keeps working, and `v9-alarms` and `v9-redactions` for
//! their newest features.
//!
//! ```text
//! mkdir crates/cli/tests/golden/v10
//! UPDATE=1 cargo test -p headwater --test it golden::each    # fills each empty folder
//! ```
//!
//! `GOLDEN_BINARY=PATH` has another binary write it. A folder of a format that was released stays
//! for ever; while a format is still being made, empty its folder and write it again.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};
use ureq::Agent;

use crate::support::{Directory, Server, eventually, finish, headwater, run};
use crate::wire::{Answer, Wire};

mod request;
mod versions;

/// Files so small that a few hundred appends fill several, and checkpoints happen.
const SMALL: [&str; 4] = ["--log-file-size", "16KiB", "--replay-max", "24KiB"];

/// Whether a header has to come back with each answer, if it was there.
fn is_compared(name: &str) -> bool {
    ["content-type", "location", "www-authenticate"].contains(&name)
        || name.starts_with("stream-")
        || name.starts_with("producer-")
}

/// Streams that every golden directory has; they are written on.
const ONGOING: [&str; 3] = ["/gold/text", "/gold/fork-of-fork", "/v1/stream/deep/base"];

const PRODUCER: &str = "golden-producer";
const PRODUCED: u32 = 5;

/// A hundred years: what has them lives whenever the test runs.
const LONG_TTL: (&str, &str) = ("Stream-TTL", "3153600000");
const TEXT: (&str, &str) = ("Content-Type", "text/plain");
const JSON: (&str, &str) = ("Content-Type", "application/json");

/// What the server answers, by the request as [`request::ask`] takes it.
type Answers = BTreeMap<String, Value>;

fn golden(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(name)
}

/// The folder of the newest format.
fn newest_format() -> String {
    let number = |entry: std::io::Result<fs::DirEntry>| {
        let name = entry.expect("an entry").file_name().into_string().expect("UTF-8");
        name.strip_prefix('v')?.parse::<u32>().ok()
    };
    let newest = fs::read_dir(golden("")).expect("a folder").filter_map(number).max();
    format!("v{}", newest.expect("a format"))
}

#[test]
fn each_golden_directory_opens_with_all_its_content() {
    let is_update = std::env::var_os("UPDATE").is_some();
    let mut opened = 0;
    thread::scope(|scope| {
        for entry in fs::read_dir(golden("")).expect("a folder") {
            let name = entry.expect("an entry").file_name().into_string().expect("UTF-8");
            if is_update {
                write(&name);
            }
            scope.spawn(move || opens(&name));
            opened += 1;
        }
    });
    assert!(opened >= 11, "{opened} golden directories");
}

fn opens(name: &str) {
    let directory = Directory::new();
    let index = unpack(name, directory.path());
    let answers: Answers = serde_json::from_value(index["answers"].clone()).expect("an object");
    let verified = run(&["verify", &directory.path().display().to_string()]).ok();
    assert!(verified.contains("damage\t0\n"), "{name}: {verified}");

    // Otherwise the server would repeat unclaimed wakes during the comparison.
    let paused = [&SMALL[..], &["--paused"]].concat();
    let server = Server::start(&directory, &paused);
    compare(name, &ask_again(&server, &answers), &answers);
    let mut wire = Wire::open(&server);
    assert_eq!(produce(&mut wire, PRODUCED - 1).status, 204, "{name}: it is a repetition");
    assert_eq!(produce(&mut wire, PRODUCED).status, 200, "{name}: it goes on");
    for path in ONGOING {
        let before = wire.read(path);
        assert_eq!(wire.ask("POST", path, b"more").0, 204, "{name}: {path}");
        assert_eq!(wire.read(path), [&before[..], b"more"].concat(), "{name}: {path}");
    }
    let after = ask_again(&server, &answers);
    drop(server);
    let server = Server::start(&directory, &paused);
    assert_eq!(ask_again(&server, &answers), after, "{name}, after a kill");
    server.stop().ok();

    let server = Server::start(&directory, &SMALL);
    if let Some(was) = answers.get("GET /gold/wakes?offset=-1") {
        let (mut wire, len) = (Wire::open(&server), was["body"].as_str().expect("a text").len());
        eventually("another event for the unclaimed wake", || wire.read("/gold/wakes").len() > len);
    }
    server.stop().ok();

    if let Some(token) = index["token"].as_str() {
        let server = Server::start(&directory, &[&SMALL[..], &["--auth"]].concat());
        let mut wire = Wire::open(&server);
        let mut ask = |path: &str, headers: &[(&str, &str)]| wire.send("GET", path, headers, b"");
        assert_eq!(ask("/gold/text", &[]).status, 401, "{name}");
        let bearer = format!("Bearer {token}");
        assert_eq!(ask("/gold/text", &[("Authorization", &bearer)]).status, 200, "{name}: its key");
        let link = index["link"].as_str().expect("a link that the key has signed");
        assert_eq!(ask(link, &[]).status, 200, "{name}: its link");
        server.stop().ok();
    }
    run(&["verify", &directory.path().display().to_string()]).ok();
}

#[test]
fn a_directory_of_a_newer_version_is_refused_and_unchanged() {
    let format = newest_format();
    let names = files(&golden(&format));
    let newest = |dir: &str| names.keys().rfind(|name| name.starts_with(dir)).expect("one").clone();
    // The newest log file with frames: the one behind it was allocated ahead of need.
    let mut logs =
        names.iter().filter(|(name, bytes)| name.starts_with("log/") && bytes.len() > 100);
    let log = logs.next_back().expect("one").0.clone();
    for name in ["MANIFEST".to_owned(), newest("checkpoint/"), log] {
        let directory = Directory::new();
        unpack(&format, directory.path());
        let path = directory.path().join(&name);
        let mut bytes = fs::read(&path).expect("a file");
        bytes[8] += 1;
        fs::write(&path, bytes).expect("a file");
        let before = files(directory.path());
        let serve = ["serve", "--listen", "127.0.0.1:0", "--data-dir"];
        let output = finish(headwater().args(serve).arg(directory.path())).fails_with(2);
        assert!(output.contains("version"), "{name}: {output}");
        assert!(files(directory.path()) == before, "{name}: something was changed");
    }
}

/// Whether all that was answered still is. There may be more by now, and refusals may have other
/// words for people.
#[track_caller]
fn compare(name: &str, is: &Answers, was: &Answers) {
    for (request, was) in was {
        let is = &is[request];
        let output = format!("{name}: {request}\nis:  {is}\nwas: {was}");
        assert_eq!(is["status"], was["status"], "{output}");
        assert!(includes(&is["headers"], &was["headers"]), "{output}");
        let body = |answer: &Value| answer["body"].as_str().expect("a text").to_owned();
        // What is the server's own, and not data of a client.
        let is_listing = was["headers"]["content-type"] == "application/json"
            && was["headers"]["stream-next-offset"].is_null()
            && !request.ends_with("/attrs");
        let parsed = |answer: &Value| serde_json::from_str::<Value>(&body(answer)).expect("JSON");
        if was["headers"]["content-type"] == "application/problem+json" {
            // HEAD has none.
            if !body(was).is_empty() {
                assert_eq!(parsed(is)["code"], parsed(was)["code"], "{output}");
            }
        } else if request.starts_with("GET /-/subscriptions/") {
            assert!(includes(&stored_parts(parsed(is)), &stored_parts(parsed(was))), "{output}");
        } else if is_listing {
            assert!(includes(&parsed(is), &parsed(was)), "{output}");
        } else {
            assert_eq!(body(is), body(was), "{output}");
        }
    }
}

/// A subscription without its status, and with its cursors in place of the offsets to read from.
fn stored_parts(mut subscription: Value) -> Value {
    subscription["status"].take();
    for link in subscription["streams"].as_array_mut().expect("a list") {
        let cursor = link["discarded"]["from_offset"].as_str().or(link["acked_offset"].as_str());
        link["acked_offset"] = cursor.expect("an offset").parse::<u64>().unwrap_or(0).into();
    }
    subscription
}

/// Whether `is` has every member that `was` has, with the same value.
fn includes(is: &Value, was: &Value) -> bool {
    match (is, was) {
        (Value::Object(is), Value::Object(was)) => {
            was.iter().all(|(name, value)| is.get(name).is_some_and(|is| includes(is, value)))
        }
        (Value::Array(is), Value::Array(was)) => {
            is.len() == was.len() && is.iter().zip(was).all(|(is, was)| includes(is, was))
        }
        _ => is == was,
    }
}

fn produce(wire: &mut Wire, seq: u32) -> Answer {
    let headers = [
        JSON,
        ("Producer-Id", PRODUCER),
        ("Producer-Epoch", "1"),
        ("Producer-Seq", &seq.to_string()),
    ];
    wire.send("POST", "/gold/json", &headers, format!("[{{\"seq\":{seq}}},{seq}]").as_bytes())
}

fn ask_again(server: &Server, answers: &Answers) -> Answers {
    let agent = request::agent();
    let ask = |request: &String| (request.clone(), ask(&agent, server, request));
    answers.keys().map(ask).collect()
}

fn ask(agent: &Agent, server: &Server, request: &str) -> Value {
    let answer = request::ask(agent, &server.url, request);
    let header = |name: &str| answer.headers().get(name)?.to_str().ok();
    // The boundary of a bootstrap's parts is another one each time.
    let boundary = header("content-type").and_then(|is: &str| is.split_once("boundary="));
    let boundary = boundary.map_or("\0", |(_, boundary)| boundary);
    let compared =
        answer.headers().keys().map(http::HeaderName::as_str).filter(|name| is_compared(name));
    let compared = compared.filter_map(|name| Some((name, header(name)?)));
    let shown = |(name, value): (&str, &str)| {
        // Where it leads to counts, not how that is written.
        let path = request.split(' ').nth(1).unwrap_or_default();
        let folder = path.rsplit_once('/').map_or("", |(folder, _)| folder);
        let is_relative = name == "location" && !value.starts_with('/') && !value.contains("://");
        let value = if is_relative { format!("{folder}/{value}") } else { value.to_owned() };
        (name.to_owned(), value.replace(boundary, "BOUNDARY"))
    };
    let headers: BTreeMap<_, _> = compared.map(shown).collect();
    let mut body = answer.body().replace(boundary, "BOUNDARY");
    // This wait grows with the clock.
    while let Some((before, rest)) = body.split_once(r#","oldest_pending_ms":"#) {
        body = [before, rest.trim_start_matches(|it: char| it.is_ascii_digit())].concat();
    }
    json!({ "status": answer.status().as_u16(), "headers": headers, "body": body })
}

/// The binary of today, unless another one is asked for.
fn binary() -> Command {
    std::env::var_os("GOLDEN_BINARY").map_or_else(headwater, Command::new)
}

/// Writes a golden directory, unless its folder has one.
fn write(name: &str) {
    let place = golden(name);
    if fs::read_dir(&place).expect("a folder").next().is_some() {
        return;
    }
    let directory = Directory::new();
    let start = |flags: &[&str]| {
        Server::of(binary(), &directory, &[&["serve", "--listen", "127.0.0.1:0"], flags].concat())
    };
    let server = start(&SMALL);
    let mut wire = Wire::open(&server);
    fill(&mut wire, "gold", 40);
    server.stop().ok();

    // Files are regrouped once nothing of them is in memory, and if that is worth it.
    let server = start(&SMALL);
    assert_eq!(Wire::open(&server).ask("DELETE", "/gold/waste", b"").0, 204);
    let checkpoints = directory.path().join("checkpoint");
    let oldest = directory.path().join("log/0000000001.log");
    eventually("the background work", || {
        let has_checkpoint = fs::read_dir(&checkpoints).is_ok_and(|mut all| all.next().is_some());
        has_checkpoint && !oldest.exists()
    });
    server.stop().ok();

    // The same once more, and this time it stays in the log.
    let server = start(&["--log-file-size", "16KiB", "--replay-max", "1MiB"]);
    let mut wire = Wire::open(&server);
    for seq in 0..PRODUCED {
        assert_eq!(produce(&mut wire, seq).status, 200, "{seq}");
    }
    fill(&mut wire, "late", 3);
    let token = create_keys(&mut wire);
    let bearer = format!("Bearer {token}");
    let link = ["link", "gold/text", "--expires", "36500d", "--auth", &bearer];
    let link = finish(binary().args(link).env("STREAM_URL", &server.url)).ok();
    let link = link.trim_end().strip_prefix(&server.url).expect("a URL of the server").to_owned();
    let mut answers = Answers::new();
    let agent = request::agent();
    for request in requests() {
        let answer = ask(&agent, &server, &request);
        if let Some(place) = answer["headers"]["location"].as_str() {
            let there = format!("GET {place}");
            answers.insert(there.clone(), ask(&agent, &server, &there));
        }
        answers.insert(request, answer);
    }
    // kill -9
    drop(server);

    let mut lengths = BTreeMap::new();
    for (name, bytes) in files(directory.path()) {
        let end = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        let path = place.join(&name);
        fs::create_dir_all(path.parent().expect("it is in a directory")).expect("a directory");
        fs::write(path, &bytes[..end]).expect("a file");
        lengths.insert(name, bytes.len());
    }
    let index = json!({ "lengths": lengths, "token": token, "link": link, "answers": answers });
    fs::write(place.join("index.json"), format!("{index:#}\n")).expect("a file");
}

/// Every kind of thing that a directory may hold: a bucket with streams of up to `count` messages,
/// and what is beside it.
fn fill(wire: &mut Wire, bucket: &str, count: u32) {
    let mut made = |method: &str, path: &str, headers: &[(&str, &str)], body: &str| {
        let answer = wire.send(method, path, headers, body.as_bytes());
        assert!(answer.status < 300, "{method} {path}: {answer:?}");
    };
    let at = |rest: &str| format!("/{bucket}/{rest}");
    let offset = |bytes: usize| format!("{bytes:020}");
    let state = [("Content-Type", "application/x-state")];

    for bucket in [bucket, &format!("{bucket}-empty"), &format!("{bucket}-heirs")] {
        made("PUT", &format!("/{bucket}"), &[], "");
    }
    made("PUT", &format!("/{bucket}-deleted"), &[], "");
    made("DELETE", &format!("/{bucket}-deleted"), &[], "");

    let long = ["text", "trimmed", "snapshot", "deleted-source", "waste"];
    for name in long {
        made("PUT", &at(name), &[TEXT], "");
    }
    for n in 0..count {
        for name in long.iter().chain(&["waste"]) {
            made("POST", &at(name), &[TEXT], &message(name, n));
        }
    }

    // What a stream may have been created with.
    made("PUT", &at("json"), &[JSON, ("Stream-Attrs", "{\"kind\":\"golden\"}")], "[{\"first\":1}]");
    made("PUT", &at("lasting"), &[TEXT, LONG_TTL], "it lives while it is used;");
    let until = ("Stream-Expires-At", "2120-01-02T03:04:05Z");
    let base = format!("/v1/stream/deep/{}", if bucket == "gold" { "base" } else { bucket });
    made("PUT", &base, &[TEXT, until], "base;");
    made("PUT", &format!("{base}/~/attrs"), &[JSON], "{\"kind\":\"golden\"}");
    made("PUT", &at("born-closed"), &[TEXT, ("Stream-Closed", "true")], "all there is");
    made("PUT", &at("empty"), &[("Content-Type", "application/octet-stream")], "");
    made("PUT", &at("100%25%20of%20%C3%A4"), &[TEXT], "a name to be escaped");

    // Writers: producers, one of them in a newer epoch, an order of their own, batches, the end.
    let by = |id, epoch, seq| {
        [TEXT, ("Producer-Id", id), ("Producer-Epoch", epoch), ("Producer-Seq", seq)]
    };
    made("PUT", &at("produced"), &[TEXT], "");
    for (id, epoch, seq) in [("a", "0", "0"), ("b", "0", "0"), ("a", "0", "1"), ("b", "7", "0")] {
        made("POST", &at("produced"), &by(id, epoch, seq), &format!("{id} {epoch} {seq};"));
    }
    made("PUT", &at("ordered"), &[TEXT], "");
    made("POST", &at("ordered"), &[TEXT, ("Stream-Seq", "2026-01")], "January;");
    made("PUT", &at("batches"), &[TEXT], "");
    made("POST", &at("batches/append-batch"), &by("c", "0", "0"), "\0\0\0\x03one\0\0\0\x05three");
    made("PUT", &at("records"), &[JSON], "[0,1,{\"2\":[3]}]");
    made("POST", &at("records/append-batch"), &[JSON], "\0\0\0\x05\"one\"\0\0\0\x05[4,5]");
    let end = [&by("a", "0", "0")[..], &[("Stream-Closed", "true")]].concat();
    made("PUT", &at("closed"), &[TEXT], "the beginning, ");
    made("POST", &at("closed"), &end, "the end");

    // Snapshots on each surface, history that was discarded with one and behind one.
    let here = offset((0..count / 2).map(|n| message("trimmed", n).len()).sum());
    made("PUT", &format!("/ds{}", at(&format!("trimmed/snapshot/{here}"))), &state, "so far");
    let there = offset(message("snapshot", 0).len());
    let large = "a snapshot;".repeat(50);
    made("PUT", &at(&format!("snapshot/snapshot/{}", offset(0))), &state, "replaced");
    made("PUT", &at(&format!("snapshot/snapshot/{there}")), &state, &large);
    made("POST", &at("snapshot"), &[TEXT, ("Stream-Closed", "true")], "the end");
    made("PUT", &at("records/snapshot?record=3"), &state, "0 to 2");
    made("PUT", &at("records/retention?record=2"), &[], "");
    made("PUT", &at("template"), &[TEXT], "");
    made("PUT", &format!("/ds{}", at(&format!("template/snapshot/{}", offset(0)))), &state, "form");
    made("POST", &at("template"), &[TEXT], "filled in;");
    made("PUT", &format!("{base}/~/snapshot/{}", offset(5)), &state, "of no bucket");

    // Forks: of a fork, in a message, with a snapshot, of what is deleted and of what expires.
    let fork = |from: &str| ("Stream-Forked-From", at(from));
    let mut forked = |name: &str, from: &str, headers: &[(&str, &str)]| {
        let (header, source) = fork(from);
        made("PUT", &at(name), &[&[TEXT, (header, &source)], headers].concat(), "");
        made("POST", &at(name), &[TEXT], &format!("of {name};"));
    };
    forked("fork", "text", &[]);
    forked("fork-of-fork", "fork", &[]);
    let cut = offset(message("text", 0).len());
    let cut = [("Stream-Fork-Offset", &cut[..]), ("Stream-Fork-Sub-Offset", "4"), LONG_TTL];
    forked("cut", "text", &cut);
    forked("with-snapshot", "trimmed", &[]);
    forked("orphan", "deleted-source", &[]);
    forked("released", "text", &[]);
    made("DELETE", &at("deleted-source"), &[], "");
    made("DELETE", &at("released"), &[], "");

    // Retention rules, and a subscription whose wake nobody claims.
    let rule = ("Stream-Retention", "max-age=36500d, max-messages=2, max-unacked-age=1ms");
    made("PUT", &format!("/-/retention-rule/{bucket}-empty"), &[rule], "");
    let subscription = format!("/-/subscriptions/{bucket}/mail");
    let config = r#"{"type":"pull-wake","wake_stream":"wakes","pattern":"r*"}"#;
    made("PUT", &at("wakes"), &[JSON], "");
    made("PUT", &subscription, &[JSON], config);
    made("POST", &format!("{subscription}/streams"), &[JSON], r#"{"streams":["closed","none"]}"#);
    made("PUT", &at("ruled"), &[JSON, rule], "[1,2,3]");
    made("GET", "/v1/stream/__ds/jwks.json", &[], "");
    made("PUT", &format!("{subscription}-paused"), &[JSON], config);
    made(
        "PATCH",
        &format!("{subscription}-paused"),
        &[JSON],
        r#"{"paused":true,"description":"a"}"#,
    );
    let copy = [("Stream-Start-Offset", "7"), ("Stream-Imported", "true"), ("Stream-Copy-Of", "a")];
    made("PUT", &at("copy"), &copy, "the rest");

    // A pool with a running lease, an ended one, and an alarm in the year 2120.
    let pool = format!("{subscription}-pool");
    made("PUT", &pool, &[JSON], r#"{"type":"pool","pattern":"inbox.*","lease_ttl_ms":600000}"#);
    for name in ["inbox.leased", "inbox.skipped"] {
        made("PUT", &at(name), &[JSON], "1");
    }
    made("POST", &format!("{pool}/claim"), &[JSON], r#"{"worker":"golden","limit":2}"#);
    let skip =
        r#"{"cursors":[{"stream":"inbox.skipped","offset":"now","alarm_at_ms":4733510400000}]}"#;
    made("POST", &format!("{pool}/seek"), &[JSON], skip);

    // A redacted stream that has lost its snapshot, and a fork that has inherited the mask.
    made("PUT", &at("redacted"), &[TEXT], "the word is open sesame");
    made("PUT", &at("redacted/snapshot/00000000000000000023"), &[TEXT], "open sesame");
    made("POST", &at("redacted/redactions"), &[JSON], r#"{"ranges":[{"offset":12,"length":11}]}"#);
    made("PUT", &at("redacted-fork"), &[("Stream-Forked-From", &at("redacted"))], "");

    // Limits, and the usage of a bucket whose streams are not read again.
    let billed = format!("/{bucket}-billed");
    made("PUT", &billed, &[], "");
    made("PUT", &format!("/-/limits{billed}"), &[JSON], r#"{"max_streams":1,"max_bytes":300}"#);
    made("PUT", &format!("{billed}/gone"), &[TEXT], "read, and deleted");
    made("GET", &format!("{billed}/gone"), &[], "");
    made("DELETE", &format!("{billed}/gone"), &[], "");
    made("PUT", &format!("{billed}/copy"), &copy, "the rest");
    made("GET", &format!("/-/usage{billed}"), &[], "");

    // A window that is renewed, and over. Its fork has what it had.
    let (source, heir) = (format!("/{bucket}-heirs/source"), format!("/{bucket}-heirs/heir"));
    made("PUT", &source, &[TEXT, ("Stream-TTL", "2")], "left behind;");
    thread::sleep(Duration::from_millis(500));
    made("GET", &source, &[], "");
    made("PUT", &heir, &[TEXT, LONG_TTL, ("Stream-Forked-From", &source)], "");
    let mut wire_to_source = || wire.send("HEAD", &source, &[], b"").status;
    eventually("the end of a short life", || wire_to_source() != 200);
    eventually("the rule", || wire.send("GET", &at("ruled"), &[], b"").status == 410);
}

/// A key that is used, one that ends, and one that was revoked. Returns the token of the first.
fn create_keys(wire: &mut Wire) -> String {
    let mut create = |body: &[u8]| -> Value {
        let answer = wire.send("POST", "/-/keys", &[JSON], body);
        assert_eq!(answer.status, 201, "{answer:?}");
        serde_json::from_slice(&answer.body).expect("JSON")
    };
    let used = create(br#"{"scopes":["gold:read","demo/doc-*:read,append"],"label":"golden"}"#);
    create(br#"{"scopes":["*:admin"],"expires_in_seconds":3153600000}"#);
    let revoked = create(br#"{"scopes":["*:read"],"label":"revoked"}"#);
    let path = format!("/-/keys/{}", revoked["key_id"].as_str().expect("an id"));
    assert_eq!(wire.ask("DELETE", &path, b"").0, 204);
    used["token"].as_str().expect("a token").to_owned()
}

/// What is asked of every server that has opened the directory.
fn requests() -> Vec<String> {
    let mut all = vec!["GET /-/keys".to_owned(), "GET /-/buckets".to_owned()];
    all.push("GET /-/streams".to_owned());
    all.push("GET /v1/stream/__ds/jwks.json".to_owned());
    for (bucket, base) in [("gold", "base"), ("late", "late")] {
        for rest in ["", "-deleted", "-empty"] {
            all.push(format!("GET /{bucket}{rest}"));
        }
        all.extend(["limits", "usage"].map(|of| format!("GET /-/{of}/{bucket}-billed")));
        all.push(format!("PUT /{bucket}-billed/second"));
        all.push(format!("GET /{bucket}/streams"));
        all.push(format!("GET /{bucket}/streams?prefix=fork&limit=1"));
        let streams = [
            "text",
            "trimmed",
            "snapshot",
            "deleted-source",
            "waste",
            "json",
            "lasting",
            "born-closed",
            "empty",
            "100%25%20of%20%C3%A4",
            "produced",
            "ordered",
            "batches",
            "records",
            "closed",
            "fork",
            "fork-of-fork",
            "cut",
            "with-snapshot",
            "orphan",
            "released",
            "ruled",
            "wakes",
            "copy",
        ];
        let streams = streams.map(|name| (format!("/{bucket}/{name}"), ""));
        let base = (format!("/v1/stream/deep/{base}"), "/~");
        let heir = (format!("/{bucket}-heirs/heir"), "");
        for (stream, mark) in streams.into_iter().chain([base, heir]) {
            all.push(format!("HEAD {stream}"));
            all.push(format!("GET {stream}?offset=-1"));
            for part in ["attrs", "snapshot"] {
                all.push(format!("GET {stream}{mark}/{part}"));
            }
            // It shows where messages end, and repeats all the rest.
            if !["text", "fork", "fork-of-fork", "cut", "orphan"].contains(&name(&stream)) {
                all.push(format!("GET {stream}{mark}/bootstrap"));
            }
        }
        // Of a template, -1 is no place to read from for binaries of today.
        all.push(format!("GET /{bucket}/template?offset=0"));
        all.push(format!("GET /{bucket}/template/bootstrap"));
        let lines = "application/vnd.durable-stream-records+ndjson";
        all.push(format!("GET /{bucket}/records?record=2&max_records=2 -H Accept: {lines}"));
        all.push(format!("GET /{bucket}/json?times=true -H Accept: {lines}"));
        let subscriptions = ["mail", "mail-paused", "mail-pool"];
        all.extend(subscriptions.map(|id| format!("GET /-/subscriptions/{bucket}/{id}")));
        // Repetitions, whose answers are as those of the first time.
        for (stream, id, epoch, seq) in [
            ("produced", "a", 0, 1),
            ("produced", "b", 7, 0),
            ("produced", "b", 0, 0),
            ("produced", "a", 0, 3),
            ("batches", "c", 0, 1),
            ("closed", "a", 0, 0),
        ] {
            let close = if stream == "closed" { " -H Stream-Closed: true" } else { "" };
            all.push(format!(
                "POST /{bucket}/{stream} -H Content-Type: text/plain -H Producer-Id: {id} \
                 -H Producer-Epoch: {epoch} -H Producer-Seq: {seq}{close} -d again"
            ));
        }
        let late = "-H Stream-Seq: 2025-12 -d December";
        all.push(format!("POST /{bucket}/ordered -H Content-Type: text/plain {late}"));
    }
    all
}

fn name(stream: &str) -> &str {
    stream.rsplit('/').next().unwrap_or(stream)
}

fn message(what: &str, n: u32) -> String {
    format!("{what} {n} {};", "abcdefghij".repeat(20))
}

/// The files of a directory that hold data, by path.
fn files(directory: &Path) -> BTreeMap<String, Vec<u8>> {
    let mut found = BTreeMap::new();
    for dir in ["", "log", "segment", "checkpoint", "blob", "cut"] {
        let Ok(entries) = fs::read_dir(directory.join(dir)) else { continue };
        for path in entries.map(|entry| entry.expect("an entry").path()) {
            let name = path.strip_prefix(directory).expect("inside").display().to_string();
            if path.is_file() && !["LOCK", "index.json"].contains(&name.as_str()) {
                found.insert(name, fs::read(&path).expect("a file"));
            }
        }
    }
    found
}

/// Makes the data directory of a golden one in `to`; its index.
fn unpack(name: &str, to: &Path) -> Value {
    let place = golden(name);
    let index = fs::read_to_string(place.join("index.json")).expect("it is kept for ever");
    let index: Value = serde_json::from_str(&index).expect("it was written as JSON");
    for (name, bytes) in files(&place) {
        let len = index["lengths"][&name].as_u64().expect("the length of each file");
        // Without optimisation, `resize` would write the zeros one by one.
        let mut padded = vec![0; usize::try_from(len).expect("they are short")];
        padded[..bytes.len()].copy_from_slice(&bytes);
        let path = to.join(&name);
        fs::create_dir_all(path.parent().expect("it is in a directory")).expect("a directory");
        fs::write(path, padded).expect("a file");
    }
    index
}
