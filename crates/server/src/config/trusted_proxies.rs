//! The client behind trusted proxies, according to `Forwarded` (RFC 7239) or the older
//! `X-Forwarded-*` headers.
//!
//! Any client can send these headers, so each entry counts only if a trusted proxy has added it:
//!
//! ```text
//! X-Forwarded-For:  6.6.6.6,  203.0.113.9,  10.0.0.2     from 10.0.0.1
//!                   forged    the client ◄── trusted ◄──── trusted
//! ```
//! A proxy that sets one kind of header passes the other on as the client has sent it. If both are
//! present and differ, neither is used.

use std::net::{IpAddr, SocketAddr};

use http::header::{FORWARDED, HeaderMap, HeaderName};
use ipnet::IpNet;

use crate::config::hosts::is_host;

pub(crate) const X_FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
pub(crate) const X_FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
pub(crate) const X_FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");

/// The addresses of trusted proxies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Network(IpNet);

/// All trusted proxies.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Proxies(Vec<Network>);

/// The original client of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Client {
    /// The address of the connection, or the client address that a trusted proxy has reported.
    pub(crate) address: IpAddr,
    /// The scheme that the client used, `http` or `https`, if a trusted proxy has reported it.
    pub(crate) scheme: Option<&'static str>,
    /// The host that the client used, if a trusted proxy has reported it.
    pub(crate) host: Option<String>,
}

/// The content of one kind of header, or of one element.
#[derive(Debug, Default, PartialEq, Eq)]
struct ForwardedHeaders {
    address: Option<IpAddr>,
    scheme: Option<&'static str>,
    host: Option<String>,
}

impl Network {
    /// Parses a network such as `10.0.0.0/8`, or a single address.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        let text = text.trim();
        let network = text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
        network.map(Self).map_err(|_not_one| "expected a network or an address, like 10.0.0.0/8")
    }
}

impl Proxies {
    /// The proxies in these networks.
    pub fn new(networks: impl IntoIterator<Item = Network>) -> Self {
        Self(networks.into_iter().collect())
    }

    /// Whether no proxy is trusted.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether this canonical address is that of a trusted proxy.
    pub(crate) fn trust(&self, address: IpAddr) -> bool {
        self.0.iter().any(|Network(network)| network.contains(&address))
    }

    /// The client of a request with these headers, received from `peer`.
    pub(crate) fn client(&self, peer: IpAddr, headers: &HeaderMap) -> Client {
        let peer = peer.to_canonical();
        if !self.trust(peer) {
            return Client { address: peer, scheme: None, host: None };
        }
        let one = self.forwarded(peer, headers);
        let other = self.x_forwarded(peer, headers);
        Client {
            address: agreed(one.address, other.address).unwrap_or(peer),
            scheme: agreed(one.scheme, other.scheme),
            host: agreed(one.host, other.host),
        }
    }

    fn forwarded(&self, peer: IpAddr, headers: &HeaderMap) -> ForwardedHeaders {
        let fields = headers.get_all(FORWARDED).iter();
        let fields: Vec<_> =
            fields.map(|value| String::from_utf8_lossy(value.as_bytes())).collect();
        let elements: Vec<&str> = fields.iter().flat_map(|field| split(field, ',')).collect();
        let mut forwarded = ForwardedHeaders::default();
        for element in elements.into_iter().rev() {
            let hop = ForwardedHeaders::parse(element);
            let is_proxy = hop.address.is_some_and(|address| self.trust(address));
            forwarded = ForwardedHeaders {
                address: hop.address.or(forwarded.address).or(Some(peer)),
                ..hop
            };
            if !is_proxy {
                break;
            }
        }
        forwarded
    }

    fn x_forwarded(&self, peer: IpAddr, headers: &HeaderMap) -> ForwardedHeaders {
        // The last element was added by the directly connected proxy.
        let all = |name| {
            let values = headers.get_all(name).iter().rev();
            let elements = values.flat_map(|value| value.as_bytes().rsplit(|b| *b == b','));
            elements.map(|element| str::from_utf8(element).unwrap_or_default().trim())
        };
        let (mut address, mut proxies) = (None, 0);
        for (before, hop) in all(X_FORWARDED_FOR).map(node).enumerate() {
            (address, proxies) = (hop.or(address).or(Some(peer)), before);
            if !hop.is_some_and(|hop| self.trust(hop)) {
                break;
            }
        }
        // The entry of the first trusted proxy, which the client has connected to. If later proxies
        // replace the header or pass it on unchanged, there is only one entry.
        let first = |name| all(name).take(proxies + 1).last();
        let (scheme, host) = (first(X_FORWARDED_PROTO), first(X_FORWARDED_HOST));
        ForwardedHeaders {
            address,
            scheme: scheme.and_then(self::scheme),
            host: host.and_then(self::host),
        }
    }
}

impl ForwardedHeaders {
    /// Parses an element of `Forwarded`: `for=192.0.2.1;proto=https;host=example.com`.
    fn parse(element: &str) -> Self {
        let mut forwarded = Self::default();
        for (name, value) in split(element, ';').filter_map(|pair| pair.split_once('=')) {
            let value = value.trim();
            // None of the supported values contains an escaped character.
            let value = value.strip_prefix('"').and_then(|v| v.strip_suffix('"')).unwrap_or(value);
            match name.trim().to_ascii_lowercase().as_str() {
                "for" => forwarded.address = node(value),
                "proto" => forwarded.scheme = scheme(value),
                "host" => forwarded.host = host(value),
                _ => {}
            }
        }
        forwarded
    }
}

/// The common value of both. If one is missing, the other one.
fn agreed<T: PartialEq>(one: Option<T>, other: Option<T>) -> Option<T> {
    if one.is_some() && other.is_some() && one != other { None } else { one.or(other) }
}

/// Parses an address with or without a port. `None` for a hidden one.
fn node(text: &str) -> Option<IpAddr> {
    let bare = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);
    let address = bare.parse().ok();
    address.or_else(|| Some(text.parse::<SocketAddr>().ok()?.ip())).map(|ip| ip.to_canonical())
}

fn scheme(text: &str) -> Option<&'static str> {
    ["http", "https"].into_iter().find(|scheme| text.eq_ignore_ascii_case(scheme))
}

fn host(text: &str) -> Option<String> {
    is_host(text.as_bytes()).then(|| text.to_owned())
}

/// Splits at each `separator` outside of quotes.
fn split(text: &str, separator: char) -> impl Iterator<Item = &str> {
    let (mut is_quoted, mut is_escaped) = (false, false);
    text.split(move |c| {
        match c {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = is_quoted,
            '"' => is_quoted = !is_quoted,
            c => return c == separator && !is_quoted,
        }
        false
    })
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    const PEER: &str = "10.0.0.1";

    fn proxies() -> Proxies {
        Proxies::new(["10.0.0.0/8", "fd00::/8"].map(|text| Network::parse(text).unwrap()))
    }

    fn client(peer: &str, headers: &[(&HeaderName, &str)]) -> Client {
        let value = |text: &str| HeaderValue::from_bytes(text.as_bytes()).unwrap();
        let headers = headers.iter().map(|(name, text)| ((*name).clone(), value(text)));
        proxies().client(peer.parse().unwrap(), &headers.collect())
    }

    #[track_caller]
    fn check(headers: &[(&HeaderName, &str)], address: &str) {
        let found = client(PEER, headers).address;
        assert_eq!(found, address.parse::<IpAddr>().unwrap(), "{headers:?}");
    }

    #[test]
    fn the_client_is_the_last_hop_that_is_not_a_trusted_proxy() {
        let one = &X_FORWARDED_FOR;
        check(&[], PEER);
        check(&[(one, "203.0.113.9")], "203.0.113.9");
        check(&[(one, "6.6.6.6, 203.0.113.9 ,10.0.0.2")], "203.0.113.9");
        check(&[(one, "6.6.6.6"), (one, "203.0.113.9"), (one, "10.0.0.2")], "203.0.113.9");
        check(&[(one, "10.0.0.3, 10.0.0.2")], "10.0.0.3");
        check(&[(one, "2001:db8::7")], "2001:db8::7");
        check(&[(one, "::ffff:10.0.0.2")], "10.0.0.2");
        check(&[(one, "203.0.113.9:4711")], "203.0.113.9");
        let one = &FORWARDED;
        check(&[(one, "for=6.6.6.6, For=203.0.113.9;proto=http, for=10.0.0.2")], "203.0.113.9");
        check(&[(one, "for=\"[2001:db8::7]:4711\"")], "2001:db8::7");
        check(&[(one, "for=\"6.6.6.6, for=7.7.7.7\", for=203.0.113.9")], "203.0.113.9");
    }

    #[test]
    fn forwarding_headers_of_an_untrusted_peer_are_ignored() {
        let all = [(&X_FORWARDED_FOR, "1.1.1.1"), (&X_FORWARDED_HOST, "a"), (&FORWARDED, "host=b")];
        let expected = Client { address: [192, 0, 2, 1].into(), scheme: None, host: None };
        assert_eq!(client("192.0.2.1", &all), expected);
        // The socket may report an IPv4 address as a mapped IPv6 address.
        assert_eq!(client("::ffff:192.0.2.1", &all), expected);
        assert_eq!(client("::ffff:10.0.0.1", &all[..1]).address, IpAddr::from([1, 1, 1, 1]));
    }

    #[test]
    fn a_malformed_hop_falls_back_to_the_last_trusted_proxy() {
        for garbage in
            ["", ",", "unknown", "_hidden", "1.2.3", "1.2.3.4.5", "[::1", "é", "\"", "a b"]
        {
            check(&[(&X_FORWARDED_FOR, garbage)], PEER);
            check(&[(&X_FORWARDED_FOR, &format!("6.6.6.6,{garbage},10.0.0.2"))], "10.0.0.2");
            check(&[(&FORWARDED, garbage)], PEER);
            check(&[(&FORWARDED, &format!("for={garbage}"))], PEER);
        }
        for garbage in ["for", "for=", "for=\"1.1.1.1", "for=\"1.1.1.1\\\"", "=;=;for", ";;;,;;"] {
            check(&[(&FORWARDED, garbage)], PEER);
        }
    }

    #[test]
    fn conflicting_forwarded_and_x_forwarded_for_fall_back_to_the_peer() {
        let headers = [(&FORWARDED, "for=6.6.6.6"), (&X_FORWARDED_FOR, "203.0.113.9")];
        check(&headers, PEER);
        check(&[(&FORWARDED, "for=6.6.6.6"), (&X_FORWARDED_FOR, "unknown")], PEER);
        check(&[(&FORWARDED, "for=203.0.113.9"), headers[1]], "203.0.113.9");
    }

    #[test]
    fn the_url_is_that_of_the_first_trusted_proxy() {
        let forwarded = |headers: &[(&HeaderName, &str)]| {
            let Client { scheme, host, .. } = client(PEER, headers);
            (scheme, host.unwrap_or_default())
        };
        let proto = (&X_FORWARDED_PROTO, "http, HTTPS");
        let host = (&X_FORWARDED_HOST, "a.test:8443");
        assert_eq!(forwarded(&[proto, host]), (Some("https"), "a.test:8443".to_owned()));
        let element = "for=1.1.1.1;host=evil;proto=http, for=2.2.2.2;proto=https;host=\"a.test:1\"";
        let hops = format!("{element}, for=10.0.0.2;proto=http;host=inner");
        assert_eq!(forwarded(&[(&FORWARDED, &hops)]), (Some("https"), "a.test:1".to_owned()));
        for garbage in ["a b", "a/b", "u@a", "a,b c", "", "a:99999"] {
            assert_eq!(forwarded(&[(&X_FORWARDED_HOST, garbage)]).1, "", "{garbage}");
        }
        assert_eq!(forwarded(&[(&X_FORWARDED_PROTO, "javascript")]).0, None);
        // First two proxies that both append to the lists, then two of which the last one passes
        // them on.
        let hops = (&X_FORWARDED_FOR, "6.6.6.6, 203.0.113.9, 10.0.0.2");
        let (protos, hosts) = ("http, https, http", "evil, a.test, inner");
        let both = [hops, (&X_FORWARDED_PROTO, protos), (&X_FORWARDED_HOST, hosts)];
        assert_eq!(forwarded(&both), (Some("https"), "a.test".to_owned()));
        let one = [hops, (&X_FORWARDED_PROTO, "https"), (&X_FORWARDED_HOST, "a.test")];
        assert_eq!(forwarded(&one), (Some("https"), "a.test".to_owned()));
        assert_eq!(forwarded(&[host, (&FORWARDED, "host=evil")]).1, "");
    }

    #[test]
    fn a_network_is_read_or_refused() {
        for good in ["10.0.0.0/8", "127.0.0.1", "::1", "fd00::/8", "0.0.0.0/0"] {
            assert!(Network::parse(good).is_ok(), "{good}");
        }
        for bad in ["", "10.0.0.0/33", "10/8", "localhost", "10.0.0.1-10.0.0.9", "::/129"] {
            assert!(Network::parse(bad).is_err(), "{bad}");
        }
    }
}
