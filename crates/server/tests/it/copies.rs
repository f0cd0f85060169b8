//! The headers with which `PUT` creates a copy (`protocol.md` §5).

use crate::support::{Headwater, RESTARTS, get, head, offset, put};

#[test]
fn a_copy_with_a_start_has_the_offsets_and_records_of_its_trimmed_source() {
    let mut server = Headwater::start();
    let copy = put("/demo/a").header("Stream-Start-Offset", 20).header("Stream-Start-Record", 7);
    server.send(copy.header("Stream-Copy-Of", "source-1").json("[7,8]")).expect(201);
    for restart in RESTARTS {
        restart(&mut server);
        server.send(get("/demo/a")).problem(410, "OFFSET_TRIMMED");
        for (start, expected) in
            [("offset=oldest", "[7,8]"), ("offset=22", "[8]"), ("record=8", "[8]")]
        {
            assert_eq!(server.send(get(format!("/demo/a?{start}"))).text(), expected);
        }
        server.send(head("/demo/a")).has(&[
            ("stream-retained-offset", &offset(20)),
            ("stream-snapshot-placeholder", "true"),
            ("stream-copy-of", "source-1"),
        ]);
    }
}

#[test]
fn malformed_headers_of_a_copy_create_nothing() {
    let server = Headwater::start();
    server.write("source", "one");
    let from = |start| put("/demo/a").header("Stream-Start-Offset", start);
    for request in [
        from("-1"),
        from("9007199254740992"),
        from("3").header("Stream-Start-Record", 4),
        from("3").header("Stream-Forked-From", "/demo/source"),
        put("/demo/a").header("Stream-Start-Record", 0),
        put("/demo/a").header("Stream-Copy-Of", "x".repeat(65)),
    ] {
        server.send(request).problem(400, "INVALID_HEADER");
    }
    server.send(head("/demo/a")).expect(404);
}

#[test]
fn an_imported_stream_and_its_fork_refuse_offsets_of_the_other_server() {
    let server = Headwater::start();
    server.send(put("/demo/a").header("Stream-Imported", "true").text("one")).expect(201);
    server.send(put("/demo/fork").header("Stream-Forked-From", "/demo/a")).expect(201);
    let [zero, three] = [0, 3].map(|at| format!("{:016}_{at:016}", 0));
    for path in ["/demo/a", "/demo/fork"] {
        assert_eq!(server.send(get(format!("{path}?offset={zero}"))).text(), "one");
        for request in [
            get(format!("{path}?offset={three}")),
            get(format!("{path}?offset=-1&live=sse")).header("Last-Event-ID", &three),
            put(format!("{path}/snapshot/{three}")).text("state"),
            put("/demo/b").header("Stream-Forked-From", path).header("Stream-Fork-Offset", &three),
        ] {
            server.send(request).problem(400, "INVALID_OFFSET");
        }
    }
}
