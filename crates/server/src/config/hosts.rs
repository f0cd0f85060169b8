//! Allowed hosts, which protect a server without credentials from DNS rebinding. A page of another
//! site can make a browser send requests to any server in reach. It uses the name of the server, or
//! a name of the site that resolves to the address of the server. With credentials this check is
//! not needed.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr};

/// The name for all loopback addresses of this machine.
const LOCALHOST: &str = "localhost";

/// The characters of a host name or address. It is a table, as every request is checked.
const NAME_BYTES: [bool; 256] = {
    let mut legal = [false; 256];
    let mut b = 0_u8;
    while b.is_ascii() {
        legal[b as usize] = b.is_ascii_alphanumeric() || matches!(b, b'-' | b'.' | b'_' | b'~');
        b += 1;
    }
    legal
};

/// A set of host names and addresses, without ports.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Hosts(BTreeSet<String>);

/// A host name or address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Host(String);

impl Host {
    /// Parses a host name or address without a port.
    ///
    /// # Errors
    ///
    /// Describes the expected form.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        let expected = "expected a host without a port, like streams.example.com";
        let text = text.trim();
        let address = text.parse::<Ipv6Addr>().map(|address| format!("[{address}]"));
        let text = address.unwrap_or_else(|_no_address| text.to_ascii_lowercase());
        let is_bare = name_of(&text) == text;
        if is_bare && is_host(text.as_bytes()) { Ok(Self(text)) } else { Err(expected) }
    }

    /// The host of a URL, if it has one.
    pub fn of_url(url: &str) -> Option<Self> {
        Self::parse(name_of(authority(url)?)).ok()
    }
}

impl Hosts {
    /// A set of these hosts.
    pub fn new(hosts: impl IntoIterator<Item = Host>) -> Self {
        Self(hosts.into_iter().map(|Host(name)| name).collect())
    }

    /// `localhost`, and the hosts in `more`.
    pub fn of_this_machine(more: impl IntoIterator<Item = Host>) -> Self {
        Self::new(more.into_iter().chain([Host(LOCALHOST.to_owned())]))
    }

    /// The names and addresses, in the form that [`Host::parse`] takes.
    pub fn names(&self) -> &BTreeSet<String> {
        &self.0
    }

    /// Whether the set contains `host`, which may have a port.
    pub(crate) fn contains(&self, host: &str) -> bool {
        let name = name_of(host);
        self.0.iter().any(|allowed| {
            allowed.eq_ignore_ascii_case(name) || (allowed == LOCALHOST && is_this_machine(name))
        })
    }

    /// Whether the set contains the host of `origin`, with any port.
    pub(crate) fn contains_origin(&self, origin: &str) -> bool {
        authority(origin).is_some_and(|host| self.contains(host))
    }
}

/// The host and port of a URL or an origin.
pub(crate) fn authority(url: &str) -> Option<&str> {
    let (_scheme, rest) = url.split_once("://")?;
    rest.split(['/', '?', '#']).next()
}

/// The host without its port.
fn name_of(host: &str) -> &str {
    // An IPv6 address contains colons too, but is in brackets.
    match host.bytes().enumerate().rfind(|(_, byte)| matches!(byte, b':' | b']')) {
        Some((port_at, b':')) => &host[..port_at],
        _ => host,
    }
}

/// Whether a value is `host [":" port]`. Other characters are refused, since the value could be
/// mistaken for another part of a URL or for two hosts.
pub(crate) fn is_host(text: &[u8]) -> bool {
    let (host_len, behind) = if let [b'[', literal @ ..] = text {
        let is_legal = |b: &u8| b.is_ascii_hexdigit() || matches!(b, b':' | b'.');
        let len = literal.iter().take_while(|b| is_legal(b)).count();
        let [b']', behind @ ..] = &literal[len..] else { return false };
        (len, behind)
    } else {
        let len = text.iter().take_while(|b| NAME_BYTES[usize::from(**b)]).count();
        (len, &text[len..])
    };
    let port_is_legal = match behind {
        [] => true,
        [b':', port @ ..] => is_port(port),
        _ => false,
    };
    host_len > 0 && port_is_legal
}

/// Whether the digits are a valid port, or empty.
fn is_port(digits: &[u8]) -> bool {
    let add = |port: u16, digit: &u8| {
        let value = digit.is_ascii_digit().then(|| u16::from(digit - b'0'))?;
        port.checked_mul(10)?.checked_add(value)
    };
    digits.iter().try_fold(0, add).is_some()
}

/// Whether a name always refers to this machine (RFC 6761 §6.3).
fn is_this_machine(name: &str) -> bool {
    let is_name = || name.rsplit('.').next().is_some_and(|it| it.eq_ignore_ascii_case(LOCALHOST));
    let address = || name.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>();
    // Each request is checked, so the usual address is not parsed.
    name == "127.0.0.1" || is_name() || address().is_ok_and(|it| it.to_canonical().is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hosts(names: &[&str]) -> Hosts {
        Hosts::new(names.iter().map(|name| Host::parse(name).unwrap()))
    }

    #[test]
    fn localhost_matches_loopback_names_and_no_lookalikes() {
        let hosts = hosts(&["localhost"]);
        for own in [
            "localhost",
            "LOCALHOST:4437",
            "a.localhost:1",
            "127.0.0.1",
            "127.9.9.9:80",
            "[::1]",
            "[::1]:4437",
            "[::ffff:127.0.0.1]:1",
        ] {
            assert!(hosts.contains(own), "{own}");
        }
        for foreign in [
            "",
            "localhost.evil.test",
            "evil-localhost",
            "127.0.0.1.evil.test",
            "10.0.0.1",
            "0.0.0.0",
            "[::2]:1",
            "[::1].evil.test",
            "a.test:127",
        ] {
            assert!(!hosts.contains(foreign), "{foreign}");
        }
    }

    #[test]
    fn host_matching_ignores_port_and_case() {
        let hosts = hosts(&["Streams.example", "2001:db8::7", "10.0.0.1"]);
        for own in ["streams.example", "STREAMS.example:8443", "[2001:db8::7]:1", "10.0.0.1:80"] {
            assert!(hosts.contains(own), "{own}");
        }
        for foreign in ["example", "x.streams.example", "streams.example.", "localhost"] {
            assert!(!hosts.contains(foreign), "{foreign}");
        }
        assert!(hosts.contains_origin("https://streams.example:1"));
        for foreign in ["null", "", "streams.example", "https://evil.test/streams.example"] {
            assert!(!hosts.contains_origin(foreign), "{foreign}");
        }
    }

    #[test]
    fn a_host_with_scheme_port_or_path_is_refused() {
        for bad in ["", "a.test:80", "https://a.test", "a b", "[::1", "a.test/"] {
            assert!(Host::parse(bad).is_err(), "{bad}");
        }
        let of_url = |url| Host::of_url(url).map(|Host(name)| name);
        assert_eq!(of_url("https://A.test:8443/x").as_deref(), Some("a.test"));
        assert_eq!(of_url("a.test"), None);
    }
}
