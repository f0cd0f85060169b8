//! The entry point of the blocking client.

use std::sync::Arc;
use std::time::Duration;

use http::{Method, Response};
use tokio::task::spawn_blocking;

use super::{Bucket, Pools, RawRequest, Runner, Stream, Subscription};
use crate::cancellation::Cancellation;
use crate::client::AsyncHeadwater;
use crate::credentials::Credentials;
use crate::error::{BoxError, Result};
use crate::keys::{ApiKey, KeyOptions, NewApiKey};
use crate::runtime;
use crate::session::Settings;
use crate::subscription::{SubscriptionInfo, Wake};
use crate::transport::HttpClient;

/// A blocking client of one server. Clones and handles share its connections, even between threads.
#[derive(Debug, Clone)]
pub struct Headwater {
    inner: AsyncHeadwater,
    runner: Runner,
    has_live_limit: bool,
}

impl Headwater {
    /// A client of the server at `url`, with an API key, JWT or signed link. Sends no request.
    pub fn new(url: &str, token: Option<&str>) -> Self {
        let inner = AsyncHeadwater::new(url, token);
        Self { inner, runner: Runner::default(), has_live_limit: false }
    }

    /// A client that acts with `token`: see [`AsyncHeadwater::with_token`].
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # use serde_json::json;
    /// # fn run(headwater: Headwater, user_token: &str) -> Result<(), BoxError> {
    /// let cart = headwater.with_token(user_token).stream("shop/cart-7")?;
    /// cart.append(json!({ "add": "tea" }))?;
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn with_token(&self, token: &str) -> Self {
        self.clone().map(|inner| inner.with_token(token))
    }

    /// Calls `function` for the first request, and again after a 401 or a 403. All callers share
    /// its token, unless you turn off [`Self::cache_token`].
    ///
    /// A cached function runs on another thread. After an error, the request is retried.
    /// [`HeadwaterError::unauthorized`](crate::HeadwaterError::unauthorized) ends it.
    #[must_use]
    pub fn with_token_function(
        self,
        function: impl Fn() -> Result<String, BoxError> + Send + Sync + 'static,
    ) -> Self {
        let function = Arc::new(function);
        self.map(|inner| {
            inner.with_token_function(move || {
                let function = function.clone();
                async move {
                    // The function may block, and that thread serves all blocking clients.
                    if runtime::is_this_thread() {
                        spawn_blocking(move || function()).await?
                    } else {
                        function()
                    }
                }
            })
        })
    }

    /// Whether the client keeps the result of its token function. Default: `true`.
    ///
    /// With `false`, each request calls the function on the caller's thread, without a timeout.
    /// [`AsyncHeadwater::cache_token`] describes the effects, and a limit of writers and answers.
    #[must_use]
    pub fn cache_token(self, is_on: bool) -> Self {
        self.map(|inner| inner.cache_token(is_on))
    }

    /// Calls `source` for the credential of each request. Operations then share no requests.
    #[must_use]
    pub fn with_token_source(self, source: impl Fn() -> String + Send + Sync + 'static) -> Self {
        let credentials = Credentials::EachRequest(Arc::new(source));
        self.with_settings(|settings| settings.credentials = credentials)
    }

    /// How long a request is repeated while the server is unavailable. Default: 60 seconds.
    ///
    /// It also limits `follow` and `changes`, unless [`Headwater::retry_live_for`] is called.
    #[must_use]
    pub fn retry_for(self, duration: Duration) -> Self {
        let client = self.map(|inner| inner.retry_for(duration));
        if client.has_live_limit {
            return client;
        }
        client.map(|inner| inner.retry_live_for(Some(duration)))
    }

    /// The same for `follow` and `changes`. Default: `None`, which is no limit.
    #[must_use]
    pub fn retry_live_for(self, duration: Option<Duration>) -> Self {
        Self { has_live_limit: true, ..self.map(|inner| inner.retry_live_for(duration)) }
    }

    /// How long a response or a token function may be silent. Default: 40 seconds.
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Self {
        self.map(|inner| inner.with_timeout(timeout))
    }

    /// Adds a header to each request. A malformed one makes them fail.
    #[must_use]
    pub fn with_header(self, name: &str, value: &str) -> Self {
        self.map(|inner| inner.with_header(name, value))
    }

    /// Whether followers and appends share requests: see [`AsyncHeadwater::multiplex`].
    #[must_use]
    pub fn multiplex(self, is_on: bool) -> Self {
        self.map(|inner| inner.multiplex(is_on))
    }

    /// Sends the requests through `client`: see [`AsyncHeadwater::with_http_client`].
    #[must_use]
    pub fn with_http_client(self, client: impl HttpClient) -> Self {
        self.map(|inner| inner.with_http_client(client))
    }

    /// A clone whose operations and handles end with `cancellation`. It shares all requests.
    #[must_use]
    pub fn with_cancellation(&self, cancellation: &Cancellation) -> Self {
        Self { runner: Runner::new(cancellation), ..self.clone() }
    }

    pub(crate) fn with_settings(self, change: impl FnOnce(&mut Settings)) -> Self {
        self.map(|inner| inner.with(change))
    }

    fn map(self, change: impl FnOnce(AsyncHeadwater) -> AsyncHeadwater) -> Self {
        Self { inner: change(self.inner), ..self }
    }

    /// Call it when a user signs out. The next request calls the token function again, and live
    /// reads reconnect with its result.
    pub fn forget_token(&self) {
        self.inner.forget_token();
    }

    /// A handle of a bucket. Checks the id, and sends no request.
    pub fn bucket(&self, id: &str) -> Result<Bucket> {
        Ok(Bucket { inner: self.inner.bucket(id)?, runner: self.runner.clone() })
    }

    /// A handle of `demo/a`, `ds/demo/a` or `v1/stream/a/b`. Checks the path, and sends no request.
    pub fn stream(&self, path: &str) -> Result<Stream> {
        Ok(Stream { inner: self.inner.stream(path)?, runner: self.runner.clone() })
    }

    /// A handle of a subscription of the base surface. Sends no request.
    pub fn subscription(&self, id: &str) -> Result<Subscription> {
        Ok(Subscription { inner: self.inner.subscription(id)?, runner: self.runner.clone() })
    }

    /// A handle of the pools that have this name, in all buckets. Sends no request.
    pub fn pools(&self, name: &str) -> Result<Pools> {
        Ok(Pools(Subscription { inner: self.inner.pools(name)?.0, runner: self.runner.clone() }))
    }

    /// The subscriptions of the base surface. Fetches pages as they are needed.
    pub fn subscriptions(&self) -> impl Iterator<Item = Result<SubscriptionInfo>> + use<> {
        self.runner.iterate(self.inner.subscriptions())
    }

    /// Checks the signature of a webhook: see [`AsyncHeadwater::verify_webhook`].
    pub fn verify_webhook(&self, body: &[u8], signature: &str) -> Result<Wake> {
        self.runner.run(self.inner.verify_webhook(body, signature))
    }

    /// Creates an API key. The request is not retried, since each one creates a key.
    pub fn create_key(&self, scopes: &[&str], options: KeyOptions<'_>) -> Result<NewApiKey> {
        self.runner.run(self.inner.create_key(scopes, options))
    }

    /// The API keys. Fetches pages as they are needed.
    pub fn list_keys(&self) -> impl Iterator<Item = Result<ApiKey>> + use<> {
        self.runner.iterate(self.inner.list_keys())
    }

    /// Revokes an API key, if it exists. Warns if another cluster may still accept it.
    pub fn revoke_key(&self, id: &str) -> Result<()> {
        self.runner.run(self.inner.revoke_key(id))
    }

    /// Revokes an API key, and returns the stores of the other clusters that may have a copy.
    pub fn revoke_key_in_cluster(&self, id: &str) -> Result<Vec<String>> {
        self.runner.run(self.inner.revoke_key_in_cluster(id))
    }

    /// Sends any request: see [`AsyncHeadwater::request`].
    pub fn request(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Result<Response<Vec<u8>>> {
        self.runner.run(self.inner.request(method, path, headers, body))
    }

    /// Like [`Headwater::request`], but without retries, and with bodies that are streamed.
    ///
    /// A read follows redirects. [`RawRequest::next_hop`] follows those of a write.
    pub fn raw(&self, method: Method, path: &str) -> RawRequest {
        RawRequest(self.inner.session.request(method, path))
    }
}
