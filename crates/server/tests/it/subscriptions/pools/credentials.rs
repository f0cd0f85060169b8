//! Who may claim, acknowledge and release.

use headwater_engine::clock::ManualClock;
use serde_json::{Value, json};

use super::{
    SUB, WAITING, ack, ack_and_claim, ack_body, claim, config, heartbeat, leased, pending, release,
    server_with, wakes,
};
use crate::auth::{ROOT, bearer, key, rules, stream, token};
use crate::clock::{MINUTE, SECOND};
use crate::support::{Connection, Headwater, delete, eventually, get, post, put};

const WORKER: [&str; 2] = ["demo/sub*:subscribe", "demo/in.*:read"];

fn with_auth() -> (Headwater, ManualClock) {
    let (server, clock) = server_with(|config| config.auth = Some(rules()));
    server.send(bearer(SUB.put(&config()), ROOT)).expect(201);
    (server, clock)
}

/// The wake of a new stream with 5 bytes.
fn claim_new(server: &Headwater, name: &str, credential: &str) -> Value {
    stream(server, &format!("/demo/{name}"));
    wakes(server.send(bearer(SUB.claim_up_to(1), credential))).pop().unwrap()
}

fn revoke(server: &Headwater, key: &Value) {
    let path = format!("/-/keys/{}", key["key_id"].as_str().unwrap());
    server.send(bearer(delete(path), ROOT)).expect(204);
}

fn token_of(key_or_wake: &Value) -> &str {
    key_or_wake["token"].as_str().unwrap()
}

fn waiting_with(server: &Headwater, credential: &str) -> Connection {
    let mut connection = server.connect();
    connection.send(&bearer(SUB.claim_up_to(1), credential));
    eventually("the claim waits", || {
        server.send(bearer(get("/-/metrics"), ROOT)).text().contains(&format!("\n{WAITING} 1\n"))
    });
    connection
}

#[test]
fn a_lease_grants_nothing() {
    let (server, _) = with_auth();
    let wake = claim_new(&server, "in.a", &token(&server, &WORKER));
    server.send(bearer(put("/other"), ROOT)).expect(201);
    let (customer, reader) = (token(&server, &["other:admin"]), token(&server, &["demo:read"]));
    let blind = token(&server, &WORKER[..1]);
    for request in [heartbeat(&wake), ack(&wake, Some(5), true), release(&wake)] {
        server.send(request.clone()).problem(401, "TOKEN_INVALID");
        for credential in [&customer, &reader, wake["lease"].as_str().unwrap()] {
            server.send(bearer(request.clone(), credential)).problem(401, "TOKEN_INVALID");
        }
        server.send(bearer(request, &blind)).expect(403);
    }
    let append = leased(post("/demo/in.a").text("x"), &wake);
    server.send(append.clone()).expect(401);
    server.send(bearer(append, &reader)).expect(403);
    server.send(bearer(heartbeat(&wake), ROOT)).expect(200);
}

#[test]
fn a_lease_outlasts_the_credential_of_its_claim_but_its_token_does_not() {
    let (server, _) = with_auth();
    let first = key(&server, &WORKER);
    let wake = claim_new(&server, "in.a", token_of(&first));
    SUB.heartbeat(&server, &wake).expect(200);
    revoke(&server, &first);
    SUB.heartbeat(&server, &wake).problem(401, "TOKEN_INVALID");
    server.send(bearer(heartbeat(&wake), token_of(&first))).problem(401, "TOKEN_INVALID");
    server.send(bearer(ack(&wake, Some(5), true), &token(&server, &WORKER))).expect(200);
}

#[test]
fn a_token_serves_only_its_own_wake() {
    let (server, _) = with_auth();
    let [own, other] = ["in.a", "in.b"].map(|name| claim_new(&server, name, ROOT));
    let both = json!({ "wakes": [ack_body(&own, None, true), ack_body(&other, None, true)] });
    for request in [heartbeat(&other), release(&other), SUB.post("ack", &both)] {
        server.send(bearer(request, token_of(&own))).problem(409, "FENCED");
    }
    assert!(!SUB.finish(&server, &own, &[("in.a", 5)]));
    server.send(SUB.release(&other)).expect(204);
}

#[test]
fn a_token_stays_valid_after_an_hour_while_its_lease_lasts() {
    let (server, clock) = pending(&["in.a"]);
    let [wake] = claim(&server);
    server.write("in.later", "one");
    SUB.finish(&server, &claim::<1>(&server)[0], &[("in.later", 3)]);
    for _ in 0..70 {
        clock.pass(MINUTE - SECOND);
        SUB.heartbeat(&server, &wake).expect(200);
    }
    SUB.finish(&server, &wake, &[("in.a", 3)]);
    SUB.heartbeat(&server, &wake).problem(401, "TOKEN_EXPIRED");
}

#[test]
fn a_waiting_claim_ends_with_its_key_and_takes_no_stream() {
    let (server, _) = with_auth();
    let key = key(&server, &WORKER);
    let mut connection = waiting_with(&server, token_of(&key));
    revoke(&server, &key);
    connection.answer("POST").expect(401);
    assert_eq!(claim_new(&server, "in.a", ROOT)["generation"], 1);
}

#[test]
fn a_waiting_claim_does_not_get_a_new_link_that_it_may_not_read() {
    let (server, _) = with_auth();
    stream(&server, "/demo/secret");
    let mut connection = waiting_with(&server, &token(&server, &WORKER));
    server.send(bearer(SUB.link(&["secret"]), ROOT)).expect(204);
    assert!(!connection.answer("POST").expect(403).text().contains("secret"));
    let released = wakes(server.send(bearer(SUB.claim_ready(1), ROOT)));
    assert_eq!(released[0]["attempt"], 1);
}

#[test]
fn only_a_credential_that_may_claim_learns_that_the_pool_was_deleted() {
    let (server, _) = with_auth();
    let (worker, reader) = (token(&server, &WORKER), token(&server, &["demo:read"]));
    let wake = claim_new(&server, "in.a", &worker);
    server.send(bearer(delete(SUB.0), ROOT)).expect(204);
    for request in [heartbeat(&wake), release(&wake)] {
        server.send(bearer(request.clone(), &worker)).problem(404, "SUBSCRIPTION_NOT_FOUND");
        for credential in [&reader, token_of(&wake)] {
            server.send(bearer(request.clone(), credential)).problem(401, "TOKEN_INVALID");
        }
    }
}

#[test]
fn only_a_credential_that_may_read_all_streams_gets_wakes_and_messages_from_an_ack() {
    let (server, _) = with_auth();
    let key = key(&server, &WORKER);
    let first = claim_new(&server, "in.a", token_of(&key));
    stream(&server, "/demo/in.b");
    let request = ack_and_claim(&[ack_body(&first, None, false)], 5);
    server.send(request.clone()).problem(401, "TOKEN_INVALID");
    server.send(bearer(request.clone(), token_of(&first))).problem(400, "INVALID_REQUEST");
    for scopes in [&WORKER[..1], &[WORKER[0], "demo/in.a:read"]] {
        server.send(bearer(request.clone(), &token(&server, scopes))).expect(403);
    }
    let answer = server.send(bearer(request, token_of(&key)));
    assert_eq!(answer.value()["streams"][0]["stream"], "in.b");
    let claimed = wakes(answer).pop().unwrap();
    SUB.heartbeat(&server, &claimed).expect(200);
    revoke(&server, &key);
    SUB.heartbeat(&server, &claimed).problem(401, "TOKEN_INVALID");
}

#[test]
fn an_ack_gets_nothing_that_its_credential_has_lost_while_its_body_was_on_the_way() {
    for revokes in [false, true] {
        let (server, _) = with_auth();
        let key = key(&server, &WORKER);
        let body = json!({
            "wakes": [ack_body(&claim_new(&server, "in.a", ROOT), Some(5), true)],
            "claim": { "worker": "next", "limit": 5 },
        });
        let (mut connection, body) = (server.connect(), body.to_string());
        let head = format!(
            "POST {}/ack HTTP/1.1\r\nHost: {}\r\nAuthorization: Bearer {}\r\n\
             Expect: 100-continue\r\nContent-Length: {}\r\n\r\n",
            SUB.0,
            server.host(),
            token_of(&key),
            body.len(),
        );
        connection.write(head.as_bytes());
        assert_eq!(connection.answer_head().status, 100, "the credential is accepted");
        let name = if revokes { "in.secret" } else { "secret" };
        stream(&server, &format!("/demo/{name}"));
        if revokes {
            revoke(&server, &key);
        } else {
            server.send(bearer(SUB.link(&[name]), ROOT)).expect(204);
        }
        connection.write(body.as_bytes());
        let response = connection.answer("POST").expect(200).value();
        assert_eq!([&response["wakes"], &response["streams"]], [&json!([]); 2]);
        assert_eq!(response["results"][0]["ok"], true);
        let released = wakes(server.send(bearer(SUB.claim_up_to(1), ROOT)));
        assert_eq!(released[0]["streams"][0]["path"], name);
    }
}

#[test]
fn the_claim_of_an_ack_needs_a_token_of_the_rate_limit_of_its_bucket() {
    let (server, _) = with_auth();
    let (worker, first) = (token(&server, &WORKER), claim_new(&server, "in.a", ROOT));
    for name in ["in.b", "in.c"] {
        stream(&server, &format!("/demo/{name}"));
    }
    let limits = json!({ "max_request_rate": 1, "max_request_burst": 1 });
    server.send(bearer(put("/-/limits/demo").json(limits.to_string()), ROOT)).expect(200);
    let request = bearer(ack_and_claim(&[ack_body(&first, None, false)], 1), &worker);
    assert_eq!([(); 2].map(|()| wakes(server.send(request.clone())).len()), [1, 0]);
}

#[test]
fn only_an_admin_of_the_bucket_reads_the_error_of_a_worker() {
    const ERROR: &str = "503 at /translate?key=service-key";
    let (server, clock) = with_auth();
    let next_wake = || wakes(server.send(bearer(SUB.claim_up_to(1), ROOT))).remove(0);
    for wake in [Some(claim_new(&server, "in.a", ROOT)), None] {
        let lease = wake.unwrap_or_else(next_wake)["lease"].take();
        let failure = json!({ "lease": lease, "done": true, "error": ERROR });
        server.send(bearer(SUB.post("ack", &failure), ROOT)).expect(200);
    }
    let requests = [
        get(SUB.0),
        get(format!("{}?active=true", SUB.0)),
        get("/-/subscriptions/demo"),
        SUB.put(&config()),
        SUB.patch(&json!({ "retry_now": true })),
    ];
    for (scopes, may_read) in [
        (&["demo:admin"][..], true),
        (&["demo:read,subscribe"], false),
        (&["demo/sub*:admin", "demo/in.*:admin", "other:admin", "demo:subscribe"], false),
    ] {
        let credential = token(&server, scopes);
        for request in &requests {
            let shown = server.send(bearer(request.clone(), &credential)).expect(200);
            let shown = shown.text();
            assert_eq!(shown.contains(ERROR), may_read, "{scopes:?}: {shown}");
            assert_eq!(shown.contains("needs admin on the bucket"), !may_read, "{shown}");
        }
    }

    next_wake();
    clock.pass(MINUTE);
    let reader = token(&server, &WORKER);
    eventually("the reader sees the server's own text", || {
        let shown = server.send(bearer(get(SUB.0), &reader)).value();
        shown["streams"][0]["last_error"] == "its last lease has expired"
            && shown["last_error"].as_str().unwrap().ends_with("its last lease has expired")
    });
}
