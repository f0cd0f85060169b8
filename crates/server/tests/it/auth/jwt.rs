//! Tokens that somebody else has signed. They are made by hand here, so that they can be wrong in
//! every way. `rsa.pk8` is a key that was made for these tests alone.

mod algorithms;
mod claims;
mod rotation;
mod scope_streams;
mod templates;
mod users;

use std::collections::BTreeSet;
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use headwater_server::auth::{JwtRules, Rules, ScopeClaim, Source};
use ring::rand::SystemRandom;
use ring::rsa::PublicKeyComponents;
use ring::signature::{
    self, ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, Ed25519KeyPair, KeyPair as _, RsaKeyPair,
};
use serde_json::{Value, json};
use tempfile::{NamedTempFile, TempPath};

use super::{bearer, rules, stream};
use crate::subscriptions::{SUB, pull};
use crate::support::{Headwater, Sse, eventually, get, post, put};

const AUDIENCE: &str = "headwater-tests";

/// Something that signs.
enum Signer {
    Rsa(RsaKeyPair),
    P256(EcdsaKeyPair),
    Ed(Ed25519KeyPair),
}

fn encode(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

impl Signer {
    fn rsa() -> Self {
        Self::Rsa(RsaKeyPair::from_pkcs8(include_bytes!("rsa.pk8")).unwrap())
    }

    fn p256() -> Self {
        let (rules, random) = (&ECDSA_P256_SHA256_FIXED_SIGNING, SystemRandom::new());
        let document = EcdsaKeyPair::generate_pkcs8(rules, &random).unwrap();
        Self::P256(EcdsaKeyPair::from_pkcs8(rules, document.as_ref(), &random).unwrap())
    }

    fn ed() -> Self {
        let document = Ed25519KeyPair::generate_pkcs8(&SystemRandom::new()).unwrap();
        Self::Ed(Ed25519KeyPair::from_pkcs8(document.as_ref()).unwrap())
    }

    fn algorithm(&self) -> &'static str {
        match self {
            Self::Rsa(_) => "RS256",
            Self::P256(_) => "ES256",
            Self::Ed(_) => "EdDSA",
        }
    }

    fn jwk(&self, id: &str) -> Value {
        let mut jwk = match self {
            Self::Rsa(pair) => {
                let PublicKeyComponents { n, e } =
                    PublicKeyComponents::<Vec<u8>>::from(pair.public());
                json!({ "kty": "RSA", "n": encode(n), "e": encode(e) })
            }
            Self::P256(pair) => {
                let point = pair.public_key().as_ref();
                let (x, y) = (encode(&point[1..33]), encode(&point[33..]));
                json!({ "kty": "EC", "crv": "P-256", "x": x, "y": y })
            }
            Self::Ed(pair) => {
                json!({ "kty": "OKP", "crv": "Ed25519", "x": encode(pair.public_key()) })
            }
        };
        jwk["kid"] = id.into();
        jwk
    }

    fn sign(&self, header: &Value, claims: &Value) -> String {
        self.sign_text(header, &claims.to_string())
    }

    fn sign_text(&self, header: &Value, claims: &str) -> String {
        let message = format!("{}.{}", encode(header.to_string()), encode(claims));
        let (bytes, random) = (message.as_bytes(), SystemRandom::new());
        let signature = match self {
            Self::Rsa(pair) => {
                let mut signature = vec![0; pair.public().modulus_len()];
                let rules = &signature::RSA_PKCS1_SHA256;
                pair.sign(rules, &random, bytes, &mut signature).unwrap();
                signature
            }
            Self::P256(pair) => pair.sign(&random, bytes).unwrap().as_ref().to_vec(),
            Self::Ed(pair) => pair.sign(bytes).as_ref().to_vec(),
        };
        format!("{message}.{}", encode(signature))
    }

    /// A good token that names this key.
    fn token(&self, id: &str, scope: &str) -> String {
        self.sign(&json!({ "alg": self.algorithm(), "kid": id }), &claims(scope))
    }
}

fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs()
}

fn claims(scope: &str) -> Value {
    json!({ "exp": now() + 600, "aud": AUDIENCE, "scope": scope })
}

fn set(keys: &[Value]) -> String {
    json!({ "keys": keys }).to_string()
}

fn jwt_rules(keys: Source) -> JwtRules {
    JwtRules {
        keys,
        keys_ca: None,
        audiences: [AUDIENCE.to_owned()].into(),
        issuers: BTreeSet::new(),
        conditions: BTreeSet::new(),
        iat_offset: Duration::ZERO,
        scope_claim: ScopeClaim::Standard,
        templates: Vec::new(),
        scope_streams: Vec::new(),
    }
}

fn server(keys: Source) -> Headwater {
    let jwt = jwt_rules(keys);
    let server = Headwater::with(|config| {
        config.auth = Some(Rules { jwt: Some(jwt), ..rules() });
        config.sse_max_duration = Duration::from_mins(1);
    });
    stream(&server, "/demo/s");
    server
}

fn file(content: &str) -> TempPath {
    let path = NamedTempFile::new().unwrap().into_temp_path();
    fs::write(&path, content).unwrap();
    path
}

/// A server that knows the keys of three signers by name, the signers, and their file.
fn with_keys() -> (Headwater, [(&'static str, Signer); 3], TempPath) {
    let signers = [("r", Signer::rsa()), ("e", Signer::p256()), ("d", Signer::ed())];
    let jwks: Vec<Value> = signers.iter().map(|(id, signer)| signer.jwk(id)).collect();
    let path = file(&set(&jwks));
    (server(Source::File(path.to_path_buf())), signers, path)
}

#[track_caller]
fn refused(server: &Headwater, token: &str, why: &str) {
    let answer = server.send(bearer(get("/demo/s"), token));
    assert_eq!(answer.status, 401, "{why}");
    assert!(answer.text().contains("INVALID_CREDENTIAL"), "{why}");
}

#[test]
fn a_token_of_each_algorithm_grants_exactly_its_scopes() {
    let (server, signers, _file) = with_keys();
    for (id, signer) in &signers {
        let token = signer.token(id, "demo:read,publish /x/*:append");
        // Twice: the second time it need not be checked.
        for _ in 0..2 {
            let me = server.send(bearer(get("/-/me"), &token)).expect(200).value();
            assert_eq!(me["credential"], "jwt");
            assert_eq!(me["scopes"], json!(["demo:read,publish", "/x/*:append"]));
            server.send(bearer(get("/demo/s"), &token)).expect(200);
            server.send(bearer(post("/demo/s").text("x"), &token)).problem(403, "FORBIDDEN");
            server.send(bearer(put("/demo/s/snapshot/5").text("x"), &token)).expect(204);
            let discards = put("/ds/demo/s/snapshot/5").text("x");
            server.send(bearer(discards, &token)).problem(403, "FORBIDDEN");
        }
    }
}

#[test]
fn an_invalid_token_is_401() {
    let (server, signers, _file) = with_keys();
    let [(_, rsa), (_, p256), (_, ed)] = &signers;
    let good = claims("demo:read");
    for (id, signer) in &signers {
        let header = json!({ "alg": signer.algorithm(), "kid": id });
        let with = |name: &str, value: Value| {
            let mut claims = good.clone();
            claims[name] = value;
            signer.sign(&header, &claims)
        };
        let without = |name: &str| {
            let mut claims = good.clone();
            claims.as_object_mut().unwrap().remove(name);
            signer.sign(&header, &claims)
        };
        server.send(bearer(get("/demo/s"), &signer.sign(&header, &good))).expect(200);
        refused(&server, &with("exp", (now() - 60).into()), "over");
        refused(&server, &with("exp", "soon".into()), "an end that is no number");
        refused(&server, &with("exp", (-1).into()), "an end before time");
        refused(&server, &without("exp"), "no end");
        refused(&server, &with("nbf", (now() + 120).into()), "not yet");
        refused(&server, &with("aud", "others".into()), "for others");
        refused(&server, &with("aud", json!(["others", 7])), "for others, as a list");
        refused(&server, &without("aud"), "for nobody");
        refused(&server, &without("scope"), "no scope");
        refused(&server, &with("scope", json!({ "demo": "read" })), "a scope that is no text");
        let many = "demo:read ".repeat(65);
        let answer = server.send(bearer(get("/demo/s"), &with("scope", many.into())));
        assert!(answer.problem(401, "INVALID_CREDENTIAL").text().contains("more than 64 scopes"));
        let named = |header: Value| signer.sign(&header, &good);
        let alg = signer.algorithm();
        refused(&server, &named(json!({ "alg": alg, "kid": "other" })), "an unknown key");
        refused(&server, &named(json!({ "alg": alg, "kid": "../../etc/passwd" })), "a path");
        refused(&server, &named(json!({ "alg": alg, "kid": "" })), "an empty name");
        refused(&server, &named(json!({ "alg": "none", "kid": id })), "none");
        refused(&server, &named(json!({ "alg": "HS256", "kid": id })), "a shared secret");
        refused(&server, &named(json!({ "alg": "RS512", "kid": id })), "another algorithm");
        refused(&server, &named(json!({ "kid": id })), "no algorithm");
        refused(&server, &named(json!({ "alg": alg, "kid": id, "crit": ["x"] })), "an extension");
        let token = signer.token(id, "demo:read");
        let (signed, signature) = token.rsplit_once('.').unwrap();
        refused(&server, &format!("{signed}."), "no signature");
        refused(&server, signed, "two parts");
        refused(&server, &format!("{token}.x"), "four parts");
        refused(&server, &format!("{signed}.{}", encode(vec![0; 64])), "zeroes as a signature");
        refused(&server, &format!("{signed}.{signature}A"), "a longer signature");
        let (header, body) = signed.split_once('.').unwrap();
        let other = encode(claims("*:admin").to_string());
        refused(&server, &format!("{header}.{other}.{signature}"), "other claims");
        refused(&server, &format!("{header}.{body}=.{signature}"), "padding");
    }
    // The key of one signer is not that of another, whatever the head says.
    for (signer, id, alg) in
        [(ed, "e", "ES256"), (p256, "d", "EdDSA"), (rsa, "e", "ES256"), (p256, "r", "RS256")]
    {
        refused(&server, &signer.sign(&json!({ "alg": alg, "kid": id }), &good), "another's key");
    }
    // A public key is no secret: HMAC with it is what a careless server would believe.
    let key = rsa.jwk("r")["n"].as_str().unwrap().to_owned();
    let message = format!(
        "{}.{}",
        encode(json!({ "alg": "HS256", "kid": "r" }).to_string()),
        encode(good.to_string())
    );
    let secret = ring::hmac::Key::new(ring::hmac::HMAC_SHA256, key.as_bytes());
    let tag = ring::hmac::sign(&secret, message.as_bytes());
    refused(&server, &format!("{message}.{}", encode(tag)), "HMAC with a public key");
}

#[test]
fn a_token_may_be_as_long_as_the_limit_on_headers_allows() {
    let (server, [.., (id, signer)], _file) = with_keys();
    let token = signer.token(id, &format!("demo:read{}", " ".repeat(47_000)));
    assert!(token.len() > 60 * 1024);
    server.send(bearer(get("/demo/s"), &token)).expect(200);
}

#[test]
fn an_rsa_modulus_may_have_a_leading_zero() {
    let signer = Signer::rsa();
    let mut jwk = signer.jwk("r");
    let modulus = URL_SAFE_NO_PAD.decode(jwk["n"].as_str().unwrap()).unwrap();
    jwk["n"] = encode([&[0], &modulus[..]].concat()).into();
    let path = file(&set(&[jwk]));
    let server = server(Source::File(path.to_path_buf()));
    server.send(bearer(get("/demo/s"), &signer.token("r", "demo:read"))).expect(200);
}

#[test]
fn a_key_with_padded_numbers_works_beside_malformed_keys() {
    let signer = Signer::p256();
    let mut padded = signer.jwk("e");
    for name in ["x", "y"] {
        padded[name] = format!("{}=", padded[name].as_str().unwrap()).into();
    }
    let path = file(&set(&[json!({ "kty": "RSA", "kid": 7 }), json!("key"), padded]));
    let server = server(Source::File(path.to_path_buf()));
    server.send(bearer(get("/demo/s"), &signer.token("e", "demo:read"))).expect(200);
}

#[test]
fn a_claim_with_a_lone_surrogate_invalidates_the_token_only_if_it_is_checked() {
    let (server, [.., (id, signer)], _file) = with_keys();
    let header = json!({ "alg": signer.algorithm(), "kid": id });
    for (claim, status) in [("name", 200), ("nbf", 401), ("aud", 401)] {
        let mut claims = claims("demo:read");
        claims["azp"] = AUDIENCE.into();
        claims[claim] = "HALF".into();
        let token = signer.sign_text(&header, &claims.to_string().replace("HALF", r"\ud83d"));
        server.send(bearer(get("/demo/s"), &token)).expect(status);
    }
}

#[test]
fn a_claim_may_have_the_member_that_serde_json_reserves() {
    let (server, [.., (id, signer)], _file) = with_keys();
    let header = json!({ "alg": signer.algorithm(), "kid": id });
    let mut claims = claims("demo:read");
    claims["profile"] = json!({ "$serde_json::private::RawValue": 1 });
    server.send(bearer(get("/demo/s"), &signer.sign(&header, &claims))).expect(200);
}

#[test]
fn a_token_without_kid_needs_exactly_one_key_of_its_algorithm() {
    let (one, other, ed) = (Signer::p256(), Signer::p256(), Signer::ed());
    let keys = [one.jwk("1"), other.jwk("2"), ed.jwk("3")];
    let path = file(&set(&keys));
    let server = server(Source::File(path.to_path_buf()));
    let nameless =
        |signer: &Signer| signer.sign(&json!({ "alg": signer.algorithm() }), &claims("demo:read"));
    server.send(bearer(get("/demo/s"), &nameless(&ed))).expect(200);
    refused(&server, &nameless(&one), "there are two");
}

#[test]
fn jwks_keys_with_another_use_algorithm_or_type_are_ignored() {
    let signer = Signer::p256();
    let mut for_secrets = signer.jwk("1");
    for_secrets["use"] = "enc".into();
    let mut other = signer.jwk("2");
    other["alg"] = "ES384".into();
    let secret = json!({ "kty": "oct", "kid": "3", "k": encode(b"secret") });
    let unknown = json!({ "kty": "XYZ", "kid": "4" });
    let path = file(&set(&[for_secrets, other, secret, unknown]));
    let server = server(Source::File(path.to_path_buf()));
    for id in ["1", "2", "3", "4"] {
        refused(&server, &signer.token(id, "demo:read"), id);
    }
}

#[test]
fn a_configured_issuer_must_match_iss() {
    let signer = Signer::ed();
    let path = file(&set(&[signer.jwk("1")]));
    let jwt = JwtRules {
        issuers: ["https://issuer".to_owned()].into(),
        ..jwt_rules(Source::File(path.to_path_buf()))
    };
    let server = Headwater::with(|config| config.auth = Some(Rules { jwt: Some(jwt), ..rules() }));
    stream(&server, "/demo/s");
    let header = json!({ "alg": "EdDSA", "kid": "1" });
    let mut good = claims("demo:read");
    refused(&server, &signer.sign(&header, &good), "no issuer");
    good["iss"] = "https://other".into();
    refused(&server, &signer.sign(&header, &good), "another issuer");
    good["iss"] = "https://issuer".into();
    server.send(bearer(get("/demo/s"), &signer.sign(&header, &good))).expect(200);
}

#[test]
fn a_live_reader_ends_with_its_token() {
    let (server, [_, _, (id, signer)], _file) = with_keys();
    // 30 seconds may separate the clocks: it was over that long ago, but for a moment.
    let mut soon = claims("demo:read");
    soon["exp"] = (now() - 26).into();
    let token = signer.sign(&json!({ "alg": "EdDSA", "kid": id }), &soon);
    let request = bearer(get("/demo/s?offset=-1&live=sse"), &token);
    let mut sse = Sse::open_with(server.connect(), &request);
    assert_eq!(sse.pair().0, "hello");
    sse.ends();
    refused(&server, &token, "over");
}

#[test]
fn rewriting_the_jwks_file_rotates_the_keys() {
    let (old, new) = (Signer::ed(), Signer::ed());
    let path = file(&set(&[old.jwk("1")]));
    let server = server(Source::File(path.to_path_buf()));
    let (before, after) = (old.token("1", "demo:read"), new.token("2", "demo:read"));
    server.send(bearer(get("/demo/s"), &before)).expect(200);
    refused(&server, &after, "not yet");
    // What cannot be read changes nothing.
    fs::write(&path, "{").unwrap();
    eventually("the server has failed to read the file", || {
        server.send(bearer(get("/demo/s"), &after)).status == 503
    });
    server.send(bearer(get("/demo/s"), &before)).expect(200);
    fs::write(&path, set(&[new.jwk("2")])).unwrap();
    eventually("the new key is known", || {
        server.send(bearer(get("/demo/s"), &after)).status == 200
    });
    refused(&server, &before, "its key is gone");
}

#[test]
fn a_failing_jwks_url_is_retried_and_refetches_are_limited() {
    let signer = Signer::ed();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/keys", listener.local_addr().unwrap());
    let answer = Arc::new(Mutex::new("HTTP/1.1 500 x\r\nContent-Length: 0\r\n\r\n".to_owned()));
    let served = Arc::clone(&answer);
    let asked = Arc::<AtomicUsize>::default();
    let count = Arc::clone(&asked);
    thread::spawn(move || {
        for wire in listener.incoming() {
            count.fetch_add(1, Ordering::Relaxed);
            let mut wire = wire.unwrap();
            let _request = wire.read(&mut [0; 4096]).unwrap();
            let answer = served.lock().unwrap().clone();
            wire.write_all(answer.as_bytes()).unwrap();
        }
    });
    let begun = Instant::now();
    let server = server(Source::Url(url));
    let token = signer.token("1", "demo:read");
    // Nobody can say whether it is good.
    let unchecked = server.send(bearer(get("/demo/s"), &token)).problem(503, "UNAVAILABLE");
    assert_eq!(unchecked.need("retry-after"), "1");
    let publish = |signers: &[(&str, &Signer)]| {
        let jwks: Vec<Value> = signers.iter().map(|(id, signer)| signer.jwk(id)).collect();
        let body = set(&jwks);
        *answer.lock().unwrap() =
            format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    };
    publish(&[("1", &signer)]);
    server.send(bearer(get("/demo/s"), &token)).expect(200);
    // One that was just put beside the old one is looked for at once.
    let newer = Signer::ed();
    publish(&[("1", &signer), ("2", &newer)]);
    server.send(bearer(get("/demo/s"), &newer.token("2", "demo:read"))).expect(200);
    server.send(bearer(get("/demo/s"), &token)).expect(200);
    // Names that nobody knows do not have the address asked without end.
    for made_up in 0..20 {
        let token = signer.token(&format!("x{made_up}"), "demo:read");
        refused(&server, &token, "the fresh set lacks its key");
    }
    // One at the start, six at once, and at most one for each second.
    assert!(asked.load(Ordering::Relaxed) as u64 <= 7 + begun.elapsed().as_secs(), "{asked:?}");
}

#[test]
fn requests_waiting_for_a_jwks_fetch_do_not_queue_serially() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/keys", listener.local_addr().unwrap());
    let signer = Signer::ed();
    let body = set(&[signer.jwk("1")]);
    thread::spawn(move || {
        let mut first = listener.accept().unwrap().0;
        let _request = first.read(&mut [0; 4096]).unwrap();
        let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", body.len());
        first.write_all((head + &body).as_bytes()).unwrap();
        // From then on it takes connections and says nothing.
        let _held: Vec<_> = listener.incoming().collect();
    });
    let server = server(Source::Url(url));
    server.send(bearer(get("/demo/s"), &signer.token("1", "demo:read"))).expect(200);
    let begun = Instant::now();
    thread::scope(|scope| {
        for n in 0..8 {
            let token = signer.token(&format!("x{n}"), "demo:read");
            let server = &server;
            scope.spawn(move || {
                thread::sleep(Duration::from_millis(100 * n));
                server.send(bearer(get("/demo/s"), &token)).problem(503, "UNAVAILABLE");
            });
        }
    });
    // One after the other they would take more than a minute.
    assert!(begun.elapsed() < Duration::from_secs(40), "{:?}", begun.elapsed());
}

#[test]
fn claim_formats_of_common_identity_providers_are_accepted() {
    let (server, [_, _, (id, signer)], _file) = with_keys();
    let header = json!({ "alg": "EdDSA", "kid": id, "typ": "at+jwt" });
    let seconds = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs_f64();
    let with = |changes: Value| {
        let mut claims = claims("");
        for (name, value) in changes.as_object().unwrap() {
            match value {
                Value::Null => drop(claims.as_object_mut().unwrap().remove(name)),
                value => claims[name] = value.clone(),
            }
        }
        bearer(get("/demo/s"), &signer.sign(&header, &claims))
    };
    for changes in [
        json!({ "scope": "openid profile email demo:read offline_access" }),
        json!({ "scope": null, "scp": "openid demo:read" }),
        json!({ "scope": null, "scp": ["openid", "demo:read"] }),
        json!({ "scope": "demo:read", "exp": seconds + 60.125, "iat": seconds }),
        json!({ "scope": ["openid", "demo:read"], "sub": 1234 }),
        json!({ "scope": "openid", "scp": ["demo:read"] }),
    ] {
        server.send(with(changes.clone())).expect(200);
    }
    server.send(with(json!({ "scope": "openid profile" }))).problem(403, "FORBIDDEN");
    // Older than the bucket.
    server.send(with(json!({ "scope": "demo:read", "iat": -0.5 }))).problem(403, "FORBIDDEN");
}

#[test]
fn a_root_key_shaped_like_a_jwt_is_accepted() {
    let root = "a.root.key-that-only-tests-have-0123456789";
    let path = file(&set(&[Signer::ed().jwk("1")]));
    let jwt = jwt_rules(Source::File(path.to_path_buf()));
    let root_key = headwater_server::auth::RootKey::new(root);
    let server = Headwater::with(|config| {
        config.auth = Some(Rules { jwt: Some(jwt), root: root_key, ..Rules::default() });
    });
    server.send(bearer(get("/demo"), root)).expect(200);
    refused(&server, "another.root.key-that-only-tests-have-012345", "it is neither");
}

#[test]
fn a_live_reader_ends_with_the_key_that_its_token_was_signed_with() {
    let (old, new) = (Signer::ed(), Signer::ed());
    let path = file(&set(&[old.jwk("1"), new.jwk("2")]));
    let server = server(Source::File(path.to_path_buf()));
    let open = |token: &str| {
        let request = bearer(get("/demo/s?offset=-1&live=sse"), token);
        let mut sse = Sse::open_with(server.connect(), &request);
        assert_eq!(sse.pair().0, "hello");
        sse
    };
    let mut ends = open(&old.token("1", "demo:read"));
    let mut stays = open(&new.token("2", "demo:read"));
    fs::write(&path, set(&[new.jwk("2")])).unwrap();
    ends.ends();
    server.send(bearer(post("/demo/s").text("more"), super::ROOT)).expect(204);
    assert_eq!(stays.pair().0, "more");
}

#[test]
fn a_missing_jwks_file_fails_the_start() {
    let keys = Source::File("/nowhere/keys.json".into());
    let jwt = jwt_rules(keys);
    let server = Headwater::start();
    let mut config = server.config();
    drop(server);
    config.auth = Some(Rules { jwt: Some(jwt), ..rules() });
    let refused = headwater_server::Server::start(config).unwrap_err();
    assert!(refused.to_string().contains("/nowhere/keys.json"), "{refused}");
    assert_eq!(refused.exit_code(), 2);
}

#[test]
fn the_rate_limit_is_per_subject_across_tokens() {
    let signer = Signer::ed();
    let path = file(&set(&[signer.jwk("1")]));
    let jwt = jwt_rules(Source::File(path.to_path_buf()));
    let server = Headwater::with(|config| {
        let number = |n| std::num::NonZeroU32::new(n).unwrap();
        let rate = headwater_server::limits::Rate { per_second: number(1), burst: number(6) };
        config.limits.rate = Some(rate);
        config.auth = Some(Rules { jwt: Some(jwt), ..rules() });
    });
    let token = |subject: &str, number: u64| {
        let mut claims = claims("demo:read");
        claims["sub"] = subject.into();
        claims["jti"] = number.into();
        signer.sign(&json!({ "alg": "EdDSA", "kid": "1" }), &claims)
    };
    let ask = |subject, number| server.send(bearer(get("/demo"), &token(subject, number))).status;
    assert!((0..50).any(|number| ask("one", number) == 429));
    assert_eq!(ask("another", 0), 200);
}

#[test]
fn the_token_of_a_claim_ends_with_the_key_that_signed_its_jwt() {
    let signer = Signer::ed();
    let file = file(&set(&[signer.jwk("a")]));
    let mut server = server(Source::File(file.to_path_buf()));
    let jwt = signer.token("a", "demo:admin");
    server.send(bearer(SUB.put(&pull("*")), &jwt)).expect(201);
    stream(&server, "/demo/a");
    let wake = server.send(bearer(SUB.claim_by("w"), &jwt)).expect(200).value();
    SUB.heartbeat(&server, &wake).expect(200);
    server.restart_after(|| fs::write(&file, set(&[Signer::ed().jwk("a")])).unwrap());
    SUB.heartbeat(&server, &wake).problem(401, "TOKEN_INVALID");
}

#[test]
fn the_audit_log_has_the_subject_of_a_token_up_to_256_bytes() {
    let (server, [.., (id, signer)], _file) = with_keys();
    let long = format!("x{}", "é".repeat(200));
    for (subject, recorded, status) in [("ada", "ada", 204), (&long, &long[..255], 404)] {
        let mut claims = claims("demo:delete");
        claims["sub"] = subject.into();
        let token = signer.sign(&json!({ "alg": signer.algorithm(), "kid": id }), &claims);
        server.send(bearer(crate::support::delete("/demo/s"), &token)).expect(status);
        let record = crate::audit_log::newest(&server);
        assert_eq!(record["credential"], json!({ "type": "jwt", "subject": recorded }));
    }
}
