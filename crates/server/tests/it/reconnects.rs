//! SSE reads that are sent again with `Last-Event-ID`.

use crate::support::{Headwater, Request, Sse, column, get, head, offset, post, put};

const JSON: &str = "application/json";

fn again(query: &str, last: &str) -> Request {
    get(format!("/demo/s?live=sse&{query}")).header("Last-Event-ID", last)
}

fn open(server: &Headwater, query: &str, last: &str) -> Sse {
    Sse::open_with(server.connect(), &again(query, last))
}

fn last_id(sse: &Sse) -> String {
    let text = str::from_utf8(&sse.raw).unwrap();
    text.lines().rev().find_map(|line| line.strip_prefix("id:")).unwrap().to_owned()
}

#[test]
fn max_records_counts_across_reconnects() {
    for start in ["record=1", "record=now", "tail_records=1"] {
        let server = Headwater::start();
        let is_behind = start == "tail_records=1";
        server.create("/demo/s", JSON, if is_behind { "[0,1]" } else { "0" });
        let query = format!("{start}&max_records=3");
        let mut first = open(&server, &query, "");
        if !is_behind {
            first.control();
            server.append("/demo/s", JSON, "1");
        }
        assert_eq!(first.pair().0, "[1]");
        server.append("/demo/s", JSON, "[2,3,4,5]");
        let mut second = open(&server, &query, &last_id(&first));
        assert_eq!(second.pair().0, "[2,3]", "{start}");
        let last = last_id(&second);
        let over = server.send(again(&query, &last)).expect(204).lacks(&["stream-closed"]);
        assert_eq!(over.next_offset(), offset(8));
        assert_eq!(server.send(get(format!("/demo/s?offset={last}"))).text(), "[4,5]");
    }
}

#[test]
fn a_reader_beyond_the_tail_keeps_waiting_until_the_stream_is_closed() {
    let server = Headwater::start();
    server.write("s", "ab");
    assert_eq!(open(&server, "offset=9", &offset(9)).control()["streamNextOffset"], offset(9));
    server.send(again("record=0", &offset(2))).problem(400, "RECORDS_NEED_JSON");
    server.send(post("/demo/s").header("Stream-Closed", "true")).expect(204);
    server.send(again("offset=9", &offset(9))).expect(204).has(&[("stream-beyond-tail", "true")]);
}

#[test]
fn an_unknown_last_event_id_restarts_the_read_and_a_trimmed_one_is_410() {
    let server = Headwater::start();
    server.create("/demo/s", JSON, "[0,1,2]");
    assert_eq!(open(&server, "offset=4", "99").pair().0, "[0,1,2]");
    server.publish("/ds/demo/s/snapshot/2", "state");
    for (query, data) in
        [("offset=oldest", "[1,2]"), ("tail_records=1", "[2]"), ("record=2", "[2]")]
    {
        assert_eq!(open(&server, query, "99").pair().0, data);
        server.send(again(query, "0")).problem(410, "OFFSET_TRIMMED");
    }
    assert_eq!(open(&server, "offset=now", "99").control()["streamNextOffset"], offset(6));
    let stream = server.send(head("/demo/s"));
    let query = format!("offset=oldest&incarnation={}", stream.need("stream-incarnation"));
    server.send(again(&query, "3")).problem(400, "OFFSET_NOT_A_BOUNDARY");
}

#[test]
fn the_parameter_last_event_id_resumes_a_read_unless_the_header_does() {
    let server = Headwater::start();
    server.create("/demo/s", JSON, "[0,1,2]");
    let [first, second, third] = [2, 4, 6].map(|end| format!("lastEventId={}", offset(end)));
    for (query, header, data) in [
        (format!("offset=-1&{first}"), "", "[1,2]"),
        (format!("offset=now&{first}"), "", "[1,2]"),
        (format!("offset=-1&{first}"), "4", "[2]"),
        (format!("offset=-1&{first}&{second}"), "", "[2]"),
        (format!("offset=-1&{first}&lastEventId=4"), "", "[1,2]"),
        (format!("tail_records=2&max_records=2&{first}%3A2"), "", "[1]"),
    ] {
        assert_eq!(open(&server, &query, header).pair().0, data, "{query}");
    }
    assert_eq!(server.send(get(format!("/demo/s?offset=-1&{first}"))).text(), "[0,1,2]");
    server.send(post("/demo/s").header("Stream-Closed", "true")).expect(204);
    server.send(get(format!("/demo/s?offset=-1&live=sse&{third}"))).expect(204);
    for beyond in ["0000000000000001_0000000000000002", "10000000000000000000"] {
        let target = format!("/demo/s?offset={beyond}&live=sse");
        assert!(server.send(get(&target)).text().contains(&format!("id:{beyond}\n")));
        server.send(get(format!("{target}&lastEventId={beyond}"))).expect(204);
    }
}

/// An application may send its own values in the parameter.
#[test]
fn the_parameter_last_event_id_is_ignored_unless_it_has_the_form_of_an_id() {
    let server = Headwater::start();
    server.create("/demo/s", JSON, "[0,1,2]");
    let of_another_server = "0000000000000000_0000000000000004";
    for value in ["", "undefined", "-1", "2", "6", "20261230230221123456", of_another_server] {
        let query = format!("offset=2&lastEventId={value}");
        assert_eq!(open(&server, &query, "").pair().0, "[1,2]", "{query}");
        let query = format!("offset=-1&lastEventId={value}");
        assert_eq!(open(&server, &query, "").pair().0, "[0,1,2]", "{query}");
    }
}

#[test]
fn the_parameter_last_event_id_resumes_the_change_feed() {
    let server = Headwater::start();
    server.write("before", "x");
    let token = server.send(get("/-/changes/demo")).value()["next"].as_str().unwrap().to_owned();
    server.write("after", "x");
    let event = server.sse(&format!("/-/changes/demo?live=sse&lastEventId={token}")).next();
    let changes: serde_json::Value = serde_json::from_str(&event.unwrap().data).unwrap();
    assert_eq!(column(&changes["streams"], "stream_id"), ["after"]);
}

#[test]
fn the_id_is_the_last_line_of_each_event() {
    let server = Headwater::start();
    for (name, content_type, body, query) in [
        ("text", "text/plain", "a\nid:1\n", "offset=-1"),
        ("binary", "application/octet-stream", "a", "offset=-1"),
        ("json", "application/json", "1", "offset=-1&record_view=envelope"),
        ("limited", "application/json", "1", "tail_records=1&max_records=1"),
    ] {
        let create = put(format!("/demo/{name}")).typed(content_type, body);
        let created = server.send(create.header("Stream-Closed", "true"));
        let answer = server.send(get(format!("/demo/{name}?live=sse&{query}")));
        let events: Vec<&str> = answer.text().split_terminator("\n\n").collect();
        assert_eq!(events.len(), 2, "{name}");
        for event in events {
            let (fields, id) = event.split_once("\nid:").unwrap();
            assert!(fields.contains("\ndata:") && !id.contains('\n'), "{event}");
            assert!(id.starts_with(created.next_offset()), "{event}");
        }
    }
}
