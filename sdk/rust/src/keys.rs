//! API keys.

use std::fmt;
use std::time::Duration;

use http::header::LINK;
use http::{HeaderMap, Method};
use serde::Deserialize;
use serde_json::json;

use crate::client::AsyncHeadwater;
use crate::error::Result;
use crate::items::Items;
use crate::path::segment;
use crate::retry::Patience;
use crate::warning::warn;

/// The settings of a new API key.
#[derive(Debug, Clone, Copy, Default)]
pub struct KeyOptions<'a> {
    /// A name for people.
    pub label: &'a str,
    /// The key ends after this time.
    pub expires_in: Option<Duration>,
}

/// An API key, without its token.
#[derive(Debug, Clone, Deserialize)]
#[non_exhaustive]
pub struct ApiKey {
    /// Its id.
    #[serde(rename = "key_id")]
    pub id: String,
    /// A name for people.
    pub label: String,
    /// What it allows, such as `demo:read`.
    pub scopes: Vec<String>,
    /// In Unix milliseconds.
    pub created_at_ms: u64,
    /// Its end in Unix milliseconds.
    pub expires_at_ms: Option<u64>,
}

/// A key that was just created.
#[derive(Clone, Deserialize)]
#[non_exhaustive]
pub struct NewApiKey {
    /// Its id and settings.
    #[serde(flatten)]
    pub key: ApiKey,
    /// The credential. The server cannot show it again.
    pub token: String,
    /// The stores of the clusters that have buckets of its scopes since a split. It is not valid
    /// there.
    #[serde(default)]
    pub other_clusters: Vec<String>,
}

impl fmt::Debug for NewApiKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NewApiKey").field("key", &self.key).finish_non_exhaustive()
    }
}

impl AsyncHeadwater {
    /// Creates an API key. The request is not retried, since each one creates a key.
    pub async fn create_key(&self, scopes: &[&str], options: KeyOptions<'_>) -> Result<NewApiKey> {
        let mut body = json!({ "scopes": scopes, "label": options.label });
        if let Some(lifetime) = options.expires_in {
            body["expires_in_seconds"] = lifetime.as_secs().into();
        }
        let request = self.session.request(Method::POST, "/-/keys").json_body(&body);
        request.patience(Patience::NONE).json().await
    }

    /// The API keys. Fetches pages as they are needed.
    pub fn list_keys(&self) -> Items<ApiKey> {
        Items::of_listing(self.session.request(Method::GET, "/-/keys"), "keys")
    }

    /// Revokes an API key, if it exists. Warns if another cluster may still accept it.
    pub async fn revoke_key(&self, id: &str) -> Result<()> {
        for store in self.revoke_key_in_cluster(id).await? {
            warn(format_args!("the key {id} may still be valid in {store}: revoke it there too"));
        }
        Ok(())
    }

    /// Revokes an API key, if it exists. Returns the stores of the other clusters that may have a
    /// copy since a split. Fails at once with `BUCKET_MOVED` if only another cluster can have it.
    pub async fn revoke_key_in_cluster(&self, id: &str) -> Result<Vec<String>> {
        let request = self.session.request(Method::DELETE, &format!("/-/keys/{}", segment(id)?));
        let mut retry = self.session.retry(self.session.patience());
        loop {
            let failure = match request.attempt().await {
                Ok(response) => return Ok(duplicates(response.headers())),
                Err(failure) => failure,
            };
            match failure.error.code() {
                Some("KEY_NOT_FOUND") => return Ok(Vec::new()),
                // The request names no bucket, so no change of a route can help.
                Some("BUCKET_MOVED") => return Err(failure.error),
                _ => retry.wait(failure).await?,
            }
        }
    }
}

fn duplicates(headers: &HeaderMap) -> Vec<String> {
    let fields = headers.get_all(LINK).iter().filter_map(|field| field.to_str().ok());
    fields
        .flat_map(|field| field.split(','))
        .filter_map(|link| link.trim().strip_prefix('<')?.strip_suffix(">; rel=\"duplicate\""))
        .map(str::to_owned)
        .collect()
}
