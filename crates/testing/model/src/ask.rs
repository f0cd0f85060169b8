//! A request, and the response that the model expects.

use std::fmt;

use headwater_core::wire::headers::{BOTH, RESPONSE};
use headwater_plain_http::Request;

/// In an expected JSON body: any value but `null`.
pub const ANY: &str = "<any>";
/// In an expected JSON body: any value.
pub const UNCHECKED: &str = "<unchecked>";

/// In place of the verb of a pool: the claim on all pools of its name.
pub const NAME_CLAIM: &str = "name-claim";

/// One of the three URL surfaces.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Surface {
    /// `/{bucket}/{stream}`
    Root,
    /// `/ds/{bucket}/{stream}`
    Ds,
    /// `/v1/stream/{path}`. The bucket's name is the first part of the path, without being a
    /// bucket.
    Base,
}

/// A request.
#[derive(Debug, Clone)]
pub struct Ask {
    /// The method.
    pub method: &'static str,
    /// The surface.
    pub surface: Surface,
    /// Bucket name, unescaped.
    pub bucket: String,
    /// Stream name; `None` for a request about the bucket.
    pub stream: Option<String>,
    /// Path after the stream or bucket, like `snapshot/42`, or empty.
    pub resource: String,
    /// Query parameters, unescaped.
    pub query: Vec<(&'static str, String)>,
    /// Headers.
    pub headers: Vec<(&'static str, String)>,
    /// The body.
    pub body: Vec<u8>,
    /// Whether its sender has only the action `append`.
    pub is_of_editor: bool,
}

impl Ask {
    /// A GET of a stream.
    pub fn about(surface: Surface, bucket: &str, stream: &str) -> Self {
        Self {
            method: "GET",
            surface,
            bucket: bucket.to_owned(),
            stream: Some(stream.to_owned()),
            resource: String::new(),
            query: Vec::new(),
            headers: Vec::new(),
            body: Vec::new(),
            is_of_editor: false,
        }
    }

    /// A GET of the stream with this key of the model.
    pub fn of_key((bucket, id): &(String, String)) -> Self {
        match id.split_once('/') {
            Some((first, second)) => Self::about(Surface::Base, first, second),
            None => Self::about(Surface::Root, bucket, id),
        }
    }

    /// The key of the subscription that the request is about, and the rest of the path.
    pub fn subscription(&self) -> Option<((String, String), &str)> {
        let rest = self.resource.strip_prefix("subscriptions/")?;
        let (id, verb) = rest.split_once('/').unwrap_or((rest, ""));
        let bucket = if self.surface == Surface::Base { "" } else { &self.bucket };
        Some(((bucket.to_owned(), id.to_owned()), verb))
    }

    /// The value of a header.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers
            .iter()
            .find(|(is, _)| is.eq_ignore_ascii_case(name))
            .map(|(_, value)| value.as_str())
    }

    /// The value of a parameter.
    pub fn param(&self, name: &str) -> Option<&str> {
        self.query.iter().find(|(is, _)| *is == name).map(|(_, value)| value.as_str())
    }

    /// The path of the stream or bucket itself.
    pub fn home(&self) -> String {
        let prefix = match self.surface {
            Surface::Root => "",
            Surface::Ds => "/ds",
            Surface::Base => "/v1/stream",
        };
        let stream = self.stream.as_ref().map(|id| format!("/{}", escape(id)));
        format!("{prefix}/{}{}", self.bucket, stream.unwrap_or_default())
    }

    /// The path of a resource of the stream.
    pub fn at(&self, resource: &str) -> String {
        let tilde = if self.surface == Surface::Base { "/~" } else { "" };
        let segments = resource.split('/').filter(|segment| !segment.is_empty());
        let escaped: Vec<String> = segments.flat_map(|it| ["/".to_owned(), escape(it)]).collect();
        let resource = escaped.concat();
        if self.stream.is_none() && !matches!(resource.as_str(), "" | "/streams") {
            return match self.surface {
                Surface::Base if matches!(resource.as_str(), "/append" | "/read") => {
                    format!("/-{resource}")
                }
                Surface::Base => format!("/v1/stream/__ds{resource}"),
                _ => format!("/-/{}/{}{}", escaped[1], self.bucket, escaped[2..].concat()),
            };
        }
        let tilde = if resource.is_empty() { "" } else { tilde };
        format!("{}{tilde}{resource}", self.home())
    }

    /// The path as it is sent. On the base surface, two of three requests on a stream have encoded
    /// slashes: the one in its name, or all.
    pub fn path(&self) -> String {
        if let Some(((_, name), NAME_CLAIM)) = self.subscription() {
            return format!("/-/pools/{name}/claim");
        }
        let path = self.at(&self.resource);
        let below = path.strip_prefix("/v1/stream/").filter(|_| self.stream.is_some());
        match (below, (path.len() + self.query.len() + self.headers.len() + self.body.len()) % 3) {
            (Some(below), 1) => format!("/v1/stream/{}", below.replacen('/', "%2F", 1)),
            (Some(below), 2) => format!("/v1/stream/{}", below.replace('/', "%2f")),
            _ => path,
        }
    }

    /// Path and query.
    pub fn target(&self) -> String {
        let mut target = self.path();
        for (i, (name, value)) in self.query.iter().enumerate() {
            target.push(if i == 0 { '?' } else { '&' });
            target.extend([name, "=", &escape(value)]);
        }
        target
    }

    /// The HTTP request.
    pub fn request(&self) -> Request {
        let request = Request::new(self.method, self.target()).content(self.body.clone());
        self.headers.iter().fold(request, |request, (name, value)| request.header(name, value))
    }
}

impl fmt::Display for Ask {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.method, self.target())?;
        for (name, value) in &self.headers {
            write!(f, " {name}={value:?}")?;
        }
        if self.is_of_editor {
            f.write_str(" by an editor")?;
        }
        if !self.body.is_empty() {
            write!(f, " <- \"{}\"", excerpt(&self.body))?;
        }
        Ok(())
    }
}

/// Enough for a subscription with its streams.
const EXCERPT_BYTES: usize = 1200;

/// The beginning of some bytes, in printable form.
pub fn excerpt(bytes: &[u8]) -> String {
    let shown =
        bytes[..bytes.len().min(EXCERPT_BYTES)].escape_ascii().to_string().replace("\\\"", "\"");
    if bytes.len() > EXCERPT_BYTES { format!("{shown}… ({} bytes)", bytes.len()) } else { shown }
}

fn escape(text: &str) -> String {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    text.bytes()
        .map(|b| if plain(b) { char::from(b).to_string() } else { format!("%{b:02X}") })
        .collect()
}

/// The expected body.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Body {
    /// Exactly these bytes.
    Exact(Vec<u8>),
    /// A problem with this code.
    Problem(&'static str),
    /// JSON that equals this value, except where this value is [`ANY`] or [`UNCHECKED`].
    Json(serde_json::Value),
    /// The parts of a multipart body: content type and bytes.
    Parts(Vec<(String, Vec<u8>)>),
    /// The events of an SSE response: all data, and the last control event without its cursor.
    Events(Vec<u8>, serde_json::Value),
    /// The entries of a multi-stream read, and the size of the page that they share.
    Entries(Vec<Entry>, u64),
}

/// The name of a stream, and what a client lacks of it or the problem of a read.
pub type Entry = (String, Result<Unread, Body>);

/// What a stream has from an offset on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unread {
    /// That offset.
    pub from: u64,
    /// Whether it is beyond the tail.
    pub is_beyond_tail: bool,
    /// Each message as JSON text, and its end.
    pub messages: Vec<(String, u64)>,
    /// Their times, if the entry has that member.
    pub times: Option<Vec<u64>>,
    /// Whether the stream is closed.
    pub closed: bool,
    /// Its incarnation.
    pub incarnation: String,
}

/// The expected response. Of the headers in [`checked`], it must have exactly these.
#[derive(Debug, Clone)]
pub struct Expect {
    /// The status.
    pub status: u16,
    /// The expected headers. A value that ends in `*` is a prefix.
    pub headers: Vec<(&'static str, String)>,
    /// The body, which is not compared for HEAD.
    pub body: Body,
}

impl Expect {
    /// A success without a body.
    pub fn empty(status: u16) -> Self {
        Self { status, headers: Vec::new(), body: Body::Exact(Vec::new()) }
    }

    /// A success with a JSON body.
    pub fn json(status: u16, body: serde_json::Value) -> Self {
        Self { body: Body::Json(body), ..Self::empty(status) }
            .with("content-type", "application/json")
    }

    /// An error response.
    pub fn problem(status: u16, code: &'static str) -> Self {
        let body = Body::Problem(code);
        Self { status, headers: Vec::new(), body }.with("content-type", "application/problem+json")
    }

    /// Adds a header.
    #[must_use]
    pub fn with(mut self, name: &'static str, value: impl fmt::Display) -> Self {
        self.headers.push((name, value.to_string()));
        self
    }

    /// Adds a header if there is a value.
    #[must_use]
    pub fn with_some(self, name: &'static str, value: Option<impl fmt::Display>) -> Self {
        match value {
            Some(value) => self.with(name, value),
            None => self,
        }
    }

    /// Adds a header with the value `true` if `set`.
    #[must_use]
    pub fn flag(self, name: &'static str, set: bool) -> Self {
        self.with_some(name, set.then_some("true"))
    }
}

/// The headers that are compared: all of the protocol, and some of other standards.
pub fn checked() -> impl Iterator<Item = &'static str> {
    let others = ["content-type", "location", "link", "etag", "accept-ranges"];
    others.into_iter().chain(BOTH.iter().chain(RESPONSE).map(|header| header.name))
}
