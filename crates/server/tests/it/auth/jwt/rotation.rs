//! A provider replaces its signing key: which tokens cause a fetch, and what they are answered.

use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Instant;

use headwater_server::auth::Source;
use serde_json::{Value, json};

use super::{Signer, claims, now, refused, server, set};
use crate::auth::bearer;
use crate::support::{Headwater, eventually, get};

/// The most fetches that a provider answers.
const FETCHES_MAX: usize = 100;

#[derive(Default)]
struct Published {
    body: String,
    fetches: usize,
}

/// Serves a JWK set on loopback.
struct Provider(Arc<Mutex<Published>>);

impl Provider {
    /// A provider with one key, and a server that has fetched it.
    fn start(key: Value) -> (Self, Headwater) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/keys", listener.local_addr().unwrap());
        let provider = Self(Arc::default());
        provider.publish(key);
        let published = Arc::clone(&provider.0);
        thread::spawn(move || {
            for connection in listener.incoming().take(FETCHES_MAX) {
                let mut connection = connection.unwrap();
                let _request = connection.read(&mut [0; 4096]).unwrap();
                let mut published = published.lock().unwrap();
                published.fetches += 1;
                let length = published.body.len();
                let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {length}\r\n\r\n");
                connection.write_all((head + &published.body).as_bytes()).unwrap();
            }
        });
        (provider, server(Source::Url(url)))
    }

    fn publish(&self, key: Value) {
        self.0.lock().unwrap().body = set(&[key]);
    }

    fn fetches(&self) -> usize {
        self.0.lock().unwrap().fetches
    }
}

fn token_with(signer: &Signer, id: &str, claim: &str, seconds: u64) -> String {
    let mut claims = claims("demo:read");
    claims[claim] = seconds.into();
    signer.sign(&json!({ "alg": signer.algorithm(), "kid": id }), &claims)
}

#[track_caller]
fn accepted(server: &Headwater, token: &str) {
    server.send(bearer(get("/demo/s"), token)).expect(200);
}

#[test]
fn tokens_of_a_withdrawn_key_get_401_and_cause_at_most_one_fetch_a_second() {
    let begun = Instant::now();
    let [first, second, third] = [(); 3].map(|()| Signer::ed());
    let (provider, server) = Provider::start(first.jwk("1"));
    let issued_at = now();
    provider.publish(second.jwk("2"));
    accepted(&server, &second.token("2", "demo:read"));
    for age in 0..20 {
        refused(&server, &token_with(&first, "1", "iat", issued_at - age), "withdrawn");
    }
    refused(&server, &first.token("1", "demo:read"), "withdrawn, and without iat");
    // At the start, and for the first token of each key.
    let fetches = provider.fetches() as u64;
    assert!(fetches <= 3 + begun.elapsed().as_secs(), "{fetches}");
    provider.publish(third.jwk("3"));
    accepted(&server, &third.token("3", "demo:read"));
}

#[test]
fn an_expired_token_with_an_unknown_key_causes_no_fetch() {
    let signer = Signer::ed();
    let (provider, server) = Provider::start(signer.jwk("1"));
    refused(&server, &token_with(&signer, "0", "exp", now() - 60), "expired");
    assert_eq!(provider.fetches(), 1);
}

#[test]
fn tokens_of_a_key_that_the_server_never_had_leave_the_fetches_to_a_new_key() {
    let [old, current, new] = [(); 3].map(|()| Signer::ed());
    let (provider, server) = Provider::start(current.jwk("2"));
    for _ in 0..20 {
        refused(&server, &old.token("1", "demo:read"), "the fresh set lacks its key");
    }
    provider.publish(new.jwk("3"));
    accepted(&server, &new.token("3", "demo:read"));
}

#[test]
fn a_new_key_with_the_kid_of_the_old_one_is_learned() {
    let [old, new] = [(); 2].map(|()| Signer::ed());
    let (provider, server) = Provider::start(old.jwk("1"));
    provider.publish(new.jwk("1"));
    accepted(&server, &new.token("1", "demo:read"));
    refused(&server, &old.token("1", "demo:read"), "replaced");
}

#[test]
fn a_key_that_is_published_late_or_put_back_is_learned() {
    let [first, second] = [(); 2].map(|()| Signer::ed());
    let (provider, server) = Provider::start(first.jwk("1"));
    let of_first = token_with(&first, "1", "iat", now());
    let of_second = second.token("2", "demo:read");
    let is_accepted = |token: &str| server.send(bearer(get("/demo/s"), token)).status == 200;
    refused(&server, &of_second, "not published yet");
    provider.publish(second.jwk("2"));
    eventually("the late key is known", || is_accepted(&of_second));
    refused(&server, &of_first, "withdrawn");
    provider.publish(first.jwk("1"));
    eventually("the first key is known again", || is_accepted(&of_first));
}
