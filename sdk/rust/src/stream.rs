//! The handle of a stream: creation, state, snapshots, retention, links and deletion.

use std::time::Duration;

use serde::Deserialize;
use serde_json::{Value, json};

use crate::error::{Result, ignoring};
use crate::message::JSON;
use crate::path::{self, escape};
use crate::pin::Pin;
use crate::session::{Request, Session, has_placeholder, header, incarnation, next_offset};

/// A stream. Its content type is JSON unless [`Stream::with_content_type`] sets another.
#[derive(Debug, Clone)]
pub struct Stream {
    pub(crate) session: Session,
    pub(crate) content_type: String,
    path: String,
    pin: Option<Pin>,
}

/// The configuration of a new stream.
#[derive(Debug, Clone, Copy, Default)]
pub struct CreateOptions<'a> {
    /// A JSON object, for example with a title.
    pub attrs: Option<&'a Value>,
    /// The stream expires after this time without use.
    pub ttl_seconds: Option<u64>,
    /// See [`Stream::set_retention_rule`].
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
    /// Identifies the stream: see [`Stream::with_incarnation`].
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

impl Stream {
    pub(crate) fn new(session: Session, path: &str) -> Result<Self> {
        Ok(Self { session, content_type: JSON.to_owned(), path: path::of_stream(path)?, pin: None })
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
        let pin = incarnation.map(Pin::new).or_else(|| self.pin.clone()).unwrap_or_default();
        Self { pin: Some(pin), ..self.clone() }
    }

    /// Creates the stream, unless it exists with the same configuration.
    pub fn create(&self) -> Result<()> {
        self.create_with(CreateOptions::default())
    }

    /// Like [`Stream::create`], with options.
    pub fn create_with(&self, options: CreateOptions<'_>) -> Result<()> {
        self.creation(options).send().map(drop)
    }

    /// Like [`Stream::create_with`], but a new stream does not get the retention rule of its
    /// bucket. An existing stream keeps its rule.
    pub fn create_without_inherited_rule(&self, options: CreateOptions<'_>) -> Result<()> {
        let retention_rule = options.retention_rule.or(Some("none"));
        match self.create_with(CreateOptions { retention_rule, ..options }) {
            // Compares the configuration as the caller gave it, and never creates.
            Err(error) if error.code() == Some("STREAM_EXISTS") => {
                self.creation(options).header("if-match", "*").send().map(drop)
            }
            result => result,
        }
    }

    fn creation(&self, options: CreateOptions<'_>) -> Request<'_> {
        self.request("PUT")
            .body(&self.content_type, &[])
            .header("stream-attrs", options.attrs.map(ascii_json).as_deref())
            .header("stream-ttl", options.ttl_seconds.map(|ttl| ttl.to_string()).as_deref())
            .header("stream-retention", options.retention_rule)
    }

    /// The state of the stream.
    pub fn head(&self) -> Result<Head> {
        let response = self.request("HEAD").send()?;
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
    pub fn publish_snapshot(
        &self,
        offset: &str,
        snapshot: &[u8],
        content_type: &str,
    ) -> Result<()> {
        let request = self.resource("PUT", &format!("snapshot/{}", escape(offset)));
        request.body(content_type, snapshot).long_transfer().send().map(drop)
    }

    /// Discards the messages before `offset`. The snapshot must cover them.
    pub fn retain(&self, offset: &str) -> Result<()> {
        self.resource("PUT", &format!("retention/{}", escape(offset))).send().map(drop)
    }

    /// Sets a rule such as `max-age=7d, max-bytes=1GiB`, or `none`.
    pub fn set_retention_rule(&self, rule: &str) -> Result<()> {
        self.resource("PUT", "retention-rule").header("stream-retention", rule).send().map(drop)
    }

    /// A signed URL that reads this stream until it expires.
    pub fn link(&self, expires_in: Duration) -> Result<Link> {
        let body = json!({ "path": self.path, "expires_in_seconds": expires_in.as_secs() });
        self.session.request("POST", "/-/links").body(JSON, body.to_string().as_bytes()).json()
    }

    /// Deletes the stream, if it exists.
    pub fn delete(&self) -> Result<()> {
        ignoring(&["STREAM_NOT_FOUND", "STREAM_DELETED"], self.request("DELETE").send())
    }

    /// Sets the pin, unless it is set or the credential cannot read.
    pub(crate) fn fetch_incarnation(&self) -> Result<()> {
        if self.pin.as_ref().and_then(Pin::get).is_some() {
            return Ok(());
        }
        match self.head() {
            Err(error) if !matches!(error.status(), Some(401 | 403..=405 | 410)) => Err(error),
            _ => Ok(()),
        }
    }

    pub(crate) fn request(&self, method: &'static str) -> Request<'_> {
        self.session.request(method, &self.path).pinned(self.pin.as_ref())
    }

    pub(crate) fn resource(&self, method: &'static str, name: &str) -> Request<'_> {
        let separator = if self.path.starts_with("/v1/") { "/~/" } else { "/" };
        self.session
            .request(method, &[&self.path, separator, name].concat())
            .pinned(self.pin.as_ref())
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
