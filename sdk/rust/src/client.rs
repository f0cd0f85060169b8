//! The entry point of the asynchronous client.

use std::sync::Arc;
use std::time::Duration;

use http::{Method, Response};

use crate::bucket::AsyncBucket;
use crate::credentials::Credentials;
use crate::error::{BoxError, HeadwaterError, Result};
use crate::redirect::Trust;
use crate::retry::Patience;
use crate::session::{Session, Settings};
use crate::stream::AsyncStream;
use crate::transport::{HttpClient, Transport};

/// A client of one server, on Tokio. Clones and handles share its connections.
///
/// Dropping a future or an [`Items`](crate::Items) cancels it. A cancelled append may be stored.
#[derive(Debug, Clone)]
pub struct AsyncHeadwater {
    pub(crate) session: Session,
}

impl AsyncHeadwater {
    /// A client of the server at `url`, with an API key, JWT or signed link. Sends no request.
    pub fn new(url: &str, token: Option<&str>) -> Self {
        Self { session: Session::new(url, token) }
    }

    /// A client that acts with `token`, for example for the user of one request to a backend.
    ///
    /// It has the options and the connection pool of this client, and shares no request with it.
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # use serde_json::json;
    /// # async fn run(headwater: AsyncHeadwater, user_token: &str) -> Result<(), BoxError> {
    /// let cart = headwater.with_token(user_token).stream("shop/cart-7")?;
    /// cart.append(json!({ "add": "tea" })).await?;
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn with_token(&self, token: &str) -> Self {
        self.clone().with(|settings| settings.credentials = Credentials::Fixed(token.into()))
    }

    /// Calls `function` for the first request, and again after a 401 or a 403. All callers share
    /// its token, unless you turn off [`Self::cache_token`].
    ///
    /// After an error, the request is retried. [`HeadwaterError::unauthorized`] ends it.
    #[must_use]
    pub fn with_token_function<F>(self, function: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<String, BoxError>> + Send + 'static,
    {
        self.with(|settings| {
            settings.credentials = Credentials::renewed(move || Box::pin(function()));
            settings.credentials.set_caching(settings.cache_token);
        })
    }

    /// Whether the client keeps the result of its token function. Default: `true`.
    ///
    /// With `false`, each request calls the function in the caller's task, so that it can return
    /// the token of the caller's user. Only appends with one token to one stream then share a
    /// request, each follower has its own connection, and a state handle reads before each update.
    ///
    /// Writers and answers send from tasks of their own, which lack the caller's task-local and
    /// thread-local values. Create those through [`Self::with_token`].
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # async fn run(url: &str, user_token: String) -> Result<(), BoxError> {
    /// tokio::task_local!(static TOKEN: String);
    /// let headwater = AsyncHeadwater::new(url, None)
    ///     .with_token_function(|| async { Ok(TOKEN.try_with(String::clone).unwrap_or_default()) })
    ///     .cache_token(false);
    /// TOKEN.scope(user_token, headwater.stream("shop/cart-7")?.head()).await?;
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn cache_token(self, is_on: bool) -> Self {
        self.with(|settings| {
            settings.cache_token = is_on;
            settings.credentials.set_caching(is_on);
        })
    }

    /// How long a single request is repeated while the server is unavailable. Default: 60 seconds.
    #[must_use]
    pub fn retry_for(self, duration: Duration) -> Self {
        self.with(|settings| settings.retry_for = duration)
    }

    /// The same for `follow` and `changes`. Default: `None`, which is no limit.
    #[must_use]
    pub fn retry_live_for(self, duration: Option<Duration>) -> Self {
        self.with(|it| it.live_patience = duration.map_or(Patience::Unlimited, Patience::For))
    }

    /// How long a response or a token function may be silent. Default: 40 seconds.
    ///
    /// Each 32 KiB of a request adds a second, since the progress of an upload is not visible.
    /// Unless you set it, an append or a read is first retried after 7 seconds without a response.
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Self {
        self.with(|settings| (settings.timeout, settings.has_own_timeout) = (timeout, true))
    }

    /// Adds a header to each request. A malformed one makes them fail.
    #[must_use]
    pub fn with_header(self, name: &str, value: &str) -> Self {
        self.with(|settings| settings.headers.push((name.to_owned(), value.to_owned())))
    }

    /// Whether followers and appends of a bucket share requests.
    ///
    /// By default they do, but appends do not if the credential can differ by call. That is so
    /// without [`Self::cache_token`], and with your own HTTP client and no token. Pass `true` to
    /// such a client only if all calls have the same rights, since a request has one credential.
    #[must_use]
    pub fn multiplex(self, is_on: bool) -> Self {
        self.with(|settings| settings.multiplex = Some(is_on))
    }

    /// Uses the certificates, proxy and connection pool of `client`.
    ///
    /// Without a token, the package assumes that `client` adds each caller's credential. Appends
    /// then do not [share requests](Self::multiplex). A state handle reads before each update, and
    /// a follower checks its access before it yields a batch of a shared connection.
    ///
    /// Build `client` without redirects, and without a total timeout below a minute. The package
    /// follows redirects itself, with your client only within the origin of its URL. Have it
    /// close idle connections after 5 seconds, so that a retry can leave a lost machine.
    #[must_use]
    pub fn with_http_client(self, client: impl HttpClient) -> Self {
        self.with(|settings| {
            settings.transport = Transport::Own(Arc::new(client));
            settings.trust = Trust::OnlyOrigin;
        })
    }

    pub(crate) fn with(self, change: impl FnOnce(&mut Settings)) -> Self {
        Self { session: self.session.changed(change) }
    }

    /// Call it when a user signs out. The next request calls the token function again, and live
    /// reads reconnect with its result.
    pub fn forget_token(&self) {
        let settings = &self.session.settings;
        settings.credentials.forget_any();
        settings.token_forgotten.send_replace(());
    }

    /// A handle of a bucket. Checks the id, and sends no request.
    pub fn bucket(&self, id: &str) -> Result<AsyncBucket> {
        AsyncBucket::new(self.session.clone(), id)
    }

    /// A handle of `demo/a`, `ds/demo/a` or `v1/stream/a/b`. Checks the path, and sends no request.
    pub fn stream(&self, path: &str) -> Result<AsyncStream> {
        AsyncStream::new(self.session.clone(), path)
    }

    /// Sends any request, with the client's credential. `path` is encoded, and can have a query.
    ///
    /// It follows redirects like the other methods. Any other status from 300 on is an error.
    /// `POST` and `PATCH` are not retried.
    pub async fn request(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Result<Response<Vec<u8>>> {
        let method: Method = method.parse().map_err(HeadwaterError::bad_argument)?;
        let patience =
            if method.is_idempotent() { self.session.patience() } else { Patience::NONE };
        let mut request = self.session.request(method, path).body(None, body.to_vec());
        for (name, value) in headers {
            request = request.header((*name).to_owned(), *value);
        }
        request.patience(patience).send().await
    }
}
