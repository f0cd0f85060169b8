//! `headwater import`, from Headwater and from a fake server with other offsets.

mod completeness;
mod extensions;

use serde_json::{Value, json};

use crate::fake::{answer, cut_off, listen, no_producers, serve};
use crate::retention::trimmed_log;
use crate::support::{DEMO, Directory, Server, lines, numbered, run, send};

/// Creates `demo/doc`: three messages, of which the first is discarded, and a snapshot of two.
pub(crate) fn document(server: &Server) {
    server.run(&["create", "demo/doc", "--ttl=1h", r#"--attrs={"title":"ü"}"#]).ok();
    server.run_with(&["append", "demo/doc", "--batch", "--close"], b"a\n\xff\0\nccc").ok();
    let put = ["snapshot", "put", "demo/doc", "-", "--offset=5", "--content-type=text/x"];
    server.run_with(&put, b"state").ok();
    server.run(&["retain", "demo/doc", "2"]).ok();
}

/// The output of `head`, without name and incarnation.
pub(crate) fn settings(server: &Server, stream: &str) -> Value {
    let mut head = server.json(&["head", stream]);
    (head["stream"], head["incarnation"]) = (Value::Null, Value::Null);
    head
}

#[test]
fn a_bucket_is_copied_with_all_that_its_streams_have() {
    let (from, to) = (Directory::new(), Directory::new());
    let source = Server::start(&from, &["--bucket=demo", "--read-page-size=4KiB"]);
    let target = Server::start(&to, &[]);
    source.create_json("demo/100% ü", "[[1,2],1.0,{\"a\":\n9007199254740993},[]]");
    let many = numbered(5_000, |n| n.to_string());
    source.run_with(&["append", "demo/100% ü", "--batch"], many.as_bytes()).ok();
    source.run(&["create", "demo/empty", "--expires-at=2999-01-01T00:00:00Z"]).ok();
    document(&source);
    trimmed_log(&source);
    source.run(&["retention-rule", "demo", "max-messages=1"]).ok();

    let import = || lines(&target.run(&["import", &format!("{}/demo", source.url), "--json"]).ok());
    let doc = json!({
        "stream": "demo/doc", "bytes": 6, "appended_bytes": 6, "closed": true,
        "differences": ["ttl_restarts"],
    });
    assert_eq!(import()[1], doc);
    source.run(&["append", "demo/100% ü", "42"]).ok();
    let appended: Vec<_> = import().iter().map(|row| row["appended_bytes"].clone()).collect();
    assert_eq!(appended, [3, 0, 0, 0]);
    for args in [
        &["read", "demo/100% ü"][..],
        &["read", "demo/doc"],
        &["bootstrap", "demo/doc"],
        &["attrs", "get", "demo/doc"],
        &["read", "demo/log"],
    ] {
        assert_eq!(target.run(args).ok(), source.run(args).ok(), "{args:?}");
    }
    for name in ["demo/100% ü", "demo/empty", "demo/doc", "demo/log"] {
        assert_eq!(settings(&target, name), settings(&source, name));
    }
    assert_eq!(target.json(&["ls"])["retention_rule"], "max-messages=1");
    source.run(&["delete", "demo/empty"]).ok();
    let output = target.run(&["import", &format!("{}/demo", source.url)]).stderr;
    assert!(output.contains("note: demo/empty: only on the target"), "{output}");
}

#[test]
fn the_limits_and_keys_that_stay_at_the_source_are_named() {
    let from = Directory::new();
    let to = Directory::new();
    let (source, admin) = Server::with_auth(&from);
    let target = Server::start(&to, &[]);
    let as_admin = |args: &[&str]| source.json(&[args, &["--auth", &admin]].concat());
    as_admin(&["bucket", "create", "acme"]);
    as_admin(&["limits", "set", "acme", "--max-streams=50", "--max-request-rate=900"]);
    let reader = as_admin(&["key", "create", "--scope=acme:read"]);
    let of_other_bucket = as_admin(&["key", "create", "--scope=globex:read"]);
    let url = format!("{}/acme", source.url);
    let notes = |auth: &str| target.run(&["import", &url, "--source-auth", auth]).stderr;

    let first = notes(&admin);
    assert!(first.contains("max_streams=50") && first.contains("max_request_rate=900"), "{first}");
    let is_named = |key: &Value| first.contains(key["key_id"].as_str().unwrap());
    assert!(is_named(&reader) && !is_named(&of_other_bucket), "{first}");

    target.run(&["limits", "set", "acme", "--max-streams=50"]).ok();
    let second = notes(&crate::support::bearer(&reader));
    assert!(second.contains("limits of acme are not copied: max_request_rate=900\n"), "{second}");
    assert!(second.contains("API keys for acme are not copied: cannot list them"), "{second}");
}

#[test]
fn existing_streams_with_other_content_are_skipped_and_not_changed() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    for name in ["a-cut", "a-longer", "a-new", "a-other", "a-type", "b"] {
        server.create_json(&format!("/v1/stream/{name}"), "[123,4]");
    }
    let existing =
        [("demo/a-cut", "[12]"), ("demo/a-longer", "[123,4,5]"), ("demo/a-other", "[124]")];
    for (name, array) in existing {
        server.create_json(name, array);
    }
    server.run(&["create", "demo/a-type"]).ok();
    let run =
        server.run(&["import", &format!("{}/v1/stream", server.url), "--prefix=a", "--as=demo"]);
    assert_eq!((run.code, run.stdout.as_str()), (Some(4), "demo/a-new\t6\t6\tfalse\n"), "{run:?}");
    assert!(run.stderr.contains("4 of 5 streams were skipped"), "{}", run.stderr);
    for (name, array) in existing {
        assert_eq!(server.run(&["read", name]).ok(), array);
    }
}

#[test]
fn an_import_stopped_by_a_quota_resumes_without_a_gap() {
    let (from, to) = (Directory::new(), Directory::new());
    let source = Server::start(&from, DEMO);
    // Two batches, of which the first fills the bucket.
    let array = (0..5_000).collect::<Value>().to_string();
    source.create_json("demo/a", &array);
    let import = ["import", &format!("{}/ds/demo/a", source.url)];
    let output = Server::start(&to, &["--max-bucket-size=1KiB"]).run(&import).fails_with(6);
    assert!(output.contains("BUCKET_BYTES_LIMIT"), "{output}");
    let target = Server::start(&to, &[]);
    target.run(&import).ok();
    assert_eq!(target.run(&["read", "demo/a"]).ok(), array);
}

#[test]
fn import_and_delete_work_with_fewer_connections_than_streams() {
    let (from, to) = (Directory::new(), Directory::new());
    let flags = ["--bucket=demo", "--max-connections=16", "--idle-timeout=1h"];
    let (source, target) = (Server::start(&from, &flags), Server::start(&to, &flags));
    let deepest = format!("{}1{}", "{\"a\":".repeat(128), "}".repeat(128));
    source.create_json("demo/s", &deepest);
    source.run(&["append", "demo/s", &deepest]).ok();
    for n in 0..40 {
        source.run(&["fork", "demo/s", &format!("demo/s{n}")]).ok();
    }
    let rows = lines(&target.run(&["import", &format!("{}/demo", source.url), "--json"]).ok());
    assert!(rows.len() == 41 && rows.iter().map(|row| row["stream"].as_str()).is_sorted());
    assert_eq!(target.run(&["read", "demo/s39"]).ok(), format!("[{deepest},{deepest}]"));
    target.run(&["delete", "demo", "--prefix=s", "--yes"]).ok();
    assert_eq!(target.run(&["ls", "demo"]).ok(), "");
}

#[test]
fn many_urls_of_one_server_take_one_request_for_its_version() {
    let (from, to) = (Directory::new(), Directory::new());
    let (source, target) = (Server::start(&from, DEMO), Server::start(&to, DEMO));
    let urls = ["demo/a", "demo/b", "demo/c"].map(|name| {
        source.create_json(name, "[1]");
        format!("{}/{name}", source.url)
    });
    let rows = lines(&target.run(&["import", &urls[0], &urls[1], &urls[2], "--json"]).ok());
    assert_eq!(rows.len(), 3);
    let metrics = send(&source, "GET", "/-/metrics", "", "");
    let series = r#"headwater_http_requests_total{route="version",status="2xx"}"#;
    assert!(metrics.contains(&format!("{series} 1\n")), "{metrics}");
}

fn page(content_type: &str, next: &str, more: &str, body: &str) -> String {
    let headers = format!("Content-Type: {content_type}\r\nStream-Next-Offset: {next}\r\n{more}");
    answer("200 OK", &headers, body)
}

fn not_found() -> String {
    answer("404 Not Found", "", "")
}

const AT_END: &str = "Stream-Up-To-Date: true\r\n";

#[test]
fn another_server_is_read_by_its_own_offsets_and_credential_through_a_broken_connection() {
    let directory = Directory::new();
    let (target, admin) = Server::with_auth(&directory);
    let page = |next, more, body| page("application/json", next, more, body);
    let (url, serving) = serve(vec![
        not_found(),
        page("01J_c+9", "Stream-Closed: true\r\nStream-TTL: 600\r\n", ""),
        page("01J_a+7", "", " [ 1.0 ,\n[2] ] "),
        cut_off(&page("01J_c+9", AT_END, "[3,4,567]"), 2),
        // The repeated page ends earlier.
        page("01J_b+0", "", "[3]"),
        page("01J_c+9", AT_END, "[4,567]"),
        // These offsets do not confirm the length, so the source is read again.
        page("01J_c+9", AT_END, "[1.0,[2],3,4,567]"),
    ]);
    let source = format!("{url}/api/v1/stream/chat/a%20b");
    target.run(&["import", &source, "--auth", &admin, "--source-auth=Basic old"]).ok();
    let copy = |verb| target.run(&[verb, "/v1/stream/chat/a b", "--auth", &admin]).ok();
    assert_eq!(copy("read"), "[1.0,[2],3,4,567]");
    assert!(copy("head").contains("closed\ttrue\nttl_seconds\t600\n"));

    let expected = ["-1", "01J_a%2B7", "01J_a%2B7", "01J_b%2B0", "-1"].map(|offset| {
        let line = format!("GET /api/v1/stream/chat/a%20b?offset={offset} HTTP/1.1");
        [line, "authorization: Basic old".to_owned()]
    });
    assert_eq!(serving.join().expect("it served")[4..], expected.concat());
}

#[test]
fn a_byte_import_resumes_across_changed_pages_larger_than_an_append() {
    let directory = Directory::new();
    let target = Server::start(&directory, &["--max-append-size=5MiB"]);
    let text = "0123456789".repeat(600_000);
    for content in [&text[..7], &text] {
        let next = format!("{:016}_{:016}", 3, content.len() + 5);
        let page = |body| page("text/plain", &next, AT_END, body);
        let (url, serving) =
            serve(vec![not_found(), page(""), not_found(), page(content), page(content)]);
        target.run(&["import", &format!("{url}/log"), "--as=demo/a", "--auth=Bearer new"]).ok();
        assert!(target.run(&["read", "demo/a"]).ok() == content);
        assert_eq!(serving.join().expect("it served").len(), 5, "no credential");
    }
}

#[test]
fn sources_that_cannot_be_copied_end_with_their_reason() {
    let directory = Directory::new();
    let target = Server::start(&directory, &[]);
    let page = |next, body| page("application/json", next, "", body);
    let version = answer("200 OK", "", r#"{"name":"headwater"}"#);
    for (path, answers, code, reason) in [
        ("", vec![not_found()], 2, "cannot list its streams"),
        ("/a", vec![not_found(), not_found()], 3, "at the source"),
        ("/a", vec![not_found(), answer("401 Unauthorized", "", "")], 5, "--source-auth"),
        (
            "/a",
            vec![not_found(), page("z", ""), page("a", "[]"), page("a", "[]")],
            1,
            "no progress",
        ),
        ("/a", vec![not_found(), page("z", ""), page("z", "{}")], 1, "unexpected JSON"),
        (
            "/a",
            vec![version, page("2", ""), no_producers(), page("2", "[1]")],
            1,
            "boundaries of messages",
        ),
    ] {
        let (url, serving) = serve(answers);
        let output = target.run(&["import", &format!("{url}/v1/stream{path}")]).fails_with(code);
        assert!(output.contains(reason), "{output}");
        serving.join().expect("it served");
        assert_eq!(target.run(&["ls", "--base"]).ok(), "", "{reason}: an empty copy is left");
    }
}

#[test]
fn a_copy_that_reads_back_differently_exits_with_7() {
    let directory = Directory::new();
    let source = Server::start(&directory, DEMO);
    source.run(&["create", "demo/a", "--content-type=text/plain", "--data=abc"]).ok();
    let (url, serving) = serve(vec![
        not_found(),
        answer("201 Created", "Stream-Next-Offset: 0\r\n", ""),
        answer("204 No Content", "Stream-Next-Offset: 3\r\n", ""),
        page("text/plain", "3", "", ""),
        page("application/vnd.headwater.frames", "3", AT_END, "\0\0\0\x03abd"),
    ]);
    let output = run(&["import", &format!("{}/demo/a", source.url), "--url", &url]).fails_with(7);
    assert!(output.contains("differs from what was written"), "{output}");
    serving.join().expect("it served");
}

/// A server with a new address and these JSON streams. It forbids those without an array.
fn other_server(streams: &[(&str, &'static str)], headers: &'static str) -> String {
    let streams: Vec<_> =
        streams.iter().map(|(path, array)| ((*path).to_owned(), *array)).collect();
    listen(move |request| {
        let asked = request.line.split([' ', '?']).nth(1).expect("a path");
        let response = match streams.iter().find(|(path, _)| path == asked) {
            None => not_found(),
            Some((_, "")) => answer("403 Forbidden", "", ""),
            Some((_, html @ "<h1>Sign in")) => {
                answer("200 OK", "Content-Type: text/html\r\n", html)
            }
            Some((_, array)) => {
                let body = if request.line.starts_with("HEAD") { "" } else { array };
                page("application/json", &(array.len() - 1).to_string(), headers, body)
            }
        };
        response.into()
    })
}

#[test]
fn a_copy_is_continued_from_another_path_unless_that_is_another_stream() {
    const ALICE: &str = "/v1/stream/alice/inbox";
    const BOB: &str = "/v1/stream/bob/inbox";
    let directory = Directory::new();
    let target = Server::start(&directory, &[]);
    for (bucket, incarnation) in [("plain", ""), ("ursula", "Stream-Incarnation: 1\r\n")] {
        let import_first = |streams: &[(&str, &'static str)], flags: &[&str]| {
            let source = other_server(streams, incarnation) + streams[0].0;
            target.run(&[&["import", &source, "--as", bucket], flags].concat())
        };
        let name = format!("{bucket}/inbox");
        import_first(&[(ALICE, "[1]")], &[]).ok();
        for (path, of_alice) in [(BOB, "[1]"), (BOB, "[1,2]"), (BOB, ""), ("/bob/inbox", "[1]")] {
            let ran = import_first(&[(path, "[1,9]"), (ALICE, of_alice)], &[]);
            assert!(ran.fails_with(4).contains("another path"));
        }
        let ran = import_first(&[(BOB, "[1,9]"), (ALICE, "<h1>Sign in")], &[]);
        assert!(ran.fails_with(4).contains("another path"));
        target.create_json(&format!("{bucket}/own"), "[1,9]");
        target
            .run(&["import", &format!("{}/{bucket}/own", target.url), "--as", &name])
            .fails_with(4);
        for (streams, warns) in [
            (&[(ALICE, "[1,2]")][..], false),
            (&[("/api/v1/stream/alice/inbox", "[1,2,3]")], false),
            (&[("/v1/stream/renamed/inbox", "[1,2,3,4]")], true),
            (&[("/alias/inbox", "[1,2,3,4,5]"), (ALICE, "[1,2,3,4,5,6]")], true),
        ] {
            let ran = import_first(streams, &[]);
            assert_eq!(ran.stderr.contains("from another path"), warns, "{ran:?}");
            ran.ok();
        }
        import_first(&[(BOB, "[1,2,3,4,5,6]"), (ALICE, "[1]")], &["--source-moved"]).ok();
        assert_eq!(target.run(&["read", &name]).ok(), "[1,2,3,4,5,6]");
    }
}

#[test]
fn a_copy_is_not_continued_from_its_path_with_an_encoded_slash() {
    let directory = Directory::new();
    let target = Server::start(&directory, &[]);
    let streams = &[
        ("/v1/stream/a/b", "[1]"),
        ("/v1/stream/a%2Fb", "[1,9]"),
        ("/v1/stream/c/d", "[1]"),
        ("/v1/stream/c%2Fd", "[1,9]"),
    ];
    let url = other_server(streams, "");
    let import = |path| target.run(&["import", &format!("{url}/v1/stream/{path}")]);
    import("a/b").ok();
    // A stored copy can lack the path of its source.
    let create = ureq::put(format!("{}/v1/stream/c/d", target.url));
    let create = create.header("stream-imported", "true").content_type("application/json");
    create.send("[1]").expect("created");
    import("a%2Fb").fails_with(4);
    import("c%2Fd").fails_with(4);
}

#[test]
fn a_stored_copy_without_a_source_path_is_continued_with_a_warning_if_it_is_renamed() {
    let directory = Directory::new();
    let target = Server::start(&directory, DEMO);
    for (name, is_renamed) in [("/v1/stream/inbox", true), ("/v1/stream/bob/inbox", false)] {
        let create = ureq::put(format!("{}{name}", target.url)).header("stream-imported", "true");
        create.content_type("application/json").send("[1]").expect("created");
        for appends in [true, false] {
            let page = |body| page("application/json", "4", "", body);
            let (url, _serving) = serve(vec![not_found(), page(""), page("[1,9]")]);
            let ran = target.run(&["import", &format!("{url}/v1/stream/bob/inbox"), "--as", name]);
            let warns = ran.stderr.contains("does not name its source");
            assert_eq!((ran.code, warns), (Some(0), is_renamed && appends), "{ran:?}");
        }
    }
}

#[test]
fn an_encoded_slash_is_a_slash_only_under_v1_stream() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.create_json("/v1/stream/runs/7/log", "[1]");
    let import = |path| server.run(&["import", &format!("{}{path}", server.url), "--as=demo/log"]);
    import("/v1/stream/runs%2F7%2flog").ok();
    assert_eq!(server.run(&["read", "demo/log"]).ok(), "[1]");
    import("/demo%2Flog").fails_with(2);
}
