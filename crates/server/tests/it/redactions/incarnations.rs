//! Which requests may name the incarnation from before a redaction.

use serde_json::json;

use super::*;
use crate::support::{delete, offset, patch, put};

const INCARNATION: &str = "stream-incarnation";

/// A server whose [`CHAT`] is redacted, with its earlier and its present incarnation.
fn redacted() -> (Headwater, String, String) {
    let server = Headwater::start();
    let old = chat(&server);
    redact(&server, CHAT, AT);
    let new = incarnation(&server, CHAT);
    assert_eq!(new, format!("{old}.1"));
    (server, old, new)
}

#[test]
fn a_writer_goes_on_with_its_earlier_revision_and_gets_it_back() {
    let (server, old, _) = redacted();
    let send = |request: Request| server.send(request.header(INCARNATION, &old));
    let batch = post(format!("{CHAT}/append-batch")).text(b"\0\0\0\x01c\0\0\0\x01d");
    for (request, status) in [
        (head(CHAT), 200),
        (post(CHAT).text("a").header("Stream-Seq", "1"), 204),
        (post(CHAT).text("b").producer("p", 0, 0), 200),
        (batch, 200),
        (post(CHAT).text("gap").producer("p", 0, 5), 409),
        (post(CHAT).header("Stream-Closed", "true"), 204),
    ] {
        send(request).expect(status).has(&[(INCARNATION, &old)]);
    }
    assert_eq!(text(&server, CHAT), format!("card: {MASKED}, thanksabcd"));
    send(redaction(CHAT, 0)).expect(200).has(&[(INCARNATION, &format!("{old}.2"))]);
}

#[test]
fn all_other_requests_are_told_about_the_redaction() {
    let (server, old, new) = redacted();
    let at = |resource: &str| format!("{CHAT}/{resource}");
    let reads = ["bootstrap", "download", "attrs", "info", "forks", "producers", "snapshot"];
    let others = [
        get(CHAT),
        put(CHAT).text(""),
        post(CHAT).text("a").header("Stream-Expected-Offset", offset(33)),
        post(CHAT).text("a").header("If-Match", "*"),
        put(at(&format!("snapshot/{}", offset(33)))).text(SECRET),
        put(at(&format!("retention/{}", offset(0)))),
        put(at("retention-rule")).header("Stream-Retention", "max-messages=1"),
        patch(at("attrs")).json(json!({ "title": SECRET }).to_string()),
        delete(CHAT),
    ];
    for request in reads.into_iter().map(|resource| get(at(resource))).chain(others) {
        expect_redacted(server.send(request.header(INCARNATION, &old))).has(&[(INCARNATION, &new)]);
    }
    for other in [format!("{old}.2"), format!("{old}.0"), format!("{old}.01")] {
        let refused = server.send(post(CHAT).text("a").header(INCARNATION, other));
        assert!(refused.problem(409, "STREAM_REPLACED").value()["redacted"].is_null());
    }
    assert_eq!(text(&server, &format!("{CHAT}?incarnation={new}")).len(), 33);
    assert_eq!(server.send(get("/demo/streams")).value()["streams"][0]["incarnation"], new);
}

#[test]
fn a_tag_from_before_a_redaction_matches_no_more() {
    let server = Headwater::start();
    chat(&server);
    let tag = || server.send(head(CHAT)).need("etag").to_owned();
    let old = tag();
    redact(&server, CHAT, AT);
    server.send(post(CHAT).text("a").header("If-Match", old)).problem(412, "PRECONDITION_FAILED");
    server.send(post(CHAT).text("a").header("If-Match", tag())).expect(204);
}

/// A refusal would make the writer compute and append its change a second time.
#[test]
fn the_retry_of_a_stored_conditional_append_is_still_a_duplicate() {
    let server = Headwater::start();
    let old = chat(&server);
    let append = post(CHAT).text("a").producer("p", 0, 0).header(INCARNATION, &old);
    let append = append.header("Stream-Expected-Offset", offset(33));
    server.send(append.clone()).expect(200);
    redact(&server, CHAT, AT);
    server.send(append).expect(204).has(&[(INCARNATION, &old)]);
}

#[test]
fn an_append_among_many_may_name_an_earlier_revision_unless_it_has_attributes() {
    let server = Headwater::start();
    server.json_stream(CHAT, &[&json!(SECRET).to_string()]);
    let old = incarnation(&server, CHAT);
    redact(&server, CHAT, 1);
    let appends = json!({ "appends": [
        { "stream": "chat", "incarnation": old, "messages": [1] },
        { "stream": "chat", "incarnation": old, "messages": [2], "attrs": { "title": SECRET } },
        { "stream": "chat", "messages": [3] },
    ] });
    let results = server.send(post("/-/append/demo").json(appends.to_string())).value();
    assert_eq!(results["results"][0]["incarnation"], old);
    assert_eq!(results["results"][1]["redacted"], true);
    assert_eq!(results["results"][2]["incarnation"], format!("{old}.1"));
    assert_eq!(text(&server, CHAT), json!([MASKED, 1, 3]).to_string());
}
