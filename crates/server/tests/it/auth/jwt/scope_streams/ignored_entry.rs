//! A user's 403 reports an entry of their list that the server has ignored.

use serde_json::json;

use super::{Site, append_many, detail};
use crate::auth::bearer;
use crate::auth::jwt::now;
use crate::support::{get, post};

#[test]
fn the_403_quotes_the_first_ignored_entry() {
    let site = Site::new();
    for typo in ["demo/a:read,write", "demo/a:read, append", "a:read", "demo/a:admin"] {
        site.share(&["demo/b:read", typo, "second"]);
        let refusal = site.refusal();
        assert!(refusal.contains(&format!("ignored the entry \"{typo}\" of")), "{refusal}");
        site.ada(get("/demo/b")).expect(200);
    }
    let appends = json!([{ "stream": "a", "messages": [1] }]);
    let response = site.ada(append_many(&appends));
    assert!(response.text().contains("demo/a:admin"), "{}", response.text());

    site.share(&[&"x".repeat(100_000)]);
    assert!(site.refusal().contains("x…") && site.refusal().len() < 500);
    site.share(&["demo/b:read"]);
    assert!(!site.refusal().contains("ignored"));
}

#[test]
fn with_conceal_the_403_names_no_other_stream() {
    let site = Site::with(|config| config.auth.as_mut().unwrap().conceal = true);
    let append = || detail(site.ada(post("/demo/a").json("1")));
    site.share(&["demo/a:read"]);
    let concealed = site.ada(get("/demo/b")).expect(404).value();

    for entry in ["demo/b:read,write", "demo/a:append demo/b:read"] {
        site.share(&["demo/a:read", entry]);
        assert!(append().contains("ignored an entry") && !append().contains("demo/b"), "{entry}");
        assert_eq!(site.ada(get("/demo/b")).expect(404).value(), concealed);
    }
    site.share(&["demo/a:read", "demo/a:read, append"]);
    assert!(append().contains("ignored the entry \"demo/a:read, append\""));
}

#[test]
fn a_token_that_is_older_than_the_bucket_sees_no_entry() {
    let site = Site::new();
    site.share(&["demo/secret:write"]);
    let old = site.sign(json!({ "sub": "ada", "iat": now() - 3_600 }));
    let refusal = detail(site.server.send(bearer(get("/demo/a"), &old)));
    assert!(!refusal.contains("ignored"), "{refusal}");
}
