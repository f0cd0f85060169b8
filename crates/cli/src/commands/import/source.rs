//! Finds out what the URL of a source names, and whether its server is Headwater.

use std::collections::HashMap;
use std::str::FromStr;

use headwater_client::internal::ResponseForm;
use headwater_contract::member;
use headwater_server::decode_path;
use http::{Method, Uri};

use crate::address::{BaseUrl, StreamAddress};
use crate::client::selection::{Name, Namespace};
use crate::client::{Client, link};
use crate::copy::stream_reader::{Location, StreamReader};
use crate::failure::{Exit, Failure, unless_missing};

/// The URL of a stream or a namespace.
#[derive(Debug, Clone)]
pub(super) struct SourceUrl {
    origin: BaseUrl,
    /// Percent-encoded, without a slash at the end.
    path: String,
    /// With the slashes at its end.
    exact_path: String,
    /// The token, if the URL is a signed link.
    pub(super) link_token: Option<String>,
}

/// What to copy, and its server.
pub(super) struct Source {
    pub(super) base: BaseUrl,
    pub(super) client: Client,
    pub(super) name: Name,
    /// The path of the stream, if the server is not Headwater.
    pub(super) path: Option<String>,
    /// Whether Headwater refuses that path. Then `name` is only for messages.
    pub(super) needs_new_name: bool,
}

/// What the URLs that were asked for their version have turned out to be. Many sources share them.
#[derive(Default)]
pub(super) struct KnownServers(HashMap<String, ServerKind>);

#[derive(Clone)]
enum ServerKind {
    Headwater,
    /// With the reason, if the request for the version has failed.
    Other(Option<String>),
}

const BASE: &str = "/v1/stream";

impl Source {
    /// The name of the copy of `stream` in `namespace`. A name in a bucket has no slash, so it is
    /// the last segment of another server's path.
    pub(super) fn name_in(&self, namespace: &Namespace, stream: &StreamAddress) -> String {
        let name = stream.relative_name();
        match (namespace, &self.path, name.rsplit_once('/')) {
            (Namespace::Bucket(_), Some(_), Some((_, last))) => last.to_owned(),
            _ => name,
        }
    }
}

impl SourceUrl {
    /// Looks for Headwater under each prefix of the path, since a proxy can add one.
    pub(super) fn connect(
        &self,
        known: &mut KnownServers,
        mut client_for: impl FnMut(BaseUrl) -> Result<Client, Failure>,
    ) -> Result<Source, Failure> {
        let client = client_for(self.origin.clone())?;
        let base_at = format!("{}/", self.path).find(&format!("{BASE}/"));
        let slashes = self.path.match_indices('/').map(|(at, _)| at);
        let mut obstacle = None;
        for at in slashes.filter(|at| base_at.is_none_or(|base_at| base_at == *at)) {
            let (root, rest) = self.path.split_at(at);
            if let ServerKind::Other(reason) = known.identify(&client, &self.origin, root)? {
                obstacle = reason;
                continue;
            }
            let base: BaseUrl = self.origin.join(root).parse().expect("a part of a valid URL");
            // Not on /ds, where publishing the snapshot would discard messages of the copy.
            let in_bucket = rest.strip_prefix("/ds/").unwrap_or(&rest[1..]);
            let name = name_of(if base_at.is_some() { rest } else { in_bucket });
            let name = name.ok_or_else(|| self.names_nothing())?;
            let client = client_for(base.clone())?;
            return Ok(Source { base, client, name, path: None, needs_new_name: false });
        }
        let rest = &self.path[base_at.map_or(0, |at| at + BASE.len())..];
        if rest.is_empty() {
            let what = format!("{} is not Headwater, and cannot list its streams", self.origin);
            return Err(Failure::new(Exit::Usage, what)
                .causes(obstacle)
                .hint("give each stream's URL"));
        }
        let name = name_of(&format!("{BASE}{rest}"));
        let undecoded = || format!("{BASE}{}", rest.replace("//", "/%2F")).parse().ok();
        let path = self.path_on_other_server(&client)?;
        Ok(Source {
            base: self.origin.clone(),
            client,
            needs_new_name: name.is_none() || path != self.path,
            name: name.or_else(undecoded).ok_or_else(|| self.names_nothing())?,
            path: Some(path.to_owned()),
        })
    }

    /// On other servers, `a/` and `a` can be two streams.
    fn path_on_other_server(&self, client: &Client) -> Result<&str, Failure> {
        if self.exact_path == self.path {
            return Ok(&self.path);
        }
        let exact = unless_missing(StreamReader::open(client, Location::Other(&self.exact_path)))?;
        Ok(if exact.is_some() { &self.exact_path } else { &self.path })
    }

    fn names_nothing(&self) -> Failure {
        Failure::new(
            Exit::Usage,
            format!("{} names no stream or bucket", self.origin.join(&self.path)),
        )
    }
}

/// The name that Headwater serves at the path `encoded`, if any (`protocol.md` §1.2, §1.3).
fn name_of(encoded: &str) -> Option<Name> {
    let encoded = match encoded.strip_prefix(BASE) {
        Some(below) => format!("{BASE}{}", below.replace("%2F", "/").replace("%2f", "/")),
        None => encoded.to_owned(),
    };
    let path = decode_path(&encoded).ok()?;
    let is_reserved = encoded.starts_with(BASE)
        && path.split('/').any(|segment| [".", "..", "~"].contains(&segment));
    path.parse().ok().filter(|_| !is_reserved && !path.contains('\0'))
}

impl KnownServers {
    /// Asks the server at the path `root` of `origin`, unless it has answered already.
    fn identify(
        &mut self,
        client: &Client,
        origin: &BaseUrl,
        root: &str,
    ) -> Result<ServerKind, Failure> {
        let url = origin.join(root);
        if let Some(kind) = self.0.get(&url) {
            return Ok(kind.clone());
        }
        let kind = match is_headwater(client, root) {
            Ok(true) => ServerKind::Headwater,
            Ok(false) => ServerKind::Other(None),
            Err(failure) if failure.is_transient() => return Err(failure),
            Err(failure) => ServerKind::Other(Some(failure.reason().to_owned())),
        };
        Ok(self.0.entry(url).or_insert(kind).clone())
    }
}

fn is_headwater(client: &Client, root: &str) -> Result<bool, Failure> {
    let call = client.call(Method::GET, &format!("{root}/-/version"), "identify the server");
    let version = call.expecting(ResponseForm::UNKNOWN).send_with_retries()?.json()?;
    Ok(version[member!(Version.name)] == "headwater")
}

impl FromStr for SourceUrl {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let expected =
            "expected the URL of a stream or bucket, like https://example.com/demo/hello";
        let link = link::split(text);
        let link_token = link.map(|(_, token)| token.to_owned());
        let uri: Uri = link.map_or(text, |(url, _)| url).parse().ok().ok_or(expected)?;
        let (scheme, authority) = uri.scheme().zip(uri.authority()).ok_or(expected)?;
        if uri.query().is_some() || authority.as_str().contains('@') {
            return Err("expected a URL without query and user; --source-auth sets a credential");
        }
        let origin = format!("{scheme}://{authority}").parse().ok().ok_or(expected)?;
        match uri.path().trim_end_matches('/') {
            "" => Err(expected),
            path => {
                let exact_path = uri.path().to_owned();
                Ok(Self { origin, path: path.to_owned(), exact_path, link_token })
            }
        }
    }
}
