//! `GET /-/refusals`: the latest refused requests, without their credentials.

use serde_json::json;

use crate::auth::{self, ROOT, bearer};
use crate::support::{Headwater, delete, get, post, put};

#[test]
fn refused_requests_are_listed_with_their_count_and_successful_ones_are_not() {
    let server = Headwater::start();
    server.create("/demo/a", "text/plain", "a");
    let problem = server.send(put("/demo/a%2Fb?x=1")).expect(400).value();
    server.send(put("/demo/a%2Fb?x=2")).expect(400);
    let mut list = server.send(get("/-/refusals")).expect(200).value();
    assert!(list["refusals"][0]["last_at_ms"].take().is_u64());
    let expected = json!({
        "method": "PUT",
        "path": "/demo/a%2Fb",
        "status": 400,
        "code": "INVALID_PATH",
        "detail": problem["detail"],
        "count": 2,
        "last_at_ms": null,
    });
    assert_eq!(list, json!({ "refusals": [expected] }));
}

#[test]
fn the_list_has_no_credential_wherever_the_client_has_put_it() {
    let server = auth::server();
    auth::stream(&server, "/demo/a");
    let key = auth::token(&server, &["demo/*:read"]);
    let sign = post("/-/links").json(r#"{"path":"/demo/a"}"#);
    let link = server.send(bearer(sign, ROOT)).value()["token"].as_str().unwrap().to_owned();
    let password = "password-of-a-proxy";
    let source = format!("http://ada:{password}@localhost/demo/a");
    let requests = [
        get(format!("/demo/b?token={link}")),
        get(format!("/demo/c%3Ftoken%3D{link}")),
        get(format!("/demo/d&token={link}")),
        get(format!("/demo/{key}")),
        bearer(get(format!("/demo/a?offset=-1?token={link}")), ROOT),
        bearer(put("/demo/e").header("Stream-Forked-From", format!("/demo/a?token={link}")), ROOT),
        bearer(put("/demo/f").header("Stream-TTL", ROOT), ROOT),
        bearer(put("/demo/g"), &key),
        bearer(put("/demo/h").header("Stream-Forked-From", source), ROOT),
        bearer(delete(format!("/-/keys/{ROOT}")), &key),
    ];
    let count = requests.len();
    for request in requests {
        assert!(server.send(request).status >= 400);
    }
    let list = server.send(bearer(get("/-/refusals"), ROOT)).expect(200);
    assert_eq!(list.value()["refusals"].as_array().unwrap().len(), count);
    let top = server.send(bearer(get("/-/top"), ROOT)).expect(200);
    assert!(!top.text().contains(&key[20..]), "{}", top.text());
    assert!(!top.text().contains(&link[link.len() - 20..]), "{}", top.text());
    for secret in [ROOT, &key, &link, password] {
        assert!(!list.text().contains(&secret[..12]), "{}", list.text());
    }
}

#[test]
fn public_metrics_do_not_open_the_list() {
    let server = Headwater::with(|config| {
        config.auth = Some(auth::rules());
        config.public_metrics = true;
    });
    server.send(get("/-/refusals")).expect(401);
    let customer = auth::token(&server, &["demo:admin"]);
    server.send(bearer(get("/-/refusals"), &customer)).expect(403);
}
