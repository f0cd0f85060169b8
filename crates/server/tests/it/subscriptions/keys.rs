//! Signatures of webhooks, and the rotation of their keys (§25.7).

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use headwater_engine::clock::Clock as _;
use ring::signature::{ED25519, UnparsedPublicKey};
use serde_json::{Value, json};

use super::receiver::{Webhook, in_flight};
use super::{SUB, pending_webhook, start};
use crate::clock::{DAY, MINUTE, SECOND};
use crate::support::{Headwater, RESTARTS, get, has_members, post};

const JWKS: &str = "/v1/stream/__ds/jwks.json";

fn published(server: &Headwater) -> Value {
    let headers =
        [("content-type", "application/jwk-set+json"), ("cache-control", "public, max-age=300")];
    server.send(get(JWKS)).expect(200).has(&headers).value()["keys"].take()
}

/// Verifies that a JWK has signed a request. Returns the signed time.
#[track_caller]
fn verify(request: &Webhook, key: &Value) -> u64 {
    let parts: Vec<_> = request.headers["webhook-signature"].split([',', '=']).collect();
    let ["t", time, "kid", kid, "ed25519", signature] = parts[..] else { panic!("{parts:?}") };
    assert_eq!(key["kid"], kid);
    let decode = |text| URL_SAFE_NO_PAD.decode(text).unwrap();
    let public = UnparsedPublicKey::new(&ED25519, decode(key["x"].as_str().unwrap()));
    public.verify(&[time.as_bytes(), b".", &request.body].concat(), &decode(signature)).unwrap();
    time.parse().unwrap()
}

#[test]
fn a_webhook_is_signed_by_the_published_key() {
    let (server, clock, receiver) = pending_webhook();
    let key = &published(&server)[0];
    has_members(key, &json!({ "kty": "OKP", "crv": "Ed25519", "alg": "EdDSA", "use": "sig" }));
    assert_eq!(key.as_object().unwrap().len(), 6, "only kid and x besides: {key}");
    assert_eq!(verify(&receiver.next(), key), clock.wall().0 / SECOND);
    let jwks_url = format!("http://{}{JWKS}", server.host());
    let signing = json!({ "alg": "ed25519", "kid": key["kid"], "jwks_url": jwks_url });
    assert_eq!(SUB.show(&server)["webhook"], json!({ "url": receiver.url(), "signing": signing }));
}

#[test]
fn a_replaced_key_is_published_for_ten_minutes_even_across_restarts() {
    let (mut server, clock, receiver) = pending_webhook();
    receiver.next().done();
    in_flight(&server, 0);
    clock.pass(DAY);
    let old = published(&server)[0].take();
    let new = server.send(post("/-/webhook-keys")).expect(200).value()["keys"][0].take();
    assert_ne!(new["kid"], old["kid"]);
    clock.pass(10 * MINUTE - SECOND);
    for restart in RESTARTS {
        restart(&mut server);
        assert_eq!(published(&server), json!([new, old]));
    }
    server.write("a", "two");
    verify(&receiver.next(), &new);
    clock.pass(2 * SECOND);
    assert_eq!(published(&server), json!([new]));
}

#[test]
fn a_rotation_leaves_tokens_valid() {
    let (server, _, receiver) = pending_webhook();
    let request = receiver.next();
    server.send(post("/-/webhook-keys")).expect(200);
    verify(&request, &published(&server)[1]);
    SUB.heartbeat(&server, &request.wake).expect(200);
}

#[test]
fn at_most_sixteen_keys_are_published() {
    let (server, clock) = start();
    for _ in 0..16 {
        server.send(post("/-/webhook-keys")).expect(200);
    }
    server.send(post("/-/webhook-keys")).problem(409, "WEBHOOK_KEY_LIMIT");
    clock.pass(11 * MINUTE);
    server.send(post("/-/webhook-keys")).expect(200);
    assert_eq!(published(&server).as_array().unwrap().len(), 2);
}
