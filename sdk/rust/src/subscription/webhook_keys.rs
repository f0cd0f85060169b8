//! The cache of the public keys with which the server signs webhooks.

use std::collections::HashMap;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::Method;
use parking_lot::Mutex;
use serde::Deserialize;
use tokio::time::Instant;

use crate::error::{HeadwaterError, Result};
use crate::session::Session;

const MAX_KEY_AGE: Duration = Duration::from_mins(5);
/// Unknown key ids cause at most one request in this time.
const UNKNOWN_KEY_INTERVAL: Duration = Duration::from_secs(5);
const MAX_KEYS: usize = 1000;

#[derive(Default)]
pub(crate) struct WebhookKeys {
    cache: Mutex<Option<Cache>>,
    /// Held during a request. Known keys do not wait for it.
    requests: tokio::sync::Mutex<Requests>,
}

struct Cache {
    keys: HashMap<String, Vec<u8>>,
    fetched_at: Instant,
}

#[derive(Default)]
struct Requests {
    last_for_unknown_key: Option<Instant>,
    last_failure: Option<(Instant, HeadwaterError)>,
}

#[derive(Deserialize)]
struct KeySet {
    keys: Vec<Key>,
}

#[derive(Deserialize)]
struct Key {
    kid: String,
    x: String,
}

impl WebhookKeys {
    pub(super) async fn get(&self, session: &Session, id: &str) -> Result<Option<Vec<u8>>> {
        if let Some(key) = self.cached(id) {
            return Ok(Some(key));
        }
        let (began, mut requests) = (Instant::now(), self.requests.lock().await);
        if let Some(key) = self.cached(id) {
            return Ok(Some(key));
        }
        // Callers that have waited for a request share its failure.
        if let Some((_, error)) = requests.last_failure.as_ref().filter(|(at, _)| began < *at) {
            return Err(error.clone());
        }
        if self.cache.lock().as_ref().is_some_and(Cache::is_fresh) {
            if requests.last_for_unknown_key.is_some_and(|at| at.elapsed() < UNKNOWN_KEY_INTERVAL) {
                return Ok(None);
            }
            requests.last_for_unknown_key = Some(Instant::now());
        }
        let request = session.request(Method::GET, "/v1/stream/__ds/jwks.json").token("");
        let fetched = request.header("cache-control", "no-cache").json().await;
        requests.last_failure =
            fetched.as_ref().err().map(|error| (Instant::now(), Clone::clone(error)));
        let KeySet { keys } = fetched?;
        let decode = |key: Key| Some((key.kid, URL_SAFE_NO_PAD.decode(key.x).ok()?));
        let keys = keys.into_iter().filter_map(decode).take(MAX_KEYS).collect();
        *self.cache.lock() = Some(Cache { keys, fetched_at: Instant::now() });
        Ok(self.cached(id))
    }

    fn cached(&self, id: &str) -> Option<Vec<u8>> {
        self.cache.lock().as_ref().filter(|cache| cache.is_fresh())?.keys.get(id).cloned()
    }
}

impl Cache {
    fn is_fresh(&self) -> bool {
        self.fetched_at.elapsed() < MAX_KEY_AGE
    }
}
