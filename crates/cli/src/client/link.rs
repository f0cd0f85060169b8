//! Signed links as arguments. A link names a server, a stream and a credential.

use std::fmt;
use std::ops::Deref;
use std::str::FromStr;

use headwater_core::wire::path::parse_stream;
use headwater_server::auth::linked_stream;
use headwater_server::decode_path;

use super::Client;
use super::server_args::ServerArgs;
use crate::address::{BadAddress, BaseUrl};
use crate::failure::Failure;
use crate::text::LINK_PREFIX;

const NOT_A_LINK: BadAddress = BadAddress(
    "a URL has to be a signed link, as `headwater link` prints it; --url sets the server",
);

/// A name on the server of `--url`, or a signed link in its place.
#[derive(Debug, Clone)]
pub(crate) struct OrLink<T> {
    name: T,
    access: Option<Access>,
}

/// What a link has besides the name.
#[derive(Debug, Clone)]
struct Access {
    server: BaseUrl,
    token: String,
}

impl<T> OrLink<T> {
    /// A link replaces `--url` and `--auth`, so its server never gets the user's own credential.
    pub(crate) fn client(&self, args: &ServerArgs) -> Result<Client, Failure> {
        let mut args = args.clone();
        if let Some(Access { server, token }) = &self.access {
            args.url = server.clone();
            args.auth = Some(token.clone());
        }
        Client::new(&args)
    }
}

impl<T> From<T> for OrLink<T> {
    fn from(name: T) -> Self {
        Self { name, access: None }
    }
}

impl<T> Deref for OrLink<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.name
    }
}

/// Only the name, since the token is a secret.
impl<T: fmt::Display> fmt::Display for OrLink<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.name.fmt(formatter)
    }
}

impl<T: FromStr<Err = BadAddress>> FromStr for OrLink<T> {
    type Err = BadAddress;

    fn from_str(text: &str) -> Result<Self, BadAddress> {
        let Some(rest) = text.strip_prefix("http://").or(text.strip_prefix("https://")) else {
            return text.parse::<T>().map(Self::from);
        };
        let (url, token) = split(rest).ok_or(NOT_A_LINK)?;
        let path = url.find('/').and_then(|at| stream_path(&url[at..])).ok_or(NOT_A_LINK)?;
        let server_len = text.len() - rest.len() + url.len() - path.len();
        let access = Access { server: text[..server_len].parse()?, token: token.to_owned() };
        let path = decode_path(path).ok().ok_or(NOT_A_LINK)?;
        let is_on_root = !path.starts_with(BASE) && !path.starts_with(DS);
        let name = if is_on_root { path.trim_start_matches('/') } else { &path };
        Ok(Self { name: name.parse()?, access: Some(access) })
    }
}

const BASE: &str = "/v1/stream/";
const DS: &str = "/ds/";

/// The URL of the stream, and the token, if `text` is a link without other parameters.
pub(crate) fn split(text: &str) -> Option<(&str, &str)> {
    let (url, query) = text.trim_end().split_once('?')?;
    let token = query.strip_prefix("token=")?;
    let is_link = token.starts_with(LINK_PREFIX) && !token.contains(['&', '#']);
    is_link.then(|| (downloaded_stream(url, token).unwrap_or(url), token))
}

/// The URL of the stream, if `url` is that of its download. A stream can itself be named
/// `download`, and a proxy can add a prefix, so only the name in the token can tell.
fn downloaded_stream<'a>(url: &'a str, token: &str) -> Option<&'a str> {
    let stream_url = url.strip_suffix("/~/download").or(url.strip_suffix("/download"))?;
    let name = parse_stream(stream_path(stream_url)?).ok()?;
    (name == linked_stream(token)?).then_some(stream_url)
}

/// The token of a link, if that is the value of `--auth`, with or without `Bearer`.
pub(super) fn token_in(auth: &str) -> Option<&str> {
    auth.split_whitespace().next_back().filter(|token| token.starts_with(LINK_PREFIX))
}

/// The end of `path` that names a stream. A proxy can put a prefix before it.
fn stream_path(path: &str) -> Option<&str> {
    if let Some(at) = path.find(BASE) {
        return Some(&path[at..]);
    }
    let (at, _) = path.rmatch_indices('/').nth(1)?;
    let is_on_ds = path[..=at].ends_with(DS);
    Some(&path[if is_on_ds { at + 1 - DS.len() } else { at }..])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::address::StreamAddress;

    #[test]
    fn a_link_has_a_server_and_a_decoded_name() {
        for (server, path, name) in [
            ("http://127.0.0.1:1", "/demo/a%20b%25", "demo/a b%"),
            ("http://127.0.0.1:1", "/ds/demo/a", "/ds/demo/a"),
            ("http://127.0.0.1:1", "/v1/stream/a", "/v1/stream/a"),
            ("https://localhost/behind/proxy", "/demo/a", "demo/a"),
            ("https://localhost/reads", "/demo/ds", "demo/ds"),
            ("https://localhost/x", "/v1/stream/a/v1/stream/b", "/v1/stream/a/v1/stream/b"),
        ] {
            let link: OrLink<StreamAddress> =
                format!("{server}{path}?token=hwl_x").parse().expect(path);
            assert_eq!(link.to_string(), name);
            assert_eq!(link.path(), path);
            let access = link.access.expect("a link");
            assert_eq!(access.server.to_string(), server);
            assert_eq!(access.token, "hwl_x");
        }
    }

    #[test]
    fn other_urls_are_refused() {
        for rest in [
            "",
            "/demo/a",
            "?token=hwl_x",
            "/a?token=hwl_x",
            "/demo/?token=hwl_x",
            "/demo/%ff?token=hwl_x",
            "/demo/a?token=hw_x",
            "/demo/a?token=hwl_x&offset=-1",
        ] {
            let url = format!("http://localhost{rest}");
            assert!(url.parse::<OrLink<StreamAddress>>().is_err(), "{url}");
        }
    }
}
