//! The client verbs against a real server.

use std::collections::BTreeSet;
use std::fs;
use std::io::Read as _;
use std::path::Path;

use serde_json::{Value, json};

use crate::support::{
    DEMO, Directory, Run, Server, bearer, finish, json, lines, numbered, run, spawn,
};
use crate::wire::Wire;

#[test]
fn buckets_are_created_listed_shown_and_removed() {
    let directory = Directory::new();
    let server = Server::start(&directory, &[]);
    let created = json(&server.run(&["bucket", "create", "demo", "--json"]).ok());
    assert_eq!((&created["bucket_id"], &created["streams"]), (&json!("demo"), &json!(0)));
    let output = server.run(&["bucket", "create", "demo"]).fails_with(4);
    assert!(output.contains("hint: `headwater bucket show demo` shows it"), "{output}");

    assert_eq!(json(&server.run(&["bucket", "show", "demo", "--json"]).ok()), created);
    let mut listed = created;
    (listed["failing_streams"], listed["oldest_pending_ms"]) = (Value::Null, Value::Null);
    assert_eq!(lines(&server.run(&["ls", "--json"]).ok()), [listed]);
    assert_eq!(server.run(&["bucket", "ls", "--prefix", "x"]).ok(), "");

    server.run(&["create", "demo/x"]).ok();
    let output = server.run(&["bucket", "rm", "demo", "--yes"]).fails_with(4);
    assert!(output.contains("`headwater ls demo`"), "{output}");
    server.run(&["delete", "demo/x"]).ok();
    assert_eq!(server.run(&["bucket", "rm", "demo"]).ok(), "");
    server.run(&["bucket", "show", "demo"]).fails_with(3);
}

#[test]
fn create_says_that_it_stores_no_data_in_an_existing_stream() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    for (data, is_told) in [("first", false), ("second", true), ("", false)] {
        let run = server.run(&["create", "demo/a", "--data", data]);
        assert_eq!(run.stderr.contains("the data was not stored"), is_told, "{}", run.stderr);
        run.ok();
    }
    assert_eq!(server.run(&["read", "demo/a"]).ok(), "first");
}

#[test]
fn snapshot_put_refuses_an_empty_input_that_would_discard_history() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.create_json("demo/a", "[1,2,3]");
    let put = |stream, record, input: &str| {
        server.run_with(&["snapshot", "put", stream, "-", "--record", record], input.as_bytes())
    };
    put("demo/a", "1", "").ok();
    assert!(put("/ds/demo/a", "2", "").fails_with(1).contains("--yes"));
    assert_eq!(server.run(&["read", "demo/a"]).ok(), "[1,2,3]");
    put("/ds/demo/a", "3", "6").ok();
    assert_eq!(server.run(&["snapshot", "get", "demo/a"]).ok(), "6");
}

#[test]
fn a_stream_that_would_expire_at_once_is_not_created() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.run(&["create", "demo/a", "--ttl=1h"]).ok();
    for life in ["--ttl=0", "--ttl=0s", "--expires-at=2020-01-01T00:00:00+01:00"] {
        for words in [["create", "demo/b", "--data=x", life], ["fork", "demo/a", "demo/b", life]] {
            assert!(server.run(&words).fails_with(2).contains("expire at once"), "{words:?}");
        }
    }
}

#[test]
fn an_offset_beyond_the_end_is_that_of_a_replaced_stream_unless_the_incarnation_matches() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    for name in ["demo/a", "/v1/stream/a"] {
        server.create_json(name, "[1]");
        server.run(&["close", name]).ok();
        let head = server.json(&["head", name]);
        let pin = format!("--incarnation={}", head["incarnation"].as_str().expect("a text"));
        for verb in ["read", "tail"] {
            let error = server.run(&[verb, name, "--offset=8"]).fails_with(4);
            assert!(error.contains("STREAM_REPLACED"), "{verb} {name}: {error}");
            server.run(&[verb, name, "--offset=2"]).ok();
            server.run(&[verb, name, "--offset=8", &pin]).ok();
        }
    }
}

#[test]
fn a_text_stream_from_create_to_delete() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    let create = ["create", "demo/hello", "--content-type", "text/plain", "--data", "a"];
    assert!(server.run(&create).ok().starts_with("created\ttrue\n"));
    assert!(server.run(&create).ok().starts_with("created\tfalse\n"));
    server.run(&["append", "demo/hello", "b"]).ok();
    server.run_with(&["append", "demo/hello"], b"c\n").ok();
    server.run_with(&["append", "demo/hello", "-"], b"d\n").ok();
    assert_eq!(server.run(&["read", "demo/hello"]).ok(), "abc\nd\n");
    let from = "00000000000000000002";
    assert_eq!(server.run(&["read", "demo/hello", "--offset", from]).ok(), "c\nd\n");

    let closed = json(&server.run(&["close", "demo/hello", "--json"]).ok());
    assert_eq!(closed["closed"], true);
    let output = server.run(&["append", "demo/hello", "e"]).fails_with(4);
    assert!(output.contains("409 STREAM_CLOSED"), "{output}");
    assert!(output.contains("headwater fork demo/hello NEW"), "{output}");

    let head = json(&server.run(&["head", "demo/hello", "--json"]).ok());
    assert_eq!(
        head,
        json!({
            "stream": "demo/hello", "content_type": "text/plain", "closed": true,
            "next_offset": "00000000000000000006", "ttl_seconds": null, "expires_at": null,
            "record_first": null, "record_next": null, "retained_offset": null,
            "snapshot_offset": null, "snapshot_digest": null, "retention_rule": null,
            "retention_waits_for": null, "snapshot_placeholder": false, "imported": false,
            "incarnation": server.json(&["ls", "demo"])["incarnation"],
        })
    );
    assert_eq!(server.run(&["delete", "demo/hello", "--yes"]).ok(), "");
    server.run(&["head", "demo/hello"]).fails_with(3);
}

#[test]
fn a_missing_bucket_or_stream_exits_with_3_and_suggests_the_create_command() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    for args in [
        &["read", "gone/x"][..],
        &["head", "gone/x"],
        &["append", "gone/x", "y"],
        &["create", "gone/x"],
        &["ls", "gone"],
        &["tail", "gone/x"],
    ] {
        let output = server.run(args).fails_with(3);
        assert!(output.contains("hint: `headwater bucket create gone`"), "{args:?}: {output}");
    }
    for args in [&["read", "demo/a b"][..], &["append", "demo/a b", "y"], &["close", "demo/a b"]] {
        let output = server.run(args).fails_with(3);
        assert!(output.contains("hint: `headwater create 'demo/a b'`"), "{args:?}: {output}");
    }
    server.run(&["snapshot", "get", "demo/x"]).fails_with(3);
}

#[test]
fn odd_stream_names_work_everywhere() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    let names = ["-1", "now", "100%", "a b", "%20", "?x=1&y", "#", "a+b", "🙂", "snapshot", "~"];
    for name in names {
        let stream = format!("demo/{name}");
        server.run(&["create", &stream, "--data", name]).ok();
        assert_eq!(server.run(&["read", &stream]).ok(), name);
        assert_eq!(server.run(&["attrs", "get", &stream]).ok(), "{}\n");
    }
    let listed = server.run(&["ls", "demo", "--json"]).ok();
    let mut listed: Vec<Value> = lines(&listed).iter().map(|s| s["stream_id"].clone()).collect();
    listed.sort_by_key(ToString::to_string);
    let mut names = names.map(Value::from);
    names.sort_by_key(ToString::to_string);
    assert_eq!(listed, names);
}

#[test]
fn lines_and_batches_append_each_line_in_order() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    for flag in ["--lines", "--batch"] {
        server.run(&["create", "demo/log", "--content-type", "text/plain"]).ok();
        let answer = server.run_with(&["append", "demo/log", flag], b"a\n\nb\nc").ok();
        assert!(answer.starts_with("appends\t4\nnext_offset\t00000000000000000006\n"), "{answer}");
        assert_eq!(server.run(&["read", "demo/log"]).ok(), "a\n\nb\nc");
        server.run(&["delete", "demo/log"]).ok();

        server.run(&["create", "demo/ev", "--content-type", "application/json"]).ok();
        let append = ["append", "demo/ev", flag, "--json", "--close"];
        let answers = lines(&server.run_with(&append, b"{\"a\":1}\n\n 2 \n").ok());
        let records: Vec<&Value> = answers.iter().map(|answer| &answer["record_next"]).collect();
        assert_eq!(records[..2], [&json!(1), &json!(2)], "{flag}");
        assert_eq!(answers.last().expect("the close")["closed"], true);
        assert_eq!(server.run(&["read", "demo/ev", "--json"]).ok(), "{\"a\":1}\n2\n");
        server.run(&["delete", "demo/ev"]).ok();
    }
}

#[test]
fn append_stores_all_values_that_jq_prints_or_none() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.run(&["create", "demo/ev", "--content-type", "application/json"]).ok();
    let values = b"{\n  \"id\": 1\n}\n{\n  \"id\": 2\n}\n";
    server.run_with(&["append", "demo/ev"], &values[..20]).fails_with(1);
    server.run_with(&["append", "demo/ev"], values).ok();
    let stored = lines(&server.run(&["read", "demo/ev", "--json"]).ok());
    assert_eq!(stored, [json!({ "id": 1 }), json!({ "id": 2 })]);
    let create = ["create", "demo/new", "--content-type=application/json", "--data=-"];
    server.run_with(&create, values).ok();
    assert_eq!(lines(&server.run(&["read", "demo/new", "--json"]).ok()), stored);
}

#[test]
fn append_refuses_an_argument_that_is_not_in_the_charset_of_the_stream() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    for (charset, text, is_refused) in [
        ("ISO-8859-1", "Käse", true),
        ("ISO-8859-1", "cheese", false),
        ("utf-16le", "cheese", true),
        ("UTF-8", "Käse", false),
    ] {
        let name = format!("demo/{charset}");
        server
            .run(&["create", &name, &format!("--content-type=text/plain; charset={charset}")])
            .ok();
        let run = server.run(&["append", &name, text]);
        assert_eq!(run.stderr.contains("argument is UTF-8"), is_refused, "{charset}: {run:?}");
        assert_eq!(run.code, Some(i32::from(is_refused)), "{charset}");
    }
}

#[test]
fn a_batch_larger_than_a_request_arrives_whole() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.run(&["create", "demo/ev", "--content-type", "application/json"]).ok();
    let input = numbered(10_000, |n| n.to_string());
    let append = ["append", "demo/ev", "--batch", "--producer-id", "p", "--producer-seq", "0"];
    for summary in ["appends\t10000\nduplicates\t0\n", "appends\t0\nduplicates\t10000\n"] {
        // The second run repeats the first one's numbers, so nothing is stored twice.
        let answer = server.run_with(&append, input.as_bytes()).ok();
        assert!(answer.starts_with(summary), "{answer}");
    }
    assert_eq!(server.run(&["read", "demo/ev", "--json"]).ok(), input);
}

#[test]
fn a_refused_line_stops_the_run_with_its_reason() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    for flag in ["--lines", "--batch"] {
        server.run(&["create", "demo/ev", "--content-type", "application/json"]).ok();
        let run = server.run_with(&["append", "demo/ev", flag], b"1\n\n{\n3\n");
        let output = run.fails_with(1);
        assert!(output.contains("1 appends to demo/ev succeeded"), "{output}");
        assert!(output.contains("line 3 is not JSON"), "{output}");
        assert_eq!(server.run(&["read", "demo/ev", "--json"]).ok(), "1\n");
        server.run(&["delete", "demo/ev"]).ok();
    }
}

#[test]
fn append_lines_validates_a_whole_file_before_appending() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    let file = directory.path().with_extension("ndjson");
    let text = "{\"a\":1}\r\n\r\n{\"a\":\"ü\"}";
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let (marked, cut) = (format!("\u{feff}{text}"), format!("{text}\n{{\n"));
    for flag in ["--lines", "--batch"] {
        for (saved, wrong) in [
            (text.as_bytes(), ""),
            (marked.as_bytes(), ""),
            (cut.as_bytes(), "line 4 is not JSON"),
            (&utf16, "UTF-16"),
            (&[b"\xff\xfe", &utf16[..]].concat(), "UTF-16"),
            (b"{\"a\":1}\n{\"a\":\"\xfc\"}\n", "legacy encoding"),
        ] {
            server.run(&["create", "demo/ev", "--content-type", "application/json"]).ok();
            fs::write(&file, saved).unwrap();
            let mut command = server.client(&["append", "demo/ev", flag]);
            let run = finish(command.stdin(fs::File::open(&file).unwrap()));
            let read = server.run(&["read", "demo/ev", "--json"]).ok();
            if wrong.is_empty() {
                run.ok();
                assert_eq!(read, "{\"a\":1}\n{\"a\":\"ü\"}\n");
            } else {
                let output = run.fails_with(1);
                assert!(output.contains(wrong), "{output}");
                assert_eq!(read, "", "{wrong}");
            }
            server.run(&["delete", "demo/ev"]).ok();
        }
    }
    // What is said on the command line has nothing to do with a file that happens to be there.
    server.run(&["create", "demo/ev", "--content-type", "application/json"]).ok();
    let mut command = server.client(&["append", "demo/ev", "--lines", "7"]);
    finish(command.stdin(fs::File::open(&file).unwrap())).ok();
    assert_eq!(server.run(&["read", "demo/ev", "--json"]).ok(), "7\n");
    fs::remove_file(&file).unwrap();
}

#[test]
fn producers_sequences_and_record_matches_are_conflicts_with_hints() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.run(&["create", "demo/ev", "--content-type", "application/json"]).ok();
    let append = |flags: &str| -> Run {
        let flags: Vec<&str> = flags.split_whitespace().collect();
        server.run(&[&["append", "demo/ev", "1", "--json"], &flags[..]].concat())
    };
    let producer = "--producer-id p --producer-epoch 1 --producer-seq 0";
    assert_eq!(json(&append(producer).ok())["duplicate"], false);
    assert_eq!(json(&append(producer).ok())["duplicate"], true);
    let output = append("--producer-id p --producer-epoch 1 --producer-seq 5").fails_with(4);
    assert!(output.contains("PRODUCER_GAP"), "{output}");
    let output = append("--producer-id p --producer-epoch 0 --producer-seq 1").fails_with(4);
    assert!(output.contains("PRODUCER_FENCED") && output.contains("--producer-epoch"), "{output}");
    let close =
        "append demo/ev --lines --close --producer-id p --producer-epoch 0 --producer-seq 0";
    let output = server.run_with(&close.split(' ').collect::<Vec<_>>(), b"").fails_with(4);
    assert!(output.contains("PRODUCER_FENCED"), "{output}");

    append("--seq b").ok();
    let output = append("--seq a").fails_with(4);
    assert!(output.contains("STREAM_SEQ_CONFLICT"), "{output}");
    append("--record-match 2").ok();
    let output = append("--record-match 2").fails_with(4);
    assert!(output.contains("412 RECORD_MISMATCH"), "{output}");
}

#[test]
fn a_producer_closes_its_stream_whichever_sequence_numbers_an_earlier_run_has_used() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    for (stream, flags, input) in [
        ("demo/lines", "--lines --producer-seq=0", "1\n2\n3\n"),
        ("demo/batch", "--batch --producer-seq=0", "1\n2\n3\n"),
        ("demo/whole", "--producer-seq=2", "3\n"),
        ("demo/gap", "--lines --producer-seq=9", ""),
        ("demo/gap", "--lines --producer-seq=3", ""),
    ] {
        let append = |flags: &str, input: &str| {
            let line = format!("append {stream} --json --producer-id=job {flags}");
            server.run_with(&line.split(' ').collect::<Vec<_>>(), input.as_bytes()).ok()
        };
        // The last case finds its stream closed already.
        if flags != "--lines --producer-seq=3" {
            server.run(&["create", stream, "--content-type=application/json"]).ok();
            append("--lines --producer-seq=0", "1\n2\n3\n");
        }
        let output = append(&format!("--close {flags}"), input);
        assert_eq!(json(output.lines().last().unwrap())["closed"], true, "{stream}");
        assert_eq!(json(&server.run(&["head", stream, "--json"]).ok())["closed"], true, "{stream}");
        assert_eq!(json(&server.run(&["read", stream]).ok()), json("[1,2,3]"), "{stream}");
    }
}

#[test]
fn a_read_pages_to_the_end_and_a_json_stream_stays_one_array() {
    let directory = Directory::new();
    let flags = ["--bucket", "demo", "--read-page-size", "1KiB"];
    let server = Server::start(&directory, &flags);
    let text = numbered(2_000, |n| format!("line {n}"));
    server.run(&["create", "demo/log", "--content-type", "text/plain"]).ok();
    server.run_with(&["append", "demo/log", "--batch"], text.as_bytes()).ok();
    assert_eq!(server.run(&["read", "demo/log"]).ok(), text);

    server.run(&["create", "demo/ev", "--content-type", "application/json"]).ok();
    let messages = numbered(2_000, |n| format!("[{n}, 1.0]"));
    let each_wrapped = numbered(2_000, |n| format!("[[{n}, 1.0]]"));
    server.run_with(&["append", "demo/ev", "--batch"], each_wrapped.as_bytes()).ok();
    assert_eq!(server.run(&["read", "demo/ev", "--json"]).ok(), messages);
    let array = server.run(&["read", "demo/ev"]).ok();
    assert_eq!(json(&array).as_array().map(Vec::len), Some(2_000));
    assert!(array.starts_with("[[0, 1.0],[1, 1.0]"), "{}", &array[..40]);

    let last = ["read", "demo/ev", "--json", "--tail-records", "2"];
    assert_eq!(server.run(&last).ok(), "[1998, 1.0]\n[1999, 1.0]\n");
    let from = ["read", "demo/ev", "--json", "--record", "1999"];
    assert_eq!(server.run(&from).ok(), "[1999, 1.0]\n");
}

#[test]
fn an_empty_json_stream_reads_as_an_empty_array() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.run(&["create", "demo/ev", "--content-type", "application/json"]).ok();
    assert_eq!(server.run(&["read", "demo/ev"]).ok(), "[]");
    assert_eq!(server.run(&["read", "demo/ev", "--json"]).ok(), "");
}

#[test]
fn json_lines_of_other_streams_are_wrong_usage() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.run(&["create", "demo/x", "--content-type", "text/plain"]).ok();
    for args in [
        &["read", "demo/x", "--json"][..],
        &["tail", "demo/x", "--json"],
        &["tail", "demo/x", "--record", "1"],
    ] {
        let output = server.run(args).fails_with(2);
        assert!(output.contains("its content type is text/plain"), "{output}");
    }
}

#[test]
fn read_exits_with_0_when_its_pipe_closes() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.run(&["create", "demo/big"]).ok();
    server.run_with(&["append", "demo/big"], &vec![b'x'; 8 << 20]).ok();
    let mut child = spawn(&mut server.client(&["read", "demo/big"]));
    let mut first = [0; 16];
    child.stdout.take().expect("a pipe").read_exact(&mut first).expect("some bytes");
    let output = child.wait_with_output().expect("it ends");
    let printed = String::from_utf8_lossy(&output.stderr);
    assert_eq!((output.status.code(), printed.as_ref()), (Some(0), ""));
}

#[test]
fn a_long_listing_is_paged_to_its_end() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    let agent = ureq::Agent::new_with_defaults();
    for n in 0..1_001 {
        let url = format!("{}/demo/s{n:04}", server.url);
        agent.put(url).send_empty().expect("created");
    }
    let listed = server.run(&["ls", "demo"]).ok();
    let names: Vec<&str> = listed.lines().filter_map(|line| line.split('\t').next()).collect();
    assert_eq!(names.len(), 1_001);
    assert!(names.is_sorted(), "{names:?}");
    assert_eq!(server.run(&["ls", "demo", "--prefix", "s000"]).ok().lines().count(), 10);
}

#[test]
fn a_listing_has_the_documented_columns() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.run(&["create", "demo/x", "--content-type", "text/plain", "--data", "abc"]).ok();
    let listed = server.run(&["ls", "demo"]).ok();
    let row: Vec<&str> = listed.trim_end().split('\t').collect();
    assert_eq!(row[..6], ["x", "Open", "text/plain", "3", "-", "0"]);
    assert!(row[6..8].iter().all(|time| time.ends_with('Z')), "{row:?}");
    assert_eq!(row[8..], ["-"; 3]);

    server.run(&["create", "/v1/stream/a/b", "--data", "x"]).ok();
    let listed = lines(&server.run(&["ls", "--base", "--json"]).ok());
    assert_eq!(listed.len(), 1);
    assert_eq!((&listed[0]["path"], &listed[0]["tail_offset"]), (&json!("a/b"), &json!(1)));
}

#[test]
fn snapshot_retain_and_bootstrap_work_on_one_stream() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.run(&["create", "demo/ev", "--content-type", "application/json"]).ok();
    server.run_with(&["append", "demo/ev", "--batch"], b"1\n2\n3\n").ok();
    let output = server.run(&["retain", "demo/ev", "--record", "2"]).fails_with(4);
    assert!(output.contains("headwater snapshot put demo/ev"), "{output}");

    let put = ["snapshot", "put", "demo/ev", "-", "--record", "2", "--content-type", "text/x"];
    server.run_with(&put, b"one two").ok();
    let shown = json(&server.run(&["snapshot", "show", "demo/ev", "--json"]).ok());
    assert_eq!(
        (&shown["offset"], &shown["content_type"], &shown["bytes"], &shown["up_to_date"]),
        (&json!("00000000000000000004"), &json!("text/x"), &json!(7), &json!(false))
    );
    assert_eq!(server.run(&["snapshot", "get", "demo/ev"]).ok(), "one two");
    let stale = ["snapshot", "put", "demo/ev", "/dev/null", "--record", "1"];
    let output = server.run(&stale).fails_with(4);
    assert!(output.contains("headwater snapshot show demo/ev"), "{output}");

    let kept = server.run(&["retain", "demo/ev", "00000000000000000004"]).ok();
    assert_eq!(kept, "retained_offset\t00000000000000000004\n");
    let output = server.run(&["read", "demo/ev", "--offset", "0"]).fails_with(3);
    assert!(output.contains("hint: `headwater bootstrap demo/ev`"), "{output}");

    assert_eq!(server.run(&["bootstrap", "demo/ev"]).ok(), "one two3\n");
    let parts = lines(&server.run(&["bootstrap", "demo/ev", "--json"]).ok());
    assert_eq!(
        parts,
        [
            json!({
                "part": "head", "snapshot_offset": "00000000000000000004",
                "snapshot_digest": shown["digest"], "next_offset": "00000000000000000006",
                "up_to_date": true, "closed": false,
                "incarnation": shown["incarnation"],
            }),
            json!({"part": "snapshot", "content_type": "text/x", "text": "one two"}),
            json!({"part": "message", "content_type": "application/json", "text": "3"}),
        ]
    );
}

#[test]
fn a_bootstrap_without_a_snapshot_is_its_messages_in_bytes_that_json_can_carry() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.run(&["create", "demo/bin"]).ok();
    server.run_with(&["append", "demo/bin"], &[0xff, 0x00]).ok();
    let parts = lines(&server.run(&["bootstrap", "demo/bin", "--json"]).ok());
    assert_eq!(parts[0]["snapshot_offset"], "-1");
    let content_type = "application/octet-stream";
    let message = json!({"part": "message", "content_type": content_type, "base64": "/wA="});
    assert_eq!(parts[1..], [message]);
}

#[test]
fn publishing_on_the_ds_surface_trims() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.run(&["create", "demo/doc", "--data", "abc"]).ok();
    let tail = "00000000000000000003";
    let put = ["snapshot", "put", "/ds/demo/doc", "/dev/null", "--offset", tail, "--json", "-y"];
    assert_eq!(json(&server.run(&put).ok())["retained_offset"], tail);
    server.run(&["read", "demo/doc", "--offset", "0"]).fails_with(3);
}

#[test]
fn the_base_surface_has_every_verb_too() {
    let directory = Directory::new();
    let server = Server::start(&directory, &[]);
    let stream = "/v1/stream/a b/c";
    server.run(&["create", stream, "--data", "x", "--attrs", "{\"a\":\"ü\"}"]).ok();
    server.run_with(&["append", stream, "--batch"], b"y\n").ok();
    assert_eq!(server.run(&["read", stream]).ok(), "xy\n");
    assert_eq!(json(&server.run(&["attrs", "get", stream]).ok()), json!({"a": "ü"}));
    server.run(&["attrs", "merge", stream, r#"{"b":1}"#]).ok();
    assert_eq!(json(&server.run(&["attrs", "get", stream]).ok()), json!({"a": "ü", "b": 1}));
    server.run(&["attrs", "set", stream, "{}"]).ok();
    assert_eq!(server.run(&["attrs", "get", stream]).ok(), "{}\n");
    server.run(&["snapshot", "put", stream, "/dev/null", "--offset", "1"]).ok();
    assert_eq!(server.run(&["bootstrap", stream]).ok(), "y\n");
    server.run(&["fork", stream, "/v1/stream/fork", "--offset", "1"]).ok();
    assert_eq!(server.run(&["read", "/v1/stream/fork"]).ok(), "x");
}

/// Whoever adds a member to the listing of streams learns here where else it stands.
#[test]
fn listing_fields_match_the_help_and_the_specification() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.run(&["create", "demo/a"]).ok();
    let answer = Wire::open(&server).send("GET", "/demo/streams", &[], b"");
    let page: Value = serde_json::from_slice(&answer.body).expect("JSON");
    let members = |value: &Value| -> BTreeSet<String> {
        value.as_object().expect("an object").keys().cloned().collect()
    };
    let sent = members(&page["streams"][0]);
    let of_rules = BTreeSet::from(["retention_rule", "retention_waits_for"].map(str::to_owned));
    assert_eq!(members(&json(&server.run(&["ls", "demo", "--json"]).ok())), &sent | &of_rules);
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let text = fs::read_to_string(root.join("docs/spec/protocol.md")).expect("a page");
    for described in [
        run(&["ls", "--help"]).ok().split("Columns of buckets").next().expect("a part").to_owned(),
        text.lines()
            .find(|line| line.starts_with("| bucket | `bucket_id`"))
            .expect("a row")
            .to_owned(),
    ] {
        for member in &sent {
            assert!(described.contains(member.as_str()), "{member} is missing: {described}");
        }
    }
}

#[test]
fn streams_are_deleted_by_prefix_or_with_their_bucket() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    let mut wire = Wire::open(&server);
    let others = ["/demo/keep", "/demo/tmp-%25%0A", "/v1/stream/demo/tmp-1", "/v1/stream/demo/x"];
    for path in (0..1_001).map(|n| format!("/demo/tmp-{n}")).chain(others.map(str::to_owned)) {
        assert_eq!(wire.ask("PUT", &path, b"").0, 201);
    }
    let deleted = server.run(&["delete", "demo", "--prefix", "tmp-"]);
    assert_eq!((deleted.code, deleted.stderr.as_str()), (Some(0), "deleted 1002 streams\n"));
    assert_eq!(server.json(&["ls", "demo"])["stream_id"], "keep");

    // With this URL, names are paths in no bucket, but a bucket is still a bucket.
    let base = format!("--url={}/v1/stream", server.url);
    server.run(&["delete", "demo", "--prefix", "tmp-", &base]).ok();
    server.run(&["fork", "demo/keep", "demo/later"]).ok();
    server.run(&["bucket", "rm", "demo", "--with-streams", &base]).ok();
    assert_eq!(server.run(&["ls"]).ok(), "");
    assert_eq!(server.json(&["ls", "/v1/stream"])["path"], "demo/x");
}

#[test]
fn a_key_that_cannot_remove_a_bucket_deletes_none_of_its_streams() {
    let directory = Directory::new();
    let (server, admin) = Server::with_auth(&directory);
    server.run(&["create", "demo/a", "--auth", &admin]).ok();
    let key = server.json(&["key", "create", "--scope", "demo:read,delete", "--auth", &admin]);
    server.run(&["bucket", "rm", "demo", "--with-streams", "--auth", &bearer(&key)]).fails_with(5);
    server.run(&["head", "demo/a", "--auth", &admin]).ok();
}

#[test]
fn flags_of_the_connection_can_stand_before_the_command() {
    let directory = Directory::new();
    let server = Server::spawn(&directory, &["dev", "--listen", "localhost:0"]);
    assert!(server.url.starts_with("http://127.0.0.1:"), "{}", server.url);
    let (url, joined) = (server.url.as_str(), format!("--url={}", server.url));
    run(&["--url", url, "create", "demo/a", "--data=--url"]).ok();
    run(&["--color", "never", &joined, "--timeout", "1m", "append", "demo/a", "--", "--ca"]).ok();
    assert_eq!(server.run(&["read", "demo/a"]).ok(), "--url--ca");
    for args in [["--url", url, "bucket", "ls"], ["bucket", "--url", url, "ls"]] {
        assert!(run(&args).ok().starts_with("demo\t1\t"));
    }
}

#[test]
fn a_header_that_is_not_ascii_reaches_the_server() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.run(&["create", "demo/a"]).ok();
    let output = server.run(&["append", "demo/a", "1", "--seq", "größe"]).fails_with(1);
    assert!(output.contains("400 INVALID_HEADER"), "{output}");
}
