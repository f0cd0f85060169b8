//! The handle of a stream: creation, forks, state, snapshots, retention, links and deletion.

use std::sync::Arc;
use std::time::Duration;

use http::Method;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::attributes;
use crate::error::{Result, ignoring};
use crate::lease::Lease;
use crate::message::JSON;
use crate::path::{StreamPath, escape};
use crate::pin::IncarnationPin;
use crate::request::Request;
use crate::response::{self, has_placeholder, header, incarnation, next_offset};
use crate::retry::Patience;
use crate::session::Session;

/// A stream. Its content type is JSON unless [`AsyncStream::with_content_type`] sets another.
#[derive(Debug, Clone)]
pub struct AsyncStream {
    pub(crate) session: Session,
    pub(crate) content_type: String,
    pub(crate) path: Arc<StreamPath>,
    pub(crate) pin: Option<IncarnationPin>,
    /// Each write requires it.
    pub(crate) lease: Option<Lease>,
}

/// The configuration of a new stream.
#[derive(Debug, Clone, Copy, Default)]
pub struct CreateOptions<'a> {
    /// A JSON object, for example with a title.
    pub attrs: Option<&'a Value>,
    /// The stream expires after this time without use.
    pub ttl_seconds: Option<u64>,
    /// See [`AsyncStream::set_retention_rule`].
    pub retention_rule: Option<&'a str>,
}

/// The state of a stream.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Head {
    /// The type of its messages.
    pub content_type: String,
    /// Its end.
    pub offset: String,
    /// Whether it is complete.
    pub closed: bool,
    /// The number of the next message of a JSON stream.
    pub next_record: Option<u64>,
    /// The offset of its snapshot.
    pub snapshot_offset: Option<String>,
    /// Its retention rule.
    pub retention_rule: Option<String>,
    /// Whether the snapshot is the empty one of a retention rule, which holds no state.
    pub snapshot_is_placeholder: bool,
    /// Identifies the stream: see [`AsyncStream::with_incarnation`].
    pub incarnation: Option<String>,
}

/// A URL that reads one stream.
#[derive(Debug, Clone, Deserialize)]
#[non_exhaustive]
pub struct Link {
    /// The URL with the token.
    pub url: String,
    /// `None` on a server without `--auth`.
    pub token: Option<String>,
    /// The end of the token in Unix milliseconds.
    pub expires_at_ms: Option<u64>,
}

impl AsyncStream {
    pub(crate) fn new(session: Session, path: &str) -> Result<Self> {
        let path = Arc::new(StreamPath::new(path)?);
        Ok(Self { session, content_type: JSON.to_owned(), path, pin: None, lease: None })
    }

    /// Sets the type for creating and appending, such as `text/plain; charset=utf-8`.
    #[must_use]
    pub fn with_content_type(self, content_type: &str) -> Self {
        Self { content_type: content_type.to_owned(), ..self }
    }

    /// A handle whose requests fail with `STREAM_REPLACED` once another stream has the name.
    ///
    /// With `None`, it keeps this handle's incarnation, or takes that of its first response.
    #[must_use]
    pub fn with_incarnation(&self, incarnation: Option<&str>) -> Self {
        let pin =
            incarnation.map(IncarnationPin::new).or_else(|| self.pin.clone()).unwrap_or_default();
        Self { pin: Some(pin), ..self.clone() }
    }

    /// Creates the stream, unless it exists with the same configuration.
    pub async fn create(&self) -> Result<()> {
        self.create_with(CreateOptions::default()).await
    }

    /// Like [`AsyncStream::create`], with options.
    ///
    /// Fails with `STREAM_EXISTS` if the stream exists with another configuration.
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # async fn run(stream: AsyncStream) -> Result<(), BoxError> {
    /// let options = CreateOptions { ttl_seconds: Some(3600), ..Default::default() };
    /// stream.create_with(options).await?;
    /// # Ok(()) }
    /// ```
    pub async fn create_with(&self, options: CreateOptions<'_>) -> Result<()> {
        self.creation(options).send().await.map(drop)
    }

    /// Like [`AsyncStream::create_with`], but a new stream does not get the retention rule of its
    /// bucket. An existing stream keeps its rule.
    pub async fn create_without_inherited_rule(&self, options: CreateOptions<'_>) -> Result<()> {
        let retention_rule = options.retention_rule.or(Some("none"));
        match self.create_with(CreateOptions { retention_rule, ..options }).await {
            // Compares the configuration as the caller gave it, and never creates.
            Err(error) if error.code() == Some("STREAM_EXISTS") => {
                self.creation(options).header("if-match", "*").send().await.map(drop)
            }
            result => result,
        }
    }

    /// Like [`AsyncStream::create_with`], but accepts any existing stream, even a closed one, and
    /// leaves it as it is. With the rule `none`, a new stream does not get its bucket's rule.
    pub async fn create_if_missing(&self, options: CreateOptions<'_>) -> Result<()> {
        ignoring(&["STREAM_EXISTS"], self.create_with(options).await)
    }

    pub(crate) fn creation(&self, options: CreateOptions<'_>) -> Request {
        self.request(Method::PUT)
            .header("content-type", self.content_type.as_str())
            .header("stream-attrs", options.attrs.map(ascii_json).as_deref())
            .header("stream-ttl", options.ttl_seconds.map(|ttl| ttl.to_string()).as_deref())
            .header("stream-retention", options.retention_rule)
    }

    /// Creates the stream at the path `to`, with this one's messages up to `offset` or to its end.
    pub async fn fork(&self, to: &str, offset: Option<&str>) -> Result<Self> {
        let fork = Self::new(self.session.clone(), to)?.with_content_type(&self.content_type);
        let fork = Self { lease: self.lease.clone(), ..fork };
        // The request cannot name the incarnation of its source.
        if self.incarnation().is_some() {
            self.head().await?;
        }
        let request = fork.request(Method::PUT).header("stream-fork-offset", offset);
        let request = request.header("stream-forked-from", self.path.encoded.as_str());
        request.send().await.map_err(|error| error.about_source(&self.path))?;
        Ok(fork)
    }

    /// The attributes: a JSON object, which is empty if none are set.
    ///
    /// Another language can store what a `Value` cannot hold. Half a surrogate pair then becomes
    /// U+FFFD. A number beyond `f64`, or a value below 128 levels of nesting, becomes null.
    pub async fn attrs(&self) -> Result<Value> {
        let request = self.resource(Method::GET, "attrs");
        request.send_and(|it| response::json(it.body()).map(attributes::to_value)).await
    }

    /// Changes some attributes, and keeps the others. Each member of the JSON object `changes`
    /// replaces the attribute of its name as a whole, and null removes it.
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # async fn run(stream: AsyncStream) -> Result<(), BoxError> {
    /// stream.merge_attrs(&serde_json::json!({ "title": "Plans", "draft": null })).await?;
    /// # Ok(()) }
    /// ```
    pub async fn merge_attrs(&self, changes: &Value) -> Result<()> {
        self.resource(Method::PATCH, "attrs").json_body(changes).send().await.map(drop)
    }

    /// Replaces all attributes by a JSON object.
    pub async fn set_attrs(&self, attrs: &Value) -> Result<()> {
        self.resource(Method::PUT, "attrs").json_body(attrs).send().await.map(drop)
    }

    /// The state of the stream.
    pub async fn head(&self) -> Result<Head> {
        let response = self.request(Method::HEAD).send().await?;
        let headers = response.headers();
        Ok(Head {
            content_type: header(headers, "content-type").unwrap_or_default(),
            offset: next_offset(headers)?,
            closed: headers.contains_key("stream-closed"),
            next_record: header(headers, "stream-record-next"),
            snapshot_offset: header(headers, "stream-snapshot-offset"),
            retention_rule: header(headers, "stream-retention"),
            snapshot_is_placeholder: has_placeholder(headers),
            incarnation: incarnation(headers),
        })
    }

    /// Publishes the state after all messages before `offset`.
    pub async fn publish_snapshot(
        &self,
        offset: &str,
        snapshot: &[u8],
        content_type: &str,
    ) -> Result<()> {
        let request = self.resource(Method::PUT, &format!("snapshot/{}", escape(offset)));
        request.body(content_type, snapshot.to_vec()).send().await.map(drop)
    }

    /// Discards the messages before `offset`. The snapshot must cover them.
    pub async fn retain(&self, offset: &str) -> Result<()> {
        self.resource(Method::PUT, &format!("retention/{}", escape(offset))).send().await.map(drop)
    }

    /// Sets a rule such as `max-age=7d, max-bytes=1GiB`, or `none`.
    pub async fn set_retention_rule(&self, rule: &str) -> Result<()> {
        self.resource(Method::PUT, "retention-rule")
            .header("stream-retention", rule)
            .send()
            .await
            .map(drop)
    }

    /// A signed URL that reads this stream until it expires.
    pub async fn link(&self, expires_in: Duration) -> Result<Link> {
        let body = json!({ "path": self.path.encoded, "expires_in_seconds": expires_in.as_secs() });
        self.session
            .request(Method::POST, "/-/links")
            .about(&self.path)
            .json_body(&body)
            .json()
            .await
    }

    /// Deletes the stream, if it exists.
    pub async fn delete(&self) -> Result<()> {
        self.delete_at(None).await
    }

    /// Like [`AsyncStream::delete`], but fails with `Conflict` and deletes nothing if the stream
    /// ends at another offset.
    ///
    /// A re-created stream of equal length matches too, unless this handle has an incarnation: see
    /// [`AsyncStream::with_incarnation`].
    pub async fn delete_expecting(&self, offset: &str) -> Result<()> {
        self.delete_at(Some(offset)).await
    }

    async fn delete_at(&self, offset: Option<&str>) -> Result<()> {
        let request = self.request(Method::DELETE).header("stream-expected-offset", offset);
        ignoring(&["STREAM_NOT_FOUND", "STREAM_DELETED"], request.send().await)
    }

    pub(crate) fn incarnation(&self) -> Option<&str> {
        self.pin.as_ref().and_then(IncarnationPin::get)
    }

    /// The end of the stream, unless the credential cannot read it. It also sets the pin.
    pub(crate) async fn fetch_tail(&self, patience: Patience) -> Result<Option<String>> {
        match self.request(Method::HEAD).patience(patience).send().await {
            Ok(response) => Ok(next_offset(response.headers()).ok()),
            Err(error) if matches!(error.status(), Some(401 | 403..=405 | 410)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    pub(crate) fn request(&self, method: Method) -> Request {
        self.request_to(method, &self.path.encoded)
    }

    pub(crate) fn resource(&self, method: Method, name: &str) -> Request {
        let separator = if self.path.scope.is_empty() { "/~/" } else { "/" };
        self.request_to(method, &[&self.path.encoded, separator, name].concat())
    }

    fn request_to(&self, method: Method, path: &str) -> Request {
        let request = self.session.request(method, path).about(&self.path);
        request.pinned(self.pin.as_ref()).leased(self.lease.as_ref())
    }
}

/// JSON that is valid in a header.
fn ascii_json(value: &Value) -> String {
    let escape_unit = |unit: u16| match u8::try_from(unit) {
        Ok(byte @ b' '..=b'~') => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    value.to_string().encode_utf16().map(escape_unit).collect()
}
