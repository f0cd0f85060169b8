//! The URL of a webhook (`protocol.md` §25.7).

use core::net::IpAddr;

use http::Uri;
use http::uri::{Authority, PathAndQuery};

/// The maximum length of a URL, in bytes.
pub const URL_BYTES_MAX: usize = 2048;

/// A well-formed `http` or `https` URL. [`crate::webhook_policy`] says whether it is allowed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WebhookUrl {
    text: Box<str>,
    uri: Uri,
}

impl WebhookUrl {
    /// Parses a URL. The error is the violated rule, as a clause.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        if text.len() > URL_BYTES_MAX || !text.is_ascii() {
            return Err("it must have at most 2048 characters of ASCII");
        }
        let uri = text.parse::<Uri>().ok();
        let uri = uri.filter(|uri| matches!(uri.scheme_str(), Some("http" | "https")));
        let url = Self { text: text.into(), uri: uri.ok_or("it must be an absolute https URL")? };
        if url.authority().contains('@') {
            return Err("it must not contain a user or a password");
        }
        let has_port = Some(url.authority()) != url.uri.host();
        if has_port && url.uri.port_u16().is_none_or(|port| port == 0) {
            return Err("its port must be 1 to 65535");
        }
        if !is_domain_name(url.host()) && url.host().parse::<IpAddr>().is_err() {
            return Err("its host must be a domain name or an IP address");
        }
        Ok(url)
    }

    /// The URL as the client sent it.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Whether it needs TLS.
    pub fn is_https(&self) -> bool {
        self.uri.scheme_str() == Some("https")
    }

    /// Host and port, for the header `Host`.
    pub fn authority(&self) -> &str {
        self.uri.authority().map_or("", Authority::as_str)
    }

    /// The domain name or the address, without brackets.
    pub fn host(&self) -> &str {
        self.uri.host().unwrap_or_default().trim_matches(['[', ']'])
    }

    /// The port, or that of the scheme.
    pub fn port(&self) -> u16 {
        self.uri.port_u16().unwrap_or(if self.is_https() { 443 } else { 80 })
    }

    /// Host and port, for the request line of a `CONNECT`.
    pub fn host_and_port(&self) -> String {
        format!("{}:{}", self.uri.host().unwrap_or_default(), self.port())
    }

    /// Path and query, for the request line.
    pub fn target(&self) -> String {
        self.uri.path_and_query().map_or_else(|| "/".into(), PathAndQuery::to_string)
    }
}

/// Whether `host` is a name. Resolvers read hosts such as `0x7f.1` and `2130706433` as addresses.
pub(crate) fn is_domain_name(host: &str) -> bool {
    let top_label = host.trim_end_matches('.').rsplit('.').next().unwrap_or_default();
    top_label.starts_with(|c: char| c.is_ascii_alphabetic())
        && host.bytes().all(|b| b.is_ascii_alphanumeric() || b"-._".contains(&b))
}
