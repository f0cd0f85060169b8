//! Scopes from the last message of a scope stream (`--jwt-scope-stream`).

mod admin;
mod full_bucket;
mod ignored_entry;
mod removal;

use std::time::Duration;

use headwater_core::access::{ScopeStreamTemplate, ScopeTemplate};
use headwater_server::auth::{JwtRules, Rules, Source, sign};
use headwater_server::config::Config;
use serde_json::{Value, json};
use tempfile::TempPath;

use super::{AUDIENCE, Signer, file, jwt_rules, now, set};
use crate::auth::{ROOT, bearer, in_an_hour, name, rules, token};
use crate::subscriptions::{Subscription, pull};
use crate::support::{Answer, Headwater, Request, delete, get, head, post, put};

const SCOPE_STREAMS: [&str; 3] = ["demo/scopes.{sub}", "demo/teams.{team}", "/scopes/{sub}"];
const OWN_STREAMS: &str = "demo/own.{sub}.*:read,create,append,subscribe";
const LIST: &str = "/demo/scopes.ada";

/// A server with the JSON streams `a`, `b` and `own.ada.1`, and the token of the user `ada`.
struct Site {
    server: Headwater,
    signer: Signer,
    ada: String,
    _keys: TempPath,
}

impl Site {
    fn new() -> Self {
        Self::with(|_| {})
    }

    fn with(change: impl FnOnce(&mut Config)) -> Self {
        let signer = Signer::ed();
        let keys = file(&set(&[signer.jwk("1")]));
        let jwt = JwtRules {
            templates: vec![ScopeTemplate::parse(OWN_STREAMS).unwrap()],
            scope_streams: SCOPE_STREAMS.map(|it| ScopeStreamTemplate::parse(it).unwrap()).into(),
            ..jwt_rules(Source::File(keys.to_path_buf()))
        };
        let server = Headwater::with(|config| {
            config.auth = Some(Rules { jwt: Some(jwt), ..rules() });
            config.sse_max_duration = Duration::from_mins(5);
            config.long_poll_timeout = Duration::from_mins(5);
            config.producer_wait = Duration::from_mins(5);
            change(config);
        });
        let mut site = Self { server, signer, ada: String::new(), _keys: keys };
        site.ada = site.sign(json!({ "sub": "ada", "team": "red" }));
        for id in ["a", "b", "own.ada.1"] {
            site.root(put(format!("/demo/{id}")).json("0")).expect(201);
        }
        site
    }

    fn sign(&self, mut claims: Value) -> String {
        claims["aud"] = AUDIENCE.into();
        claims["exp"] = (now() + 3_600).into();
        self.signer.sign(&json!({ "alg": "EdDSA", "kid": "1" }), &claims)
    }

    fn root(&self, request: Request) -> Answer {
        self.server.send(bearer(request, ROOT))
    }

    fn ada(&self, request: Request) -> Answer {
        self.server.send(bearer(request, &self.ada))
    }

    /// Appends a message to a scope stream, and creates that first if it is missing.
    fn write(&self, path: &str, message: &Value) {
        assert!(self.root(put(path).json("")).status < 300);
        self.root(post(path).json(json!([message]).to_string())).expect(204);
    }

    fn share(&self, scopes: &[&str]) {
        self.write(LIST, &json!({ "scopes": scopes }));
    }

    /// Why `ada` may not read `a`.
    #[track_caller]
    fn refusal(&self) -> String {
        detail(self.ada(get("/demo/a")))
    }
}

#[track_caller]
fn detail(answer: Answer) -> String {
    answer.problem(403, "FORBIDDEN").value()["detail"].as_str().unwrap().to_owned()
}

fn append_many(appends: &Value) -> Request {
    post("/-/append/demo").json(json!({ "appends": appends }).to_string())
}

/// The status of each entry in the response to a request on many streams. 200 if it has none.
#[track_caller]
fn statuses(answer: Answer, member: &str) -> Vec<u64> {
    let body = answer.expect(200).value();
    body[member].as_array().unwrap().iter().map(|it| it["status"].as_u64().unwrap_or(200)).collect()
}

#[test]
fn each_request_sees_the_last_acknowledged_list() {
    let mut site = Site::new();
    let mut scopes: Vec<_> = (0..4_000).map(|no| format!("demo/doc-{no}:read,append")).collect();
    scopes.push("demo/a:read,append".to_owned());
    for _ in 0..3 {
        site.write(LIST, &json!({ "scopes": scopes, "names": { "a": "Plans" } }));
        site.ada(post("/demo/a").json("1")).expect(204);
        site.ada(delete("/demo/a")).expect(403);
        site.ada(get("/demo/b")).expect(403);
        site.share(&["demo/b:read"]);
        site.ada(post("/demo/a").json("1")).expect(403);
        site.ada(get("/ds/demo/b")).expect(200);
    }
    site.server.restart();
    site.ada(get("/demo/b")).expect(200);
    let bob = site.sign(json!({ "sub": "bob" }));
    site.server.send(bearer(get("/demo/b"), &bob)).expect(403);
}

#[test]
fn the_403_says_why_a_scope_stream_grants_nothing() {
    let site = Site::new();
    let list = |padding: usize| json!({ "scopes": ["demo/a:read"], "x": "x".repeat(padding) });
    let fitting = (256 << 10) - list(0).to_string().len();
    assert!(site.refusal().contains("missing or empty"));
    site.root(put(LIST).json("")).expect(201);
    assert!(site.refusal().contains("missing or empty"));
    for (message, reason) in [
        (json!({ "scopes": "demo/a:read" }), "malformed"),
        (json!([["demo/a:read"]]), "malformed"),
        (list(fitting + 1), "larger than 256 KiB"),
    ] {
        site.write(LIST, &list(fitting));
        site.ada(get("/demo/a")).expect(200);
        site.write(LIST, &message);
        assert!(site.refusal().contains(reason), "{reason}");
    }
    site.share(&["demo/a:read"]);
    // The fork keeps the data of the deleted stream.
    site.root(put("/demo/fork").header("Stream-Forked-From", LIST)).expect(201);
    site.root(delete(LIST)).expect(204);
    assert!(site.refusal().contains("missing or empty"));
    site.root(delete("/demo/fork")).expect(204);
    site.root(put(LIST).text(list(0).to_string())).expect(201);
    assert!(site.refusal().contains("malformed"));

    let with_colon = site.sign(json!({ "sub": "a:b", "team": "red" }));
    let refusal = detail(site.server.send(bearer(get("/demo/a"), &with_colon)));
    assert!(refusal.contains("--jwt-scope-stream names no stream"), "{refusal}");
}

#[test]
fn a_claim_with_too_many_scopes_is_named_in_the_403_and_the_templates_still_apply() {
    let site = Site::new();
    site.share(&["demo/b:read"]);
    let token = site.sign(json!({ "sub": "ada", "scope": "demo/a:read ".repeat(65) }));
    let read = |id: &str| site.server.send(bearer(get(format!("/demo/{id}")), &token));
    assert!(detail(read("a")).contains("more than 64 scopes"));
    read("own.ada.1").expect(200);
    read("b").expect(200);
}

#[test]
fn the_scopes_hold_only_in_the_bucket_of_their_stream_and_me_shows_them() {
    let site = Site::new();
    site.root(put("/other")).expect(201);
    for path in ["/other/a", "/v1/stream/a"] {
        site.root(put(path).json("0")).expect(201);
    }
    site.share(&["*:read", "other:read", "/a:read", "demo/b:admin", "nothing", "demo/a:read"]);
    let read = |path| site.ada(get(path)).status;
    let paths = ["/demo/a", "/demo/b", "/other/a", "/v1/stream/a", "/-/streams"];
    assert_eq!(paths.map(read), [200, 403, 403, 403, 403]);
    site.write("/v1/stream/scopes/ada", &json!({ "scopes": ["other:read", "/*:read"] }));
    site.write("/demo/teams.red", &json!({ "scopes": ["demo/b*:read"] }));
    assert_eq!(paths.map(read), [200, 200, 403, 200, 200]);
    let me = site.ada(get("/-/me")).expect(200).value();
    let own = "demo/own.ada.*:read,append,create,subscribe";
    assert_eq!(me["scopes"], json!([own, "demo/a:read", "demo/b*:read", "/*:read"]));
}

#[test]
fn the_scopes_count_in_the_further_checks_of_a_request_that_the_token_itself_may_make() {
    let site = Site::new();
    let appender =
        site.sign(json!({ "sub": "ada", "scope": "demo/b:append,snapshot demo/a:read" }));
    let send = |request| site.server.send(bearer(request, &appender));
    let fork_of_b = || put("/demo/own.ada.fork").header("Stream-Forked-From", "/demo/b");
    let read_many = || post("/-/read/demo").json(r#"{"streams":{"own.ada.1":"-1","b":"-1"}}"#);
    let appends =
        json!([{ "stream": "own.ada.1", "messages": [1] }, { "stream": "a", "messages": [1] }]);
    let changes = || get("/-/changes/demo?stream=own.ada.1&stream=b");
    let rule = || put("/demo/b/retention-rule").header("Stream-Retention", "delete-after=1d");
    let close = || post("/demo/b").header("Stream-Closed", "true");
    let close_many = || append_many(&json!([{ "stream": "b", "close": true }]));
    let producer = || get("/demo/a/bootstrap").header("Producer-Id", "p");

    site.share(&[]);
    assert_eq!([fork_of_b(), changes(), rule(), close()].map(|it| send(it).status), [403; 4]);
    assert_eq!(statuses(send(read_many()), "streams"), [200, 403]);
    assert_eq!(statuses(send(append_many(&appends)), "results"), [204, 403]);
    assert_eq!(statuses(send(close_many()), "results"), [403]);
    send(producer()).expect(200).lacks(&["producer-expected-seq"]);

    site.share(&["demo/a:append", "demo/b:read,create,delete"]);
    let all = [fork_of_b(), changes(), rule(), close()];
    assert_eq!(all.map(|it| send(it).status), [201, 200, 204, 204]);
    assert_eq!(statuses(send(read_many()), "streams"), [200, 200]);
    assert_eq!(statuses(send(append_many(&appends)), "results"), [204, 204]);
    assert_eq!(statuses(send(close_many()), "results"), [204]);
    send(producer()).expect(200).has(&[("producer-expected-seq", "0")]);
    assert_eq!(send(get("/demo/own.ada.fork/info")).value()["source"]["path"], "/demo/b");
}

#[test]
fn the_scopes_count_in_no_request_on_a_subscription() {
    let site = Site::new();
    site.share(&["demo:read,append", "demo/x*:subscribe"]);
    site.root(put("/demo/own.ada.wakes").json("")).expect(201);
    let config = |pattern: &str, wake_stream: &str| {
        let mut config = pull(pattern);
        config["wake_stream"] = wake_stream.into();
        config
    };
    let subscription = Subscription("/-/subscriptions/demo/own.ada.s");
    site.ada(subscription.put(&config("a*", "own.ada.wakes"))).expect(403);
    site.ada(subscription.put(&config("own.ada.1*", "a"))).expect(403);
    site.ada(get("/-/subscriptions/demo/x")).expect(403);
    site.ada(subscription.put(&config("own.ada.1*", "own.ada.wakes"))).expect(201);
}

#[test]
fn a_list_grants_nothing_to_a_token_that_is_older_than_its_bucket() {
    let site = Site::new();
    site.share(&["demo/a:read"]);
    let old = site.sign(json!({ "sub": "ada", "iat": now() - 600 }));
    assert!(
        detail(site.server.send(bearer(get("/demo/a"), &old))).contains("older than the bucket")
    );
    let read_many = post("/-/read/demo").json(r#"{"streams":{"a":"-1"}}"#);
    site.server.send(bearer(read_many, &old)).expect(403);
    assert_eq!(site.server.send(bearer(get("/-/me"), &old)).value()["scopes"], json!([]));
}

#[test]
fn conceal_hides_only_the_streams_that_no_list_names() {
    let site = Site::with(|config| config.auth.as_mut().unwrap().conceal = true);
    site.share(&["demo/a:read"]);
    site.ada(head("/demo/a")).expect(200);
    site.ada(delete("/demo/a")).expect(403);
    site.ada(get("/demo/b")).problem(404, "STREAM_NOT_FOUND");
}

#[test]
fn a_signed_link_works_beside_a_token_whose_list_does_not_allow_the_read() {
    let site = Site::new();
    let key = token(&site.server, &["demo:read"]);
    let link = sign(&key, &name("demo/a"), in_an_hour()).unwrap();
    site.ada(get(format!("/demo/a?token={link}"))).expect(200);
    site.ada(get(format!("/demo/b?token={link}"))).expect(403);
}
