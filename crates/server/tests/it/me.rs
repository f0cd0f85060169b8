//! `GET /-/me`.

use headwater_core::access::Scopes;
use headwater_server::auth::{Rules, sign};
use serde_json::json;

use crate::auth::{ROOT, bearer, in_an_hour, key, name, rules};
use crate::support::{Headwater, delete, get, has_members, put};

#[test]
fn without_auth_a_request_may_do_everything() {
    let me = Headwater::start().send(get("/-/me")).expect(200).value();
    has_members(&me, &json!({ "auth": false, "credential": "anonymous", "scopes": ["*:admin"] }));
}

#[test]
fn each_credential_has_its_own_scopes_and_the_anonymous_ones() {
    let anonymous = Scopes::parse("/public:read").unwrap();
    let server = Headwater::with(|config| config.auth = Some(Rules { anonymous, ..rules() }));
    server.send(bearer(put("/shop"), ROOT)).expect(201);
    let key = key(&server, &["demo:read,append", "shop/a*:read"]);
    let token = key["token"].as_str().unwrap();
    let is = |request, expected| has_members(&server.send(request).expect(200).value(), &expected);

    is(
        get("/-/me"),
        json!({ "auth": true, "credential": "anonymous", "scopes": ["/public:read"] }),
    );
    let all = ["*:admin", "/public:read"];
    is(bearer(get("/-/me"), ROOT), json!({ "credential": "root_key", "scopes": all }));
    let own = json!({ "credential": "api_key", "key_id": key["key_id"], "label": "test" });
    is(bearer(get("/-/me"), token), own);

    server.send(bearer(delete("/shop"), ROOT)).expect(204);
    is(bearer(get("/-/me"), token), json!({ "scopes": ["demo:read,append", "/public:read"] }));

    let until = in_an_hour();
    let link = |stream| get(format!("/-/me?token={}", sign(token, &name(stream), until).unwrap()));
    let scopes = ["demo/a:read", "/public:read"];
    is(link("demo/a"), json!({ "credential": "link", "label": null, "scopes": scopes }));
    is(link("other/a"), json!({ "expires_at_ms": until * 1_000, "scopes": ["/public:read"] }));

    let id = key["key_id"].as_str().unwrap();
    server.send(bearer(delete(format!("/-/keys/{id}")), ROOT)).expect(204);
    server.send(bearer(get("/-/me"), token)).problem(401, "INVALID_CREDENTIAL");
    server.send(link("demo/a")).problem(401, "INVALID_CREDENTIAL");
}
