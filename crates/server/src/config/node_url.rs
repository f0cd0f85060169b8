//! The URL at which the other nodes of a cluster reach a node.

use std::fmt;

use http::uri::Authority;

use crate::config::hosts::is_host;

/// A URL of the form `http[s]://HOST[:PORT]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NodeUrl {
    pub(crate) is_https: bool,
    pub(crate) authority: Authority,
}

impl NodeUrl {
    /// `None` for any other form. A final slash is allowed.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (scheme, rest) = text.split_once("://")?;
        let authority = rest.strip_suffix('/').unwrap_or(rest);
        let url = Self { is_https: scheme == "https", authority: authority.parse().ok()? };
        let has_scheme = url.is_https || scheme == "http";
        (has_scheme && is_host(authority.as_bytes()) && url.port() != 0).then_some(url)
    }

    /// The name or address, without the brackets of IPv6.
    pub(crate) fn host(&self) -> &str {
        self.authority.host().trim_matches(['[', ']'])
    }

    pub(crate) fn port(&self) -> u16 {
        self.authority.port_u16().unwrap_or(if self.is_https { 443 } else { 80 })
    }
}

impl fmt::Display for NodeUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", if self.is_https { "https" } else { "http" }, self.authority)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_has_a_scheme_a_host_and_nothing_else() {
        for (text, host, port) in [
            ("http://a", "a", 80),
            ("https://a.test/", "a.test", 443),
            ("http://[::1]:7", "::1", 7),
        ] {
            let url = NodeUrl::parse(text).unwrap();
            assert_eq!((url.host(), url.port()), (host, port));
            assert_eq!(url.to_string(), text.trim_end_matches('/'));
        }
        for rest in ["", "a/b", "a?b", "u@a", "a:0", "a:99999", "a b"] {
            assert_eq!(NodeUrl::parse(&format!("http://{rest}")), None, "{rest}");
        }
        assert_eq!(NodeUrl::parse("a:1").or(NodeUrl::parse("ftp://a")), None);
    }
}
