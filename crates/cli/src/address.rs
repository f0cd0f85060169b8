//! Parses stream names and server URLs of the command line, and maps streams to URL paths.

use std::convert::Infallible;
use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;

use derive_more::Display;
use headwater_client::escape;
use http::Uri;

use crate::text::printable;

/// A stream: `BUCKET/STREAM`, `/ds/BUCKET/STREAM` or `/v1/stream/PATH`. Names are plain text and
/// percent-encoded only here.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Display)]
#[display("{text}")]
pub(crate) struct StreamAddress {
    /// As it was written.
    text: String,
    surface: Surface,
    /// The decoded path segments after the surface's prefix: bucket and stream, or those of the
    /// path.
    names: Vec<String>,
}

/// One of the server's three URL surfaces (`protocol.md` §1.1).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Surface {
    /// `/BUCKET/STREAM`: publishing a snapshot trims nothing.
    Root,
    /// `/ds/BUCKET/STREAM`: publishing a snapshot also trims.
    Ds,
    /// `/v1/stream/PATH`: a separate name space, of any depth.
    Base,
}

/// The base URL of a server, without a trailing slash. It may have a path, as behind a proxy.
#[derive(Clone, PartialEq, Eq, Display)]
#[display("{url}")]
pub(crate) struct BaseUrl {
    /// Without a user and a password, so that it can be printed.
    url: String,
    with_user: String,
    /// The URL ended in `/v1/stream`, as base-protocol clients write it. Stream names without a
    /// prefix are then paths under it.
    is_of_base: bool,
}

/// An address that could not be parsed, with the expected form.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct BadAddress(pub(crate) &'static str);

impl StreamAddress {
    /// The stream's path on a server whose URL does not end in `/v1/stream`.
    pub(crate) fn path(&self) -> String {
        self.path_on(self.surface)
    }

    /// The path of the stream, or of its `resource`, like `snapshot`, on the server at `url`.
    pub(crate) fn path_at(&self, url: &BaseUrl, resource: Option<&str>) -> String {
        let is_below_base = url.is_of_base && self.surface == Surface::Root;
        let surface = if is_below_base { Surface::Base } else { self.surface };
        // On the base surface, `~` ends the stream's path, which has any depth.
        let mark = if surface == Surface::Base { "/~" } else { "" };
        self.path_on(surface) + &resource.map(|name| format!("{mark}/{name}")).unwrap_or_default()
    }

    fn path_on(&self, surface: Surface) -> String {
        self.names.iter().fold(surface.prefix().to_owned(), |path, name| path + "/" + &escape(name))
    }

    /// The same stream on `/ds` if a publish `trims`, else on the root surface. It must be in a
    /// bucket.
    pub(crate) fn for_publish(&self, trims: bool) -> Self {
        Self { surface: if trims { Surface::Ds } else { Surface::Root }, ..self.clone() }
    }

    /// Whether a snapshot at this address also discards history.
    pub(crate) fn publish_discards(&self) -> bool {
        matches!(self.surface, Surface::Ds)
    }

    /// The name without its bucket or `/v1/stream/`.
    pub(crate) fn relative_name(&self) -> String {
        self.names[usize::from(self.bucket().is_some())..].join("/")
    }

    /// The name for messages, if it does not come from the user.
    pub(crate) fn printable(&self) -> String {
        printable(&self.text)
    }

    /// The bucket; none on the base surface.
    pub(crate) fn bucket(&self) -> Option<&str> {
        match self.surface {
            Surface::Base => None,
            Surface::Root | Surface::Ds => self.names.first().map(String::as_str),
        }
    }
}

/// Parses the name of a bucket, which may end in a slash. The server checks the rest.
#[expect(clippy::unnecessary_wraps, reason = "the shape of a value parser")]
pub(crate) fn bucket_name(text: &str) -> Result<String, Infallible> {
    Ok(text.strip_suffix('/').filter(|name| !name.is_empty()).unwrap_or(text).to_owned())
}

impl FromStr for StreamAddress {
    type Err = BadAddress;

    fn from_str(text: &str) -> Result<Self, BadAddress> {
        let (surface, rest) = if let Some(rest) = text.strip_prefix("/v1/stream/") {
            (Surface::Base, rest)
        } else if let Some(rest) = text.strip_prefix("/ds/") {
            (Surface::Ds, rest)
        } else {
            (Surface::Root, text)
        };
        let names: Vec<String> = rest.split('/').map(str::to_owned).collect();
        if names.iter().any(String::is_empty) {
            return Err(BadAddress("expected BUCKET/STREAM, /ds/BUCKET/STREAM or /v1/stream/PATH"));
        }
        match (surface, names.len()) {
            (Surface::Base, _) | (Surface::Root | Surface::Ds, 2) => {
                Ok(Self { text: text.to_owned(), surface, names })
            }
            (Surface::Root | Surface::Ds, 1) => {
                Err(BadAddress("expected BUCKET/STREAM, like demo/hello"))
            }
            (Surface::Root | Surface::Ds, _) => {
                Err(BadAddress("a stream name has no '/'; only /v1/stream/ allows deeper paths"))
            }
        }
    }
}

impl Surface {
    fn prefix(self) -> &'static str {
        match self {
            Self::Root => "",
            Self::Ds => "/ds",
            Self::Base => "/v1/stream",
        }
    }
}

impl BaseUrl {
    /// The server at `address`, without TLS.
    pub(crate) fn at(address: SocketAddr) -> Self {
        let url = format!("http://{address}");
        Self { with_user: url.clone(), url, is_of_base: false }
    }

    /// The URL for requests. It can have a password.
    pub(crate) fn with_user(&self) -> &str {
        &self.with_user
    }

    /// Whether stream names without a prefix are base-protocol paths, in no bucket.
    pub(crate) fn is_of_base(&self) -> bool {
        self.is_of_base
    }

    /// The same server, on which names without a prefix are in buckets.
    pub(crate) fn with_buckets(self) -> Self {
        Self { is_of_base: false, ..self }
    }

    /// The URL of `path`, which begins with a slash.
    pub(crate) fn join(&self, path: &str) -> String {
        format!("{}{path}", self.url)
    }
}

impl fmt::Debug for BaseUrl {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.url.fmt(formatter)
    }
}

impl FromStr for BaseUrl {
    type Err = BadAddress;

    fn from_str(text: &str) -> Result<Self, BadAddress> {
        let expected = BadAddress("expected a URL like http://127.0.0.1:4437");
        let text = text.trim_end_matches('/');
        let Ok(uri) = text.parse::<Uri>() else {
            return Err(expected);
        };
        let scheme_is_known = matches!(uri.scheme_str(), Some("http" | "https"));
        if scheme_is_known && uri.host().is_some_and(|h| !h.is_empty()) && uri.query().is_none() {
            let server = text.strip_suffix(Surface::Base.prefix());
            let with_user = server.unwrap_or(text).to_owned();
            let user = uri.authority().and_then(|it| it.as_str().rsplit_once('@'));
            let user = user.map(|(user, _host)| format!("{user}@")).unwrap_or_default();
            Ok(Self {
                url: with_user.replacen(&user, "", 1),
                with_user,
                is_of_base: server.is_some(),
            })
        } else {
            Err(expected)
        }
    }
}

/// Parses the address that a server listens on. `localhost` is the only host name.
pub(crate) fn listen(text: &str) -> Result<SocketAddr, BadAddress> {
    let numeric = text.strip_prefix("localhost:").map(|port| format!("127.0.0.1:{port}"));
    numeric.as_deref().unwrap_or(text).parse().ok().ok_or(BadAddress(
        "invalid socket address: expected an IP address and a port, like 127.0.0.1:4437 for this \
         machine or 0.0.0.0:4437 for all interfaces",
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(text: &str) -> StreamAddress {
        text.parse().expect(text)
    }

    #[test]
    fn every_surface_has_its_paths() {
        for (text, path, snapshot, bucket) in [
            ("demo/hello", "/demo/hello", "/demo/hello/snapshot", Some("demo")),
            ("/ds/demo/hello", "/ds/demo/hello", "/ds/demo/hello/snapshot", Some("demo")),
            ("/v1/stream/a/b/c", "/v1/stream/a/b/c", "/v1/stream/a/b/c/~/snapshot", None),
        ] {
            let address = address(text);
            assert_eq!(address.path(), path);
            let url = "http://localhost:4437".parse().expect("a URL");
            assert_eq!(address.path_at(&url, Some("snapshot")), snapshot);
            assert_eq!(address.bucket(), bucket);
            assert_eq!(address.to_string(), text);
        }
    }

    #[test]
    fn names_are_plain_text_and_encoded_exactly_once() {
        for (text, path) in [
            ("demo/a b", "/demo/a%20b"),
            ("demo/100%", "/demo/100%25"),
            ("demo/%20", "/demo/%2520"),
            ("demo/?x=1&y#z", "/demo/%3Fx%3D1%26y%23z"),
            ("demo/a+b", "/demo/a%2Bb"),
            ("demo/🙂", "/demo/%F0%9F%99%82"),
            ("demo/-_.~", "/demo/-_.~"),
            ("/v1/stream/a b/c%", "/v1/stream/a%20b/c%25"),
        ] {
            assert_eq!(address(text).path(), path);
        }
    }

    #[test]
    fn a_stream_needs_a_bucket_and_no_empty_name() {
        for text in [
            "",
            "hello",
            "/",
            "demo/",
            "/demo/hello",
            "demo/a/b",
            "demo//a",
            "/ds/demo",
            "/ds/demo/a/b",
            "/v1/stream/",
            "/v1/stream/a//b",
            "/v1/stream",
        ] {
            assert!(text.parse::<StreamAddress>().is_err(), "{text:?}");
        }
    }

    #[test]
    fn a_base_url_may_have_a_path_and_loses_its_last_slash() {
        for (text, joined) in [
            ("http://localhost:4437", "http://localhost:4437/x"),
            ("http://localhost:4437/", "http://localhost:4437/x"),
            ("https://example.com/streams/", "https://example.com/streams/x"),
        ] {
            assert_eq!(text.parse::<BaseUrl>().expect(text).join("/x"), joined);
        }
        for text in ["", "localhost:4437", "ftp://x", "http://", "http://x/?q=1", "http://a b"] {
            assert!(text.parse::<BaseUrl>().is_err(), "{text:?}");
        }
    }

    #[test]
    fn only_requests_get_the_password_of_a_base_url() {
        let url: BaseUrl = "http://ada:secret@localhost:4437/a@b/".parse().expect("a URL");
        assert_eq!(url.with_user(), "http://ada:secret@localhost:4437/a@b");
        assert_eq!(url.join("/x"), "http://localhost:4437/a@b/x");
        assert!(!format!("{url} {url:?}").contains("secret"));
    }

    #[test]
    fn the_url_that_official_clients_have_names_streams_of_the_base_protocol() {
        let url: BaseUrl = "http://localhost:4437/v1/stream/".parse().expect("a URL");
        assert_eq!(url.join("/demo"), "http://localhost:4437/demo");
        for (text, resource, path, there) in [
            ("demo/x", None, "/demo/x", "/v1/stream/demo/x"),
            ("demo/x", Some("snapshot/4"), "/demo/x/snapshot/4", "/v1/stream/demo/x/~/snapshot/4"),
            ("/ds/demo/x", None, "/ds/demo/x", "/ds/demo/x"),
            ("/v1/stream/a", Some("attrs"), "/v1/stream/a/~/attrs", "/v1/stream/a/~/attrs"),
        ] {
            assert_eq!(address(text).path_at(&url, resource), there);
            let plain: BaseUrl = "http://localhost:4437".parse().expect("a URL");
            assert_eq!(address(text).path_at(&plain, resource), path);
        }
    }
}
