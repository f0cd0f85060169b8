//! `GET {stream}/download` (`protocol.md` §9.6).

use crate::compression::{decoded, proxied};
use crate::support::{Headwater, PAGE, SURFACES, get, head, percent_encode, put};

const DISPOSITION: &str = "content-disposition";

#[test]
fn a_download_has_all_pages_and_its_length_on_each_surface() {
    let mut server = Headwater::start();
    let line = "a line\n".repeat(PAGE / 7);
    let length = (6 * line.len()).to_string();
    for (number, (prefix, mark)) in SURFACES.iter().enumerate() {
        let ends = server.text_stream(&format!("{prefix}/{number}.log"), &[line.as_str(); 6]);
        server.restart();
        for coding in ["identity", "gzip", "zstd"] {
            let download = proxied(get(format!("{prefix}/{number}.log{mark}/download")), coding);
            let answer = server.send(download).expect(200).has(&[
                (DISPOSITION, &format!("attachment; filename=\"{number}.log\"")),
                ("content-type", "text/plain"),
                ("cache-control", "no-store"),
                ("stream-next-offset", &ends[5]),
                ("content-length", &length),
            ]);
            assert!(answer.body == line.repeat(6).as_bytes(), "{coding}");
        }
    }
}

#[test]
fn a_download_of_one_page_is_compressed() {
    let server = Headwater::start();
    let text = "x".repeat(PAGE);
    server.text_stream("/demo/s", &[&text]);
    for coding in ["gzip", "zstd"] {
        let answer = server.send(proxied(get("/demo/s/download"), coding));
        assert!(decoded(&answer.has(&[("content-encoding", coding)])) == text.as_bytes());
    }
}

#[test]
fn a_download_is_not_resumed_after_the_beginning_is_discarded() {
    let server = Headwater::start();
    let ends = server.text_stream("/demo/s", &["ab", "cd", "ef"]);
    let download = |range| get("/demo/s/download").header("Range", range);
    let first = server.send(download("bytes=3-")).expect(200);
    assert_eq!(first.text(), "abcdef");

    server.publish(&format!("/ds/demo/s/snapshot/{}", ends[0]), "a state");
    for range in ["bytes=1-", "bytes=3-4", "bytes=4-", "bytes=99-"] {
        let answer = server.send(download(range));
        answer.problem(410, "OFFSET_TRIMMED").has(&[("stream-retained-offset", &ends[0])]);
    }
    let checked = download("bytes=3-").header("If-Range", first.need("etag"));
    for request in [checked, download("bytes=0-"), get("/demo/s/download")] {
        assert_eq!(server.send(request).expect(200).text(), "cdef");
    }
    server.send(head("/demo/s/download").header("Range", "bytes=3-")).expect(200);
}

#[test]
fn json_is_one_array_of_the_stored_messages_whatever_the_request_asks_for() {
    let server = Headwater::with(|config| config.state_offsets = true);
    let event = r#"{"headers":{"operation":"insert"}}"#;
    server.json_stream("/v1/stream/s", &[event, "2"]);
    server.create("/v1/stream/empty", "application/json", "");
    for query in ["", "?record_view=envelope&offset=now&live=sse"] {
        for accept in ["*/*", "application/x-ndjson"] {
            let download = get(format!("/v1/stream/s/~/download{query}")).header("Accept", accept);
            assert_eq!(server.send(download).text(), format!("[{event},2]"));
        }
    }
    assert_eq!(server.send(get("/v1/stream/empty/~/download")).text(), "[]");
}

#[test]
fn a_header_shows_that_the_beginning_is_discarded_and_head_has_the_size() {
    let server = Headwater::start();
    let ends = server.json_stream("/demo/s", &["1", "22", "333"]);
    server.send(get("/demo/s/download")).expect(200).lacks(&["stream-retained-offset"]);
    server.publish(&format!("/ds/demo/s/snapshot/{}", ends[0]), "a state");
    let headers = [
        ("stream-retained-offset", ends[0].as_str()),
        ("content-length", "8"),
        (DISPOSITION, "attachment; filename=\"s\""),
    ];
    assert_eq!(server.send(get("/demo/s/download")).has(&headers).text(), "[22,333]");
    server.send(head("/demo/s/download")).expect(200).has(&headers);
}

#[test]
fn it_is_not_refused_while_the_boundary_moves() {
    let server = Headwater::start();
    server.create("/demo/s", "application/json", format!("{:?}", [1; 50]));
    std::thread::scope(|scope| {
        let trims = scope.spawn(|| {
            for record in 1..50 {
                server.publish(&format!("/ds/demo/s/snapshot?record={record}"), "");
            }
        });
        while !trims.is_finished() {
            server.send(get("/demo/s/download")).expect(200);
        }
    });
}

#[test]
fn neither_the_name_nor_the_content_can_instruct_a_browser() {
    let server = Headwater::start();
    let path = format!("/demo/{}", percent_encode("ü\"\r\nSet-Cookie: a"));
    let name =
        "attachment; filename=\"____Set-Cookie_ a\"; filename*=UTF-8''%C3%BC___Set-Cookie_%20a";
    for (number, kind) in ["text/html", "application/pdf"].into_iter().enumerate() {
        server.create(&format!("{path}{number}"), kind, "<script>alert(1)</script>");
        let answer = server.send(get(format!("{path}{number}/download")));
        answer.has(&[("content-security-policy", "sandbox")]).lacks(&["set-cookie"]);
    }
    server.create(&path, "text/plain", "");
    server.send(get(format!("{path}/download"))).has(&[(DISPOSITION, name)]);
}

#[test]
fn a_stream_may_still_be_named_download() {
    let server = Headwater::start();
    for path in ["/demo/download", "/v1/stream/job/download"] {
        server.send(put(path).text("mine")).expect(201);
        assert_eq!(server.send(get(path)).lacks(&[DISPOSITION]).text(), "mine");
    }
    server.send(get("/ds/demo/download")).expect(200).lacks(&[DISPOSITION]);
    server.send(get("/v1/stream/job/~/download")).problem(404, "STREAM_NOT_FOUND");
    server.send(get("/demo/download/download")).expect(200).need(DISPOSITION);
}
