//! The limits of each user, which keep one of them from using up those of the bucket.

use std::num::NonZeroU32;

use headwater_server::auth::{Rules, Source};
use headwater_server::limits::{Limits, Rate};
use serde_json::{Value, json};
use tempfile::TempPath;

use super::{Signer, claims, file, jwt_rules, set};
use crate::auth::{ROOT, bearer, rules, stream};
use crate::support::{Answer, Headwater, Request, Sse, eventually, get, post, put};

/// A server with the stream `/demo/s`, whose users may read and append to all streams.
struct Site {
    server: Headwater,
    signer: Signer,
    _keys: TempPath,
}

impl Site {
    fn new(limits: Limits, bucket_limits: &Value) -> Self {
        let signer = Signer::ed();
        let keys = file(&set(&[signer.jwk("1")]));
        let jwt = jwt_rules(Source::File(keys.to_path_buf()));
        let server = Headwater::with(|config| {
            config.auth = Some(Rules { jwt: Some(jwt), ..rules() });
            config.limits = limits;
        });
        stream(&server, "/demo/s");
        server
            .send(bearer(put("/-/limits/demo").json(bucket_limits.to_string()), ROOT))
            .expect(200);
        Self { server, signer, _keys: keys }
    }

    fn with_user_rate(per_second: u32, burst: u32, bucket_burst: u32) -> Self {
        let rate = Rate { per_second: number(per_second), burst: number(burst) };
        let bucket_limits = json!({ "max_request_rate": 1, "max_request_burst": bucket_burst });
        Self::new(Limits { user_rate: Some(rate), ..Limits::default() }, &bucket_limits)
    }

    fn signed(&self, user: &str, request: Request) -> Request {
        let mut claims = claims("demo:read,append");
        claims["sub"] = user.into();
        bearer(request, &self.signer.sign(&json!({ "alg": "EdDSA", "kid": "1" }), &claims))
    }

    fn send(&self, user: &str, request: Request) -> Answer {
        self.server.send(self.signed(user, request))
    }
}

fn number(value: u32) -> NonZeroU32 {
    NonZeroU32::new(value).unwrap()
}

fn appends(count: usize, is_atomic: bool) -> Request {
    let append = json!({ "stream": "j", "messages": [1] });
    let body = json!({ "appends": vec![append; count], "atomic": is_atomic });
    post("/-/append/demo").json(body.to_string())
}

#[test]
fn a_user_above_their_rate_takes_no_tokens_of_the_bucket() {
    let site = Site::with_user_rate(1, 2, 10);
    let answers = (0..50).map(|_| site.send("bob", get("/demo/s")));
    let refusals: Vec<_> = answers.filter(|answer| answer.status != 200).collect();
    assert!(!refusals.is_empty());
    for refusal in refusals {
        assert_eq!(refusal.problem(429, "RATE_LIMITED").value()["limit_name"], "max-user-rate");
    }
    site.send("ada", get("/demo/s")).expect(200);
}

#[test]
fn each_append_of_a_request_on_many_streams_counts_for_its_user() {
    let site = Site::with_user_rate(1, 3, 10);
    site.server.send(bearer(put("/demo/j").json("[]"), ROOT)).expect(201);
    let answer = site.send("bob", appends(20, false)).expect(200).value();
    let results = answer["results"].as_array().unwrap();
    let statuses: Vec<_> = results.iter().map(|result| result["status"].clone()).collect();
    assert_eq!(statuses, [vec![json!(204); 3], vec![json!(429); 17]].concat());
    site.send("ada", appends(3, true)).expect(200);
    let refusal = site.send("eve", appends(4, true)).problem(413, "TOO_MANY_STREAMS");
    assert_eq!(refusal.value()["limit_name"], "max-user-rate");
}

#[test]
fn a_user_at_their_limit_of_live_readers_leaves_the_others_to_the_bucket() {
    let limits = Limits { user_readers_max: Some(number(1)), ..Limits::default() };
    let site = Site::new(limits, &json!({ "max_live_readers": 2 }));
    let follow = |user| {
        let request = site.signed(user, get("/demo/s?offset=-1&live=sse"));
        let mut reader = Sse::open_with(site.server.connect(), &request);
        assert_eq!(reader.pair().0, "hello");
        reader
    };
    let of_bob = follow("bob");
    for request in [
        get("/demo/s?offset=-1&live=sse"),
        get("/demo/s?offset=now&live=long-poll"),
        get("/-/changes/demo?live=sse"),
        post("/-/read/demo?live=sse").json(r#"{"streams":{"s":"-1"}}"#),
    ] {
        let refusal = site.send("bob", request).problem(429, "TOO_MANY_READERS");
        assert_eq!(refusal.value()["limit_name"], "max-user-readers");
    }
    let _of_ada = follow("ada");
    drop(of_bob);
    eventually("the reader has left", || {
        let request = post("/-/read/demo?live=long-poll").json(r#"{"streams":{"s":"-1"}}"#);
        site.send("bob", request).status == 200
    });
}

#[test]
fn the_busiest_streams_include_those_of_requests_on_many() {
    let site = Site::new(Limits::default(), &json!({}));
    site.server.send(bearer(put("/demo/j").json("[]"), ROOT)).expect(201);
    site.send("bob", appends(20, false)).expect(200);
    site.send("bob", post("/-/read/demo").json(r#"{"streams":{"j":"-1"}}"#)).expect(200);
    let top = site.server.send(bearer(get("/-/top"), ROOT)).expect(200).value();
    let busiest =
        json!({ "stream": "demo/j", "requests": 22, "received_bytes": 42, "sent_bytes": 40 });
    assert_eq!(top["streams"][0], busiest);
    assert!(top["buckets"][0]["requests"].as_u64().unwrap() < 20, "{top}");
}
