//! Several customers on one server: what one had is not for the next, and what a credential was
//! good for ends with it.

use headwater_core::access::Scopes;
use headwater_core::ids::StreamName;
use headwater_server::auth::{RootKey, Rules, hash, sign};
use serde_json::{Value, json};

use crate::auth::bearer;
use crate::support::{Connection, Headwater, delete, eventually, get, post, put};

pub(crate) const ROOT: &str = "a-root-key-that-only-tests-have-0123456789";

pub(crate) fn server(anonymous: &str, conceal: bool) -> Headwater {
    let anonymous = Scopes::parse(anonymous).unwrap();
    let rules = Rules { root: Some(RootKey(hash(ROOT))), anonymous, conceal, ..Rules::default() };
    Headwater::with(|config| config.auth = Some(rules))
}

pub(crate) fn key(server: &Headwater, scopes: &[&str]) -> (String, String) {
    let body = json!({ "scopes": scopes }).to_string();
    let made = server.send(bearer(post("/-/keys").json(body), ROOT)).expect(201).value();
    let text = |name: &str| made[name].as_str().unwrap().to_owned();
    (text("token"), text("key_id"))
}

fn link(token: &str) -> String {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap();
    sign(token, &StreamName::from_stored("demo/s").unwrap(), now.as_secs() + 3600).unwrap()
}

#[test]
fn old_credentials_have_no_access_to_a_recreated_bucket() {
    let mut server = server("", false);
    let fill = |server: &Headwater| {
        server.send(bearer(put("/demo/s").text("secret"), ROOT)).expect(201);
    };
    fill(&server);
    let (former, _) = key(&server, &["demo:read,append", "demo/s:read", "other:read"]);
    let (operator, _) = key(&server, &["*:read"]);
    let links = [link(&former), link(&operator)];
    let read = |server: &Headwater, token: &str| server.send(bearer(get("/demo/s"), token)).status;
    let linked =
        |server: &Headwater, link: &str| server.send(get(format!("/demo/s?token={link}"))).status;
    assert_eq!((read(&server, &former), read(&server, &operator)), (200, 200));
    for link in &links {
        assert_eq!(linked(&server, link), 200);
    }
    server.send(bearer(delete("/demo/s"), ROOT)).expect(204);
    server.send(bearer(delete("/demo"), ROOT)).expect(204);
    server.send(bearer(put("/demo"), ROOT)).expect(201);
    fill(&server);
    for _ in 0..2 {
        assert_eq!((read(&server, &former), read(&server, &operator)), (403, 200));
        for link in &links {
            assert_eq!(linked(&server, link), 403);
        }
        server.send(bearer(post("/demo/s").text("x"), &former)).problem(403, "FORBIDDEN");
        let listed = server.send(bearer(get("/-/keys"), ROOT)).expect(200).value();
        let scopes: Vec<&Value> =
            listed["keys"].as_array().unwrap().iter().map(|key| &key["scopes"]).collect();
        assert!(scopes.contains(&&json!(["other:read"])), "{listed}");
        server.restart();
    }
    // What is made for the new one is good.
    let (new, _) = key(&server, &["demo:read"]);
    assert_eq!((read(&server, &new), linked(&server, &link(&new))), (200, 200));
}

#[test]
fn a_credential_keeps_the_anonymous_and_link_permissions() {
    let server = server("demo/open*:read", false);
    for path in ["/demo/open", "/demo/s"] {
        server.send(bearer(put(path).text("x"), ROOT)).expect(201);
    }
    let (token, _) = key(&server, &["other:read"]);
    server.send(bearer(get("/demo/open"), &token)).expect(200);
    server.send(bearer(get("/demo/s"), &token)).problem(403, "FORBIDDEN");
    // A link opens for who is logged in, too, whoever takes that credential.
    let link = link(&key(&server, &["demo:read"]).0);
    let linked = || get(format!("/demo/s?token={link}"));
    server.send(bearer(linked(), &token)).expect(200);
    server.send(linked().header("Authorization", "Basic dXNlcjpwYXNz")).expect(200);
    server.send(get(format!("/demo/open?token={link}"))).expect(200);
    server.send(bearer(get(format!("/demo/s?token={link}x")), &token)).problem(403, "FORBIDDEN");
}

#[test]
fn basic_auth_is_401_and_names_the_bearer_scheme() {
    let server = server("", false);
    let answer = server.send(get("/demo").header("Authorization", "Basic dXNlcjpwYXNz"));
    let answer = answer.problem(401, "INVALID_CREDENTIAL");
    assert!(answer.text().contains("Bearer") && answer.text().contains("Basic"));
}

#[test]
fn with_conceal_a_link_gets_403_for_its_stream_and_404_for_others() {
    let server = server("", true);
    server.send(bearer(put("/demo/s").text("x"), ROOT)).expect(201);
    let link = link(&key(&server, &["demo:read"]).0);
    server.send(post(format!("/demo/s?token={link}")).text("y")).problem(403, "FORBIDDEN");
    server.send(get(format!("/demo/t?token={link}"))).problem(404, "STREAM_NOT_FOUND");
}

#[test]
fn with_conceal_an_old_link_does_not_reveal_a_recreated_bucket() {
    let server = server("", true);
    let make = || server.send(bearer(put("/demo/s").text("x"), ROOT)).expect(201);
    make();
    let link = link(&key(&server, &["*:read"]).0);
    let linked = || server.send(get(format!("/demo/s?token={link}")));
    linked().expect(200);
    server.send(bearer(delete("/demo/s"), ROOT)).expect(204);
    server.send(bearer(delete("/demo"), ROOT)).expect(204);
    let gone = linked().problem(404, "BUCKET_NOT_FOUND").text().to_owned();
    server.send(bearer(put("/demo"), ROOT)).expect(201);
    make();
    assert_eq!(linked().problem(404, "BUCKET_NOT_FOUND").text(), gone);
}

#[test]
fn a_create_in_flight_does_not_reach_a_recreated_bucket() {
    let server = server("", false);
    server.send(bearer(put("/demo"), ROOT));
    let (token, _) = key(&server, &["demo:read,create"]);
    let mut wire = server.connect();
    let text = "Content-Type: text/plain\r\nContent-Length: 4\r\nExpect: 100-continue";
    let head = format!("PUT /demo/s HTTP/1.1\r\nHost: test\r\n{text}\r\n");
    wire.write(format!("{head}Authorization: Bearer {token}\r\n\r\n").as_bytes());
    wire.answer_head().expect(100);
    wire.write(b"ha");
    server.send(bearer(delete("/demo"), ROOT)).expect(204);
    server.send(bearer(put("/demo"), ROOT)).expect(201);
    wire.write(b"lf");
    assert!(wire.answer("PUT").status >= 400);
    server.send(bearer(get("/demo/s"), ROOT)).problem(404, "STREAM_NOT_FOUND");
}

#[test]
fn a_root_key_shaped_like_an_api_key_is_accepted() {
    let root = "hw_0000000000000001_xxxxxxxxxxxxxxxxxxxxxxxx";
    let rules = Rules { root: Some(RootKey(hash(root))), ..Rules::default() };
    let server = Headwater::with(|config| config.auth = Some(rules));
    server.send(bearer(get("/-/buckets"), root)).expect(200);
}

#[test]
fn revoking_a_key_ends_its_uploads_and_downloads() {
    let server = server("", false);
    let content = vec![b'x'; 24 << 20];
    server.send(bearer(put("/demo/s").text("x"), ROOT)).expect(201);
    server.send(bearer(put("/demo/s/snapshot/1").text(&content), ROOT)).expect(204);
    server.send(bearer(put("/demo/long").text(&content), ROOT)).expect(201);
    let (token, id) = key(&server, &["demo:read,append,snapshot"]);
    let begin = |method: &str, path: &str, len: usize| {
        let mut wire: Connection = server.connect();
        let text = format!("Content-Type: text/plain\r\nContent-Length: {len}");
        let head = format!("{method} {path} HTTP/1.1\r\nHost: test\r\n{text}\r\n");
        let fields = format!("Authorization: Bearer {token}\r\nExpect: 100-continue\r\n");
        wire.write(format!("{head}{fields}\r\n").as_bytes());
        wire.answer_head().expect(100);
        wire
    };
    let mut uploads = [begin("POST", "/demo/s", 6), begin("PUT", "/demo/s/snapshot/1", 6)];
    for upload in &mut uploads {
        upload.write(b"hal");
    }
    let mut downloads = ["/demo/s/snapshot/1", "/demo/long"].map(|path| {
        let mut wire = server.connect();
        let head = format!("GET {path} HTTP/1.1\r\nHost: test\r\n");
        wire.write(format!("{head}Authorization: Bearer {token}\r\n\r\n").as_bytes());
        assert_eq!(wire.answer_head().status, 200);
        wire
    });
    server.send(bearer(delete(format!("/-/keys/{id}")), ROOT)).expect(204);
    for upload in &mut uploads {
        upload.answer("POST").problem(401, "INVALID_CREDENTIAL");
    }
    for download in &mut downloads {
        assert!(download.rest_until_cut() < content.len(), "it went on to its end");
    }
    assert_eq!(server.send(bearer(get("/demo/s"), ROOT)).text(), "x");
}

#[test]
fn expired_keys_do_not_count_against_the_key_limit() {
    let server = server("", false);
    let short = json!({ "scopes": ["demo:read"], "expires_in_seconds": 1 }).to_string();
    let create = bearer(post("/-/keys").json(short), ROOT);
    server.create_all(std::iter::repeat_n(create.clone(), 10_000));
    let mut wire = server.connect();
    eventually("there is room again", || wire.round(&create).status == 201);
}

#[test]
fn the_root_key_is_admitted_when_max_requests_is_reached() {
    let rules = Rules { root: Some(RootKey(hash(ROOT))), ..Rules::default() };
    let server = Headwater::with(|config| {
        config.auth = Some(rules);
        config.limits.requests_max = 1;
    });
    server.send(bearer(put("/demo/s").text("x"), ROOT)).expect(201);
    let (token, _) = key(&server, &["demo:read,append"]);
    let mut busy = server.connect();
    let head =
        "POST /demo/s HTTP/1.1\r\nHost: test\r\nContent-Type: text/plain\r\nContent-Length: 2";
    let expect = "Expect: 100-continue";
    busy.write(format!("{head}\r\nAuthorization: Bearer {token}\r\n{expect}\r\n\r\n").as_bytes());
    assert_eq!(busy.answer("POST").status, 100, "it has the only place");
    server.send(bearer(get("/demo/s"), &token)).problem(503, "OVERLOADED");
    server.send(bearer(get("/demo/s"), ROOT)).expect(200);
    server.send(bearer(post("/demo/s").text("y"), ROOT)).expect(204);
    server.send(get("/demo/s")).problem(503, "OVERLOADED");
    busy.write(b"ab");
    busy.answer("POST").expect(204);
}
