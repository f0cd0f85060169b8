//! Who may close a stream.

use headwater_core::access::Scopes;
use headwater_server::auth::Rules;
use serde_json::{Value, json};

use super::{ROOT, bearer, rules, token};
use crate::support::{Answer, Headwater, Request, SURFACES, get, head, post, put};

fn server() -> Headwater {
    let anonymous = Scopes::parse("demo/open:append").unwrap();
    Headwater::with(|config| config.auth = Some(Rules { anonymous, ..rules() }))
}

fn closing(request: Request) -> Request {
    request.header("Stream-Closed", "true")
}

fn create(server: &Headwater, path: &str) {
    server.send(bearer(put(path).json("0"), ROOT)).expect(201);
}

fn is_closed(server: &Headwater, path: &str) -> bool {
    server.send(bearer(head(path), ROOT)).expect(200).header("stream-closed").is_some()
}

fn many(route: &str, is_atomic: bool, appends: &Value) -> Request {
    post(route).json(json!({ "appends": appends, "atomic": is_atomic }).to_string())
}

/// The status of a request on one stream, or that of the only append in a request on many.
fn status(answer: &Answer) -> u64 {
    if answer.status == 200 && !answer.body.is_empty() {
        return answer.value()["results"][0]["status"].as_u64().unwrap();
    }
    answer.status.into()
}

/// Each form of request that closes the existing stream `id` below `prefix`.
fn forms(prefix: &str, id: &str) -> Vec<Request> {
    let path = format!("{prefix}/{id}");
    let (route, name) = match path.strip_prefix("/v1/stream/") {
        Some(name) => ("/-/append", name),
        None => ("/-/append/demo", id),
    };
    let mut all = vec![
        closing(post(&path)),
        closing(post(&path).json("1")),
        closing(post(&path).json("1").chunked()),
        closing(post(&path).producer("p", 0, 0)),
        closing(post(&path).json("1").producer("p", 0, 0)),
        post(&path).header("Stream-Closed", "TRUE"),
    ];
    for is_atomic in [false, true] {
        let alone = json!([{ "stream": name, "close": true }]);
        let with_message = json!([{ "stream": name, "close": true, "messages": [1] }]);
        all.extend([alone, with_message].map(|appends| many(route, is_atomic, &appends)));
    }
    all
}

#[test]
fn each_form_of_a_close_needs_create_and_append() {
    let server = server();
    let keys = ["read,append", "create", "create,append", "admin"].map(|actions| {
        let may_close = actions != "create" && actions != "read,append";
        (token(&server, &[&format!("*:{actions}")]), may_close)
    });
    let mut ids = (0..).map(|number| format!("s{number}"));
    for (prefix, _) in SURFACES {
        for (key, may_close) in &keys {
            for form in 0..forms(prefix, "").len() {
                let id = ids.next().unwrap();
                let path = format!("{prefix}/{id}");
                create(&server, &path);
                let answer = server.send(bearer(forms(prefix, &id).swap_remove(form), key));
                assert_eq!(is_closed(&server, &path), *may_close, "{form}: {}", answer.shown());
                if !may_close {
                    assert_eq!(status(&answer), 403, "{path}, form {form}");
                    assert_eq!(server.send(bearer(get(&path), ROOT)).text(), "[0]");
                }
            }
        }
    }
}

#[test]
fn a_refusal_says_why_and_other_appends_go_on() {
    let server = server();
    let editor = token(&server, &["demo:read,append", "demo/own:create"]);
    let send = |request| server.send(bearer(request, &editor));
    for path in ["/demo/shared", "/demo/own"] {
        create(&server, path);
    }
    let refusal = send(closing(post("/demo/shared"))).problem(403, "FORBIDDEN");
    assert!(refusal.text().contains("needs the action create"), "{}", refusal.text());
    send(post("/demo/shared").json("1").header("Stream-Closed", "false")).expect(204);
    send(closing(post("/demo/missing"))).problem(404, "STREAM_NOT_FOUND");

    let appends = json!([
        { "stream": "shared", "messages": [2] },
        { "stream": "shared", "close": true },
        { "stream": "own", "close": true },
    ]);
    let refusal = send(many("/-/append/demo", true, &appends)).problem(403, "FORBIDDEN");
    assert_eq!(refusal.value()["index"], 1);
    assert!(!is_closed(&server, "/demo/own"));
    let results = send(many("/-/append/demo", false, &appends)).expect(200).value();
    assert_eq!([0, 1, 2].map(|index| &results["results"][index]["status"]), [204, 403, 204]);
    assert_eq!(send(get("/demo/shared")).lacks(&["stream-closed"]).text(), "[0,1,2]");
}

#[test]
fn no_other_request_closes_an_existing_stream() {
    let server = server();
    create(&server, "/demo/open");
    let editor = token(&server, &["demo:read,append"]);
    let creating = json!([{ "stream": "open", "close": true, "create": true }]);
    for (request, expected) in [
        (closing(put("/demo/open").json("")), 403),
        (many("/-/append/demo", false, &creating), 403),
        (closing(post("/demo/open/append-batch").json(b"\0\0\0\x011")), 400),
        (closing(many("/-/append/demo", true, &json!([{ "stream": "open" }]))), 400),
    ] {
        assert_eq!(status(&server.send(bearer(request, &editor))), expected);
    }
    server.send(closing(post("/demo/open"))).problem(401, "UNAUTHORIZED");
    server.send(post("/demo/open").json("1")).expect(204);
    assert!(!is_closed(&server, "/demo/open"));
}

#[test]
fn creating_a_closed_stream_needs_only_create() {
    let server = server();
    let creator = token(&server, &["demo:create"]);
    for expected in [201, 200] {
        server.send(bearer(closing(put("/demo/new").json("1")), &creator)).expect(expected);
    }
    create(&server, "/demo/old");
    server.send(bearer(closing(put("/demo/old").json("")), &creator)).expect(409);
    assert_eq!(["/demo/new", "/demo/old"].map(|path| is_closed(&server, path)), [true, false]);
}

#[test]
fn a_repeated_close_needs_the_same_permissions_as_the_first() {
    let server = server();
    create(&server, "/demo/s");
    let owner = token(&server, &["demo:create,append"]);
    let editor = token(&server, &["demo:append"]);
    let close = || closing(post("/demo/s").json("1").producer("p", 0, 0));
    for (key, expected) in [(&editor, 403), (&owner, 200), (&owner, 204), (&editor, 403)] {
        server.send(bearer(close(), key)).expect(expected);
    }
}
