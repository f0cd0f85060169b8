//! A follower needs `read` on all that it selects, for as long as it follows.

use headwater_server::auth::sign;
use headwater_server::config::Config;

use super::live::{LONG_POLLS, no_timeouts};
use super::{event, feed, ids};
use crate::auth::{ROOT, bearer, in_an_hour, key, name, rules, server, stream, token};
use crate::clock::manual_clock;
use crate::metrics::reaches;
use crate::support::{Headwater, Sse, delete, post};

#[test]
fn the_scopes_must_cover_the_prefix_or_each_stream() {
    let server = server();
    let token = token(&server, &["demo/a-*:read", "demo/b:read"]);
    for query in ["prefix=a-", "prefix=a-1", "stream=b&stream=a-1"] {
        server.send(bearer(feed(query), &token)).expect(200);
    }
    for query in ["", "prefix=a", "prefix=b", "stream=b&stream=a", "stream=b&stream=c&live=sse"] {
        server.send(bearer(feed(query), &token)).expect(403);
    }
}

#[test]
fn a_signed_link_selects_only_its_stream() {
    let server = server();
    let link = sign(&token(&server, &["demo:read"]), &name("demo/a"), in_an_hour()).unwrap();
    for (query, status) in [("stream=a", 200), ("stream=a&stream=b", 403), ("prefix=a", 403)] {
        server.send(feed(&format!("{query}&token={link}"))).expect(status);
    }
}

fn settings(config: &mut Config) {
    no_timeouts(config);
    (config.auth, config.public_metrics) = (Some(rules()), true);
}

#[test]
fn live_followers_get_nothing_after_their_key_is_revoked() {
    let server = Headwater::with(settings);
    let key = key(&server, &["demo:read"]);
    let (mut poll, token) = (server.connect(), key["token"].as_str().unwrap());
    poll.send(&bearer(feed("after=now&live=long-poll"), token));
    reaches(&server, LONG_POLLS, 1.0);
    let mut sse = Sse::open_with(server.connect(), &bearer(feed("live=sse"), token));
    event(&mut sse);
    let revoke = delete(format!("/-/keys/{}", key["key_id"].as_str().unwrap()));
    server.send(bearer(revoke, ROOT)).expect(204);
    stream(&server, "/demo/a");
    sse.ends();
    assert!(ids(&poll.answer("GET").expect(200).value()).is_empty());
}

#[test]
fn an_sse_response_ends_when_its_key_expires() {
    let clock = manual_clock();
    let server = Headwater::at_with(clock.clone(), settings);
    let create = post("/-/keys").json(r#"{"scopes":["demo:read"],"expires_in_seconds":2}"#);
    let key = server.send(bearer(create, ROOT)).expect(201).value();
    let request = bearer(feed("live=sse"), key["token"].as_str().unwrap());
    let mut sse = Sse::open_with(server.connect(), &request);
    event(&mut sse);
    clock.pass(2_000);
    sse.ends();
    server.send(request).expect(401);
}
