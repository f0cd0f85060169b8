//! Chooses the proxy for a URL from `HTTPS_PROXY`, `HTTP_PROXY`, `ALL_PROXY` and `NO_PROXY`.

use std::convert::Infallible;
use std::error::Error;
use std::net::IpAddr;
use std::{env, fmt};

use http::Uri;
use http::uri::Scheme;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use url::Url;

/// Stands in for an unusable proxy, so that `NO_PROXY` can be matched. It is never dialled.
const PLACEHOLDER: &str = "http://proxy.invalid";

/// The proxies for `http://` and `https://` URLs. The default has none.
#[derive(Debug, Default)]
pub struct Proxies {
    http: Option<Proxy>,
    https: Option<Proxy>,
    /// The entries of `NO_PROXY`.
    excluded: Vec<String>,
    excludes_loopback: bool,
}

#[derive(Debug)]
struct Proxy {
    variable: &'static str,
    is_usable: bool,
    matcher: Matcher,
}

/// The variable of a proxy does not have the URL of an HTTP proxy.
#[derive(Debug)]
pub struct InvalidProxy {
    variable: &'static str,
}

impl fmt::Display for InvalidProxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} must have the form http[s]://[USER:PASSWORD@]HOST[:PORT]", self.variable)
    }
}

impl Error for InvalidProxy {}

impl Proxies {
    /// The proxies of this process. An empty variable counts as unset.
    pub fn from_env() -> Self {
        let Ok(proxies) = Self::from_variables(|name| {
            let value = env::var(name).unwrap_or_default();
            Ok::<_, Infallible>(Some(value.trim().to_owned()).filter(|value| !value.is_empty()))
        });
        proxies
    }

    /// Reads each variable with `value_of`. Lower case counts first, as in curl and Python.
    pub fn from_variables<E>(
        value_of: impl Fn(&str) -> Result<Option<String>, E>,
    ) -> Result<Self, E> {
        let list = value_of("no_proxy")?.or(value_of("NO_PROXY")?).unwrap_or_default();
        let excluded: Vec<_> = (list.split([',', ' ']))
            .map(|entry| entry.strip_prefix("*.").unwrap_or(entry).to_owned())
            .collect();
        let proxy = |names: [&'static str; 2]| -> Result<_, E> {
            for variable in names.into_iter().chain(["all_proxy", "ALL_PROXY"]) {
                let Some(value) = value_of(variable)? else { continue };
                let url = parse(&value);
                let matcher = matcher(url.as_deref().unwrap_or(PLACEHOLDER), &excluded.join(","));
                return Ok(Some(Proxy { variable, is_usable: url.is_some(), matcher }));
            }
            Ok(None)
        };
        let http = proxy(["http_proxy", "HTTP_PROXY"])?;
        let https = proxy(["https_proxy", "HTTPS_PROXY"])?;
        Ok(Self { http, https, excluded, excludes_loopback: false })
    }

    /// Uses no proxy for `localhost` and loopback addresses.
    #[must_use]
    pub fn except_loopback(self) -> Self {
        Self { excludes_loopback: true, ..self }
    }

    /// `None` for a direct connection. An unusable proxy is an error only where it applies.
    pub fn for_url(&self, url: &Uri) -> Result<Option<Intercept>, InvalidProxy> {
        let proxy = if url.scheme() == Some(&Scheme::HTTPS) { &self.https } else { &self.http };
        let Some(proxy) = proxy.as_ref().filter(|_| !self.excludes(url)) else { return Ok(None) };
        match proxy.matcher.intercept(url) {
            Some(_) if !proxy.is_usable => Err(InvalidProxy { variable: proxy.variable }),
            intercept => Ok(intercept),
        }
    }

    /// The matcher knows no entries with a port, and does not apply `*` to IP addresses.
    fn excludes(&self, url: &Uri) -> bool {
        let authority = url.authority().map_or("", |authority| authority.as_str());
        self.excluded.iter().any(|entry| entry == "*" || entry.eq_ignore_ascii_case(authority))
            || self.excludes_loopback && url.host().is_some_and(is_loopback)
    }
}

fn is_loopback(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    address.map_or(host.eq_ignore_ascii_case("localhost"), |address| address.is_loopback())
}

/// The address and the credentials in `[http[s]://][USER:PASSWORD@]HOST[:PORT]`.
pub fn parse_proxy(value: &str) -> Option<Intercept> {
    matcher(&parse(value)?, "").intercept(&Uri::from_static(PLACEHOLDER))
}

#[expect(clippy::allow_attributes, reason = "only newer versions of hyper-util warn")]
#[allow(deprecated, reason = "hyper-util 0.1.21 lacks `build_lossy`, which does the same")]
fn matcher(proxy_url: &str, no_proxy: &str) -> Matcher {
    Matcher::builder().all(proxy_url).no(no_proxy).build()
}

/// The URL in a form that the matcher accepts. It would silently ignore others.
fn parse(value: &str) -> Option<String> {
    let scheme = if value.contains("://") { "" } else { "http://" };
    let url = Url::parse(&format!("{scheme}{value}")).ok()?;
    let is_valid = matches!(url.scheme(), "http" | "https")
        && url.path() == "/"
        && url.query().or(url.fragment()).is_none()
        && url.as_str().parse::<Uri>().is_ok();
    is_valid.then(|| url.into())
}
