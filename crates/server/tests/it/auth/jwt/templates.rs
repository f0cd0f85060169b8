//! Scopes that `--jwt-scope` derives from claims, on each kind of route.

use std::time::Duration;

use headwater_core::access::ScopeTemplate;
use headwater_server::auth::{JwtRules, Rules, ScopeClaim, Source};
use serde_json::{Value, json};
use tempfile::TempPath;

use super::{AUDIENCE, Signer, file, jwt_rules, now, set};
use crate::auth::{ROOT, bearer, rules, stream};
use crate::subscriptions::Subscription;
use crate::support::{Answer, Headwater, Request, delete, get, post, put};

const OWN_STREAMS: &str = "demo/{sub}.*:read,create,append,subscribe";

/// A server with templates, and the provider that it trusts.
struct Site {
    server: Headwater,
    signer: Signer,
    _keys: TempPath,
}

fn parse(templates: &[&str]) -> Vec<ScopeTemplate> {
    templates.iter().map(|text| ScopeTemplate::parse(text).unwrap()).collect()
}

impl Site {
    fn new(templates: &[&str], conceal: bool) -> Self {
        Self::with(templates, conceal, |_| {})
    }

    fn with(templates: &[&str], conceal: bool, change: impl FnOnce(&mut JwtRules)) -> Self {
        let signer = Signer::ed();
        let keys = file(&set(&[signer.jwk("1")]));
        let mut jwt =
            JwtRules { templates: parse(templates), ..jwt_rules(Source::File(keys.to_path_buf())) };
        change(&mut jwt);
        let rules = Rules { jwt: Some(jwt), conceal, ..rules() };
        Self { server: Headwater::with(|config| config.auth = Some(rules)), signer, _keys: keys }
    }

    fn send(&self, claims: &Value, request: Request) -> Answer {
        let mut claims = claims.clone();
        claims["aud"] = AUDIENCE.into();
        claims["exp"] = (now() + 3_600).into();
        let token = self.signer.sign(&json!({ "alg": "EdDSA", "kid": "1" }), &claims);
        self.server.send(bearer(request, &token))
    }

    fn as_ada(&self, request: Request) -> Answer {
        self.send(&json!({ "sub": "ada" }), request)
    }

    fn scopes(&self, claims: &Value) -> Value {
        self.send(claims, get("/-/me")).expect(200).value()["scopes"].take()
    }
}

#[test]
fn templates_add_to_the_scopes_of_the_token() {
    let site = Site::new(&["/users/{sub}/*:read", "org-{o.slug}:read", "news:read"], false);
    let claims = json!({ "sub": "auth0|1", "o": { "slug": "acme" }, "scope": "openid demo:read" });
    let scopes = ["demo:read", "/users/auth0|1/*:read", "org-acme:read", "news:read"];
    assert_eq!(site.scopes(&claims), json!(scopes));
    let dotted = json!({ "o.slug": "own", "o": { "slug": "nested" } });
    assert_eq!(site.scopes(&dotted), json!(["org-own:read", "news:read"]));
    let most = site.scopes(&json!({ "scope": "demo:read ".repeat(64) }));
    assert_eq!(most.as_array().unwrap().len(), 65);
}

#[test]
fn a_template_reaches_into_a_claim_whose_name_is_a_url() {
    let site = Site::new(&["org-{https://shop.example/claims.org.id}:read"], false);
    for claims in [
        json!({ "https://shop.example/claims": { "org": { "id": "acme" } } }),
        json!({ "https://shop.example/claims": { "org.id": "acme" } }),
        json!({ "https://shop.example/claims.org.id": "acme" }),
    ] {
        assert_eq!(site.scopes(&claims), json!(["org-acme:read"]), "{claims}");
    }
}

#[test]
fn many_scopes_of_another_service_are_no_error() {
    let site = Site::new(&["demo/{sub}.*:read"], false);
    let scope: Vec<_> = (0..65).map(|number| format!("table{number}:read")).collect();
    assert_eq!(site.scopes(&json!({ "sub": "ada", "scp": scope })), json!(["demo/ada.*:read"]));
}

#[test]
fn a_403_names_the_template_only_if_a_claim_does_not_fit_it() {
    let site = Site::new(&[OWN_STREAMS], false);
    for (sub, is_unfit) in [("ada@shop.example", true), ("ada", false)] {
        for request in [get("/demo/bob.1"), post("/-/read/other").json("{}")] {
            let answer = site.send(&json!({ "sub": sub }), request).problem(403, "FORBIDDEN");
            assert_eq!(answer.text().contains("--jwt-scope"), is_unfit, "{}", answer.shown());
        }
    }
}

#[test]
fn an_unfit_claim_grants_nothing_and_is_no_error() {
    let site = Site::new(&[OWN_STREAMS], false);
    for value in [json!(null), json!(""), json!(7), json!(true), json!(["a"]), json!({ "a": 1 })] {
        assert_eq!(site.scopes(&json!({ "sub": value, "scope": value })), json!([]), "{value}");
    }
    for value in ["a.b", "a/b"] {
        assert_eq!(site.scopes(&json!({ "sub": value })), json!([]), "{value}");
    }
}

#[test]
fn a_value_with_special_characters_reaches_only_the_streams_with_that_text() {
    let site = Site::new(&[OWN_STREAMS], false);
    stream(&site.server, "/demo/a.1");
    for (sub, encoded) in [("*", "%2A"), ("%61", "%2561"), ("a demo:admin", "a%20demo:admin")] {
        let claims = json!({ "sub": sub });
        site.send(&claims, put(format!("/demo/{encoded}.1")).text("x")).expect(201);
        site.send(&claims, get("/demo/a.1")).problem(403, "FORBIDDEN");
    }
}

#[test]
fn a_user_reaches_no_other_users_stream_on_any_route() {
    for (conceal, denied) in [(false, 403), (true, 404)] {
        let site = Site::new(&[OWN_STREAMS], conceal);
        for name in ["ada.1", "ada-b.1"] {
            site.server.send(bearer(put(format!("/demo/{name}")).json("[1]"), ROOT)).expect(201);
        }
        let fork = |source| put("/demo/ada.fork").header("Stream-Forked-From", source);
        let subscribe = |pattern| {
            let config =
                json!({ "type": "pull-wake", "pattern": pattern, "wake_stream": "ada.wakes" });
            Subscription("/-/subscriptions/demo/ada.mail").put(&config)
        };
        site.as_ada(put("/demo/ada.wakes").json("[]")).expect(201);
        for (foreign, own) in [
            (get("/demo/ada-b.1"), get("/ds/demo/ada.1")),
            (post("/demo/ada-b.1").json("2"), post("/demo/ada.1").json("2")),
            (fork("/demo/ada-b.1"), fork("/demo/ada.1")),
            (subscribe("ada*"), subscribe("ada.1*")),
            (get("/demo/streams?prefix=ada"), get("/demo/streams?prefix=ada.")),
            (get("/-/changes/demo"), get("/-/changes/demo?prefix=ada.")),
        ] {
            site.as_ada(foreign).expect(denied);
            let answer = site.as_ada(own);
            assert!(answer.status < 300 && !answer.text().contains("ada-b"), "{}", answer.shown());
        }

        let statuses = |path: &str, body: Value, member: &str| {
            let answer = site.as_ada(post(path).json(body.to_string())).expect(200).value();
            json!([answer[member][0]["status"], answer[member][1]["status"]])
        };
        let reads = json!({ "streams": { "ada-b.1": "-1", "ada.1": "-1" } });
        assert_eq!(statuses("/-/read/demo", reads, "streams"), json!([denied, 200]));
        let appends = ["ada-b.1", "ada.2"]
            .map(|name| json!({ "stream": name, "messages": [3], "create": true }));
        let appends = json!({ "appends": appends });
        assert_eq!(statuses("/-/append/demo", appends, "results"), json!([denied, 201]));

        // A link would outlast the token.
        site.as_ada(post("/-/links").json(r#"{"path":"/demo/ada.1"}"#)).problem(403, "FORBIDDEN");
        site.as_ada(delete("/demo/ada.1")).problem(403, "FORBIDDEN");
    }
}

#[test]
fn a_token_that_is_older_than_its_organisations_bucket_does_not_reach_it() {
    let site = Site::new(&["{org}:read"], false);
    let issued = |iat: u64| json!({ "org": "demo", "iat": iat });
    site.send(&issued(now()), get("/demo")).expect(200);
    for request in [get("/demo"), post("/-/read/demo").json("{}")] {
        let answer = site.send(&issued(now() - 3_600), request).problem(403, "FORBIDDEN");
        assert!(answer.text().contains("older than the bucket"), "{}", answer.shown());
    }
}

#[test]
fn concealed_answers_for_tokens_do_not_depend_on_what_exists() {
    let site = Site::new(&["{org}/{sub}.*:admin"], true);
    let token = |mut claims: Value| {
        (claims["aud"], claims["exp"]) = (AUDIENCE.into(), (now() + 3_600).into());
        claims["iat"] = (now() - 60).into();
        ("jwt", site.signer.sign(&json!({ "alg": "EdDSA", "kid": "1" }), &claims))
    };
    let claims = [json!({ "scope": "other:admin" }), json!({ "org": "other", "sub": "ada" })];
    crate::permissions::check_concealed(&site.server, ROOT, &claims.map(token));
}

#[test]
fn templates_that_together_give_one_user_the_streams_of_another_fail_the_start() {
    let mut config = Site::new(&[], false).server.config();
    let jwt = config.auth.as_mut().and_then(|rules| rules.jwt.as_mut()).unwrap();
    jwt.templates = parse(&[OWN_STREAMS, "demo/{sub}-*:read"]);
    let refused = headwater_server::Server::start(config).unwrap_err();
    assert!(refused.to_string().contains("different values of sub"), "{refused}");
    assert_eq!(refused.exit_code(), 2);
}

#[test]
fn only_the_configured_claim_adds_scopes_to_the_templates() {
    let claims =
        json!({ "scope": "*:admin", "scp": ["demo:read"], "app": { "may": ["shop:read"] } });
    for (claim, scopes) in [
        ("none", json!(["news:read"])),
        ("missing", json!(["news:read"])),
        ("scp", json!(["demo:read", "news:read"])),
        ("app.may", json!(["shop:read", "news:read"])),
    ] {
        let scope_claim = ScopeClaim::parse(claim).unwrap();
        let site = Site::with(&["news:read"], false, |jwt| jwt.scope_claim = scope_claim);
        assert_eq!(site.scopes(&claims), scopes, "{claim}");
    }
}

#[test]
fn a_refusal_says_that_the_scopes_in_a_token_are_ignored() {
    let site = Site::with(&[OWN_STREAMS], false, |jwt| jwt.scope_claim = ScopeClaim::None);
    for (scope, is_explained) in [("openid demo/news:create", true), ("openid email", false)] {
        let answer = site.send(&json!({ "sub": "ada", "scope": scope }), put("/demo/news"));
        let refusal = answer.problem(403, "FORBIDDEN");
        assert_eq!(refusal.text().contains("--jwt-scope-claim"), is_explained, "{scope}");
    }
}

#[test]
fn a_backdated_token_opens_only_a_bucket_that_existed_when_it_was_issued() {
    let before_bucket = now() - 1;
    let site = Site::with(&[OWN_STREAMS], false, |jwt| jwt.iat_offset = Duration::from_mins(5));
    let list = |iat: u64| {
        site.send(&json!({ "sub": "ada", "iat": iat }), get("/demo/streams?prefix=ada.")).status
    };
    assert_eq!([list(now() - 300), list(now())], [200, 200]);
    assert_eq!([list(before_bucket - 300), list(before_bucket)], [403, 403]);
}
