//! Which claims a token needs, and what a refusal says about them.

use headwater_server::auth::{ClaimCondition, JwtRules, Rules, Source};
use serde_json::{Value, json};

use super::{AUDIENCE, Signer, claims, file, jwt_rules, now, set};
use crate::auth::{bearer, rules};
use crate::support::{Answer, Headwater, get};

const ISSUER: &str = "https://issuer/";

/// Returns a function that asks a server with an issuer, with changes to good claims.
fn asker() -> impl Fn(&Value, Option<&Signer>) -> Answer {
    asker_with(|_| {})
}

/// Like [`asker`], with changes to the server's rules.
fn asker_with(change: fn(&mut JwtRules)) -> impl Fn(&Value, Option<&Signer>) -> Answer {
    let signer = Signer::ed();
    let path = file(&set(&[signer.jwk("1")]));
    let mut jwt = jwt_rules(Source::File(path.to_path_buf()));
    jwt.issuers.insert(ISSUER.into());
    change(&mut jwt);
    let server = Headwater::with(|config| config.auth = Some(Rules { jwt: Some(jwt), ..rules() }));
    move |changes, other_signer| {
        let _kept = &path;
        let mut claims = claims("demo:read");
        claims["iss"] = ISSUER.into();
        let members = claims.as_object_mut().unwrap();
        members.extend(changes.as_object().unwrap().clone());
        members.retain(|_, value| !value.is_null());
        let header = json!({ "alg": "EdDSA", "kid": "1" });
        server.send(bearer(get("/-/me"), &other_signer.unwrap_or(&signer).sign(&header, &claims)))
    }
}

#[test]
fn a_refusal_names_the_claim_only_if_the_signature_is_valid() {
    let (ask, forger) = (asker(), Signer::ed());
    let detail = |changes: &Value, signer| {
        let problem = ask(changes, signer).problem(401, "INVALID_CREDENTIAL").value();
        problem["detail"].as_str().unwrap().to_owned()
    };
    let forged = detail(&json!({}), Some(&forger));
    assert!(forged.contains("No key of --jwt-keys"), "{forged}");
    for (claim, value) in [
        ("exp", json!(now() - 3_600)),
        ("exp", json!({})),
        ("exp", Value::Null),
        ("nbf", json!(now() + 3_600)),
        ("nbf", json!("now")),
        ("iat", json!("now")),
        ("iss", json!(ISSUER.trim_end_matches('/'))),
        ("iss", Value::Null),
        ("aud", json!(["other"])),
        ("aud", Value::Null),
        ("scope", Value::Null),
        ("scope", json!("demo:read ".repeat(65))),
    ] {
        let changes = json!({ claim: value });
        let said = detail(&changes, None);
        assert!(said.contains(&format!("claim {claim}")), "{changes}: {said}");
        assert!(!said.contains(ISSUER) && !said.contains(AUDIENCE), "{said}");
        assert_eq!(detail(&changes, Some(&forger)), forged);
    }
}

#[test]
fn client_id_or_azp_is_the_audience_only_of_a_token_without_aud() {
    let ask = asker();
    for (changes, status) in [
        (json!({ "aud": null, "client_id": AUDIENCE }), 200),
        (json!({ "aud": null, "azp": AUDIENCE }), 200),
        (json!({ "azp": "other" }), 200),
        (json!({ "aud": null, "client_id": "other", "azp": "other" }), 401),
        (json!({ "aud": "other", "client_id": AUDIENCE, "azp": AUDIENCE }), 401),
        (json!({ "aud": [], "azp": AUDIENCE }), 401),
        (json!({ "aud": 7, "azp": AUDIENCE }), 401),
    ] {
        assert_eq!(ask(&changes, None).status, status, "{changes}");
    }
}

#[test]
fn a_token_needs_one_of_several_audiences_and_one_of_several_issuers() {
    let ask = asker_with(|jwt| {
        jwt.audiences.insert("mobile, tablet".into());
        jwt.issuers.insert("https://second/".into());
    });
    for (changes, status) in [
        (json!({}), 200),
        (json!({ "aud": ["other", "mobile, tablet"], "iss": "https://second/" }), 200),
        (json!({ "aud": null, "client_id": "mobile, tablet" }), 200),
        (json!({ "aud": "mobile" }), 401),
        (json!({ "iss": "https://third/" }), 401),
    ] {
        assert_eq!(ask(&changes, None).status, status, "{changes}");
    }
}

#[test]
fn a_token_must_meet_every_condition() {
    let ask = asker_with(|jwt| {
        let conditions = ["sts!=pending", "user.verified=true"];
        jwt.conditions = conditions.map(|text| ClaimCondition::parse(text).unwrap()).into();
    });
    let user = json!({ "verified": true });
    ask(&json!({ "user": user }), None).expect(200);
    ask(&json!({ "user": user, "sts": "active" }), None).expect(200);
    for changes in [json!({ "user": user, "sts": "pending" }), json!({ "sts": "active" })] {
        let refusal = ask(&changes, None).problem(401, "INVALID_CREDENTIAL");
        assert!(refusal.text().contains("--jwt-require"), "{changes}");
    }
}
