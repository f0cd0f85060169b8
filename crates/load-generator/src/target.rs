//! The server under test: its address, and the format of requests.

use std::fmt::Write as _;
use std::net::ToSocketAddrs as _;
use std::path::Path;
use std::str::FromStr;
use std::time::SystemTime;

use bytes::Bytes;
use derive_more::Display;
use http::{Request, Uri, header};

use crate::endpoint::{Endpoint, Tls};
use crate::failure::{Exit, Failure};

/// A server, and a unique prefix for the streams of this run.
#[derive(Debug, Clone)]
pub(crate) struct Target {
    pub(crate) endpoint: Endpoint,
    scheme: Scheme,
    host: String,
    /// Path of the streams, without a slash at its end.
    prefix: String,
    /// Part of every stream's name, unique for each run.
    run: String,
    authorization: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Scheme {
    Http,
    Https,
    Redis,
}

/// Default path prefix for a URL without a path: the base protocol.
const BASE_SURFACE: &str = "/v1/stream";

/// The value of `--url`, without a slash at its end.
#[derive(Debug, Clone, Display)]
pub(crate) struct ServerUrl(String);

impl FromStr for ServerUrl {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.trim_end_matches('/');
        let is_valid = text.parse::<Uri>().is_ok_and(|uri| {
            matches!(uri.scheme_str(), Some("http" | "https" | "redis"))
                && uri.host().is_some_and(|host| !host.is_empty())
                && uri.query().is_none()
        });
        is_valid.then(|| Self(text.to_owned())).ok_or("expected a URL like http://127.0.0.1:4437")
    }
}

impl ServerUrl {
    pub(crate) fn is_redis(&self) -> bool {
        self.0.starts_with("redis:")
    }
}

impl Target {
    /// `url` is the prefix of stream URLs. `ca` is the file with the CAs to trust.
    pub(crate) fn new(
        url: &ServerUrl,
        authorization: Option<String>,
        ca: Option<&Path>,
    ) -> Result<Self, Failure> {
        let uri: Uri = format!("{url}/").parse().expect("checked when it was made");
        let (scheme, port) = match uri.scheme_str() {
            Some("https") => (Scheme::Https, 443),
            Some("redis") => (Scheme::Redis, 6379),
            _ => (Scheme::Http, 80),
        };
        let host = uri.authority().map_or("", |authority| authority.as_str()).to_owned();
        let bare = uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let unknown = |error| {
            let what = format!("cannot resolve {bare}");
            Failure::because(Exit::Unavailable, what, &error)
        };
        let mut found =
            (bare, uri.port_u16().unwrap_or(port)).to_socket_addrs().map_err(unknown)?;
        let address = found.next().ok_or_else(|| {
            Failure::new(Exit::Unavailable, format!("cannot resolve {bare}: it has no address"))
        })?;
        let prefix = match uri.path().trim_end_matches('/') {
            "" => BASE_SURFACE,
            path => path,
        };
        let tls = (scheme == Scheme::Https).then(|| Tls::new(bare, ca)).transpose()?;
        let (endpoint, prefix) = (Endpoint { address, tls }, prefix.to_owned());
        Ok(Self { endpoint, scheme, host, prefix, run: run_name(), authorization })
    }

    pub(crate) fn is_redis(&self) -> bool {
        self.scheme == Scheme::Redis
    }

    /// The bucket, if the URL is that of one.
    pub(crate) fn bucket(&self) -> Option<&str> {
        self.prefix.strip_prefix('/').filter(|bucket| !bucket.contains('/'))
    }

    /// The name of stream `n` in its bucket, or its key in Redis.
    pub(crate) fn name(&self, n: usize) -> String {
        format!("{}-{n}", self.run)
    }

    /// The path of stream `n`.
    pub(crate) fn stream(&self, n: usize) -> String {
        format!("{}/{}", self.prefix, self.name(n))
    }

    /// The path of a sub-resource of `stream`. Base-protocol streams have `~` before it.
    pub(crate) fn part(&self, stream: &str, resource: &str) -> String {
        let is_base = self.prefix.ends_with(BASE_SURFACE) || self.prefix.contains("/v1/stream/");
        format!("{stream}{}/{resource}", if is_base { "/~" } else { "" })
    }

    /// A request without a body.
    pub(crate) fn request(&self, method: &str, path: &str) -> Vec<u8> {
        (self.head(method, path) + "\r\n").into_bytes()
    }

    /// A request with a body.
    pub(crate) fn with_body(
        &self,
        method: &str,
        path: &str,
        content_type: &str,
        body: &[u8],
    ) -> Vec<u8> {
        let mut request = self.body_head(method, path, content_type, body.len() as u64);
        request.extend_from_slice(body);
        request
    }

    /// Request headers for a body of `len` bytes.
    pub(crate) fn body_head(
        &self,
        method: &str,
        path: &str,
        content_type: &str,
        len: u64,
    ) -> Vec<u8> {
        let head = self.head(method, path);
        format!("{head}Content-Type: {content_type}\r\nContent-Length: {len}\r\n\r\n").into_bytes()
    }

    /// A POST for HTTP/2, with the headers of [`Self::with_body`].
    pub(crate) fn post(
        &self,
        path: &str,
        content_type: &str,
        body: Bytes,
    ) -> Result<Request<Bytes>, http::Error> {
        let scheme = if self.scheme == Scheme::Https { "https" } else { "http" };
        let mut request = Request::post(format!("{scheme}://{}{path}", self.host))
            .header(header::CONTENT_TYPE, content_type)
            .header(header::CONTENT_LENGTH, body.len());
        if let Some(value) = &self.authorization {
            request = request.header(header::AUTHORIZATION, value);
        }
        request.body(body)
    }

    /// The lines that begin each request.
    pub(crate) fn head(&self, method: &str, path: &str) -> String {
        let mut head = format!("{method} {path} HTTP/1.1\r\nHost: {}\r\n", self.host);
        if let Some(value) = &self.authorization {
            write!(head, "Authorization: {value}\r\n").expect("a String takes everything");
        }
        head
    }
}

fn run_name() -> String {
    let since = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    format!("bench-{:x}-{:x}", since.as_millis(), std::process::id())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target(url: &str) -> Target {
        let url = url.parse().expect("a URL");
        Target::new(&url, Some("Bearer x".to_owned()), None).expect("a loopback address")
    }

    #[test]
    fn stream_paths_have_the_url_prefix_and_differ_between_runs() {
        for (url, stream, part) in [
            ("http://127.0.0.1:1", "/v1/stream/bench-", "/~/snapshot"),
            ("http://127.0.0.1:1/v1/stream/", "/v1/stream/bench-", "/~/snapshot"),
            ("http://127.0.0.1:1/v1/stream/a", "/v1/stream/a/bench-", "/~/snapshot"),
            ("http://127.0.0.1:1/proxy/v1/stream", "/proxy/v1/stream/bench-", "/~/snapshot"),
            ("http://127.0.0.1:1/demo", "/demo/bench-", "/snapshot"),
        ] {
            let target = target(url);
            let path = target.stream(7);
            assert!(path.starts_with(stream) && path.ends_with("-7"), "{path}");
            assert_eq!(target.part(&path, "snapshot"), format!("{path}{part}"));
        }
        assert_ne!(target("http://127.0.0.1:1").stream(0), {
            std::thread::sleep(std::time::Duration::from_millis(2));
            target("http://127.0.0.1:1").stream(0)
        });
    }

    #[test]
    fn a_request_has_only_the_required_headers() {
        let target = target("http://[::1]:80");
        assert_eq!(
            String::from_utf8(target.with_body("POST", "/x", "text/plain", b"hello")).unwrap(),
            "POST /x HTTP/1.1\r\nHost: [::1]:80\r\nAuthorization: Bearer x\r\n\
             Content-Type: text/plain\r\nContent-Length: 5\r\n\r\nhello"
        );
        assert_eq!(
            String::from_utf8(target.request("GET", "/x")).unwrap(),
            "GET /x HTTP/1.1\r\nHost: [::1]:80\r\nAuthorization: Bearer x\r\n\r\n"
        );
    }

    #[test]
    fn the_scheme_selects_the_default_port_and_tls() {
        for (scheme, port, has_tls) in
            [("http", 80, false), ("https", 443, true), ("redis", 6379, false)]
        {
            let Endpoint { address, tls } = target(&format!("{scheme}://127.0.0.1")).endpoint;
            assert_eq!((address.port(), tls.is_some()), (port, has_tls), "{scheme}");
        }
    }
}
