//! The URLs and addresses to which the server may send webhooks (`protocol.md` §25.7). The rules
//! keep clients from using the server to reach its private network.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use http::Uri;
use http::uri::{Authority, PathAndQuery};

/// The maximum length of a URL, in bytes.
pub const URL_BYTES_MAX: usize = 2048;

/// IPv4 networks that are not on the public internet, with the lengths of their prefixes.
const NOT_PUBLIC_V4: [([u8; 4], u32); 15] = [
    ([0, 0, 0, 0], 8),
    ([10, 0, 0, 0], 8),
    ([100, 64, 0, 0], 10),
    ([127, 0, 0, 0], 8),
    // Azure's address for its agents.
    ([168, 63, 129, 16], 32),
    ([169, 254, 0, 0], 16),
    ([172, 16, 0, 0], 12),
    ([192, 0, 0, 0], 24),
    ([192, 0, 2, 0], 24),
    ([192, 88, 99, 0], 24),
    ([192, 168, 0, 0], 16),
    ([198, 18, 0, 0], 15),
    ([198, 51, 100, 0], 24),
    ([203, 0, 113, 0], 24),
    ([224, 0, 0, 0], 3),
];

/// A well-formed `http` or `https` URL. [`WebhookUrl::check`] says whether it is allowed.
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
        // Resolvers read hosts such as `0x7f.1` and `2130706433` as addresses.
        let top_label = url.host().trim_end_matches('.').rsplit('.').next().unwrap_or_default();
        let is_name = top_label.starts_with(|c: char| c.is_ascii_alphabetic())
            && url.host().bytes().all(|b| b.is_ascii_alphanumeric() || b"-._".contains(&b));
        if !is_name && url.host().parse::<IpAddr>().is_err() {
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

    /// Path and query, for the request line.
    pub fn target(&self) -> String {
        self.uri.path_and_query().map_or_else(|| "/".into(), PathAndQuery::to_string)
    }

    /// Checks what can be known without resolving the host.
    pub fn check(&self, allows_loopback: bool) -> Result<(), &'static str> {
        let host = self.host().trim_end_matches('.').to_ascii_lowercase();
        let is_local = host.rsplit('.').next() == Some("localhost");
        match host.parse().ok().or(is_local.then_some(Ipv4Addr::LOCALHOST.into())) {
            Some(address) => self.check_address(address, allows_loopback),
            None => self.check_https(),
        }
    }

    /// Checks an address of the host, before the server connects to it.
    pub fn check_address(
        &self,
        address: IpAddr,
        allows_loopback: bool,
    ) -> Result<(), &'static str> {
        match address.to_canonical() {
            address if address.is_loopback() && allows_loopback => Ok(()),
            address if address.is_loopback() => {
                Err("its host is the server's own machine, which needs --webhook-loopback")
            }
            IpAddr::V4(address) if is_public_v4(address) => self.check_https(),
            IpAddr::V6(address) if is_public_v6(address) => self.check_https(),
            _ => Err("its host has a private, link-local or reserved address"),
        }
    }

    fn check_https(&self) -> Result<(), &'static str> {
        if self.is_https() { Ok(()) } else { Err("it must use https") }
    }
}

fn is_public_v4(address: Ipv4Addr) -> bool {
    NOT_PUBLIC_V4.iter().all(|(network, bits)| {
        (address.to_bits() ^ u32::from_be_bytes(*network)).leading_zeros() < *bits
    })
}

fn is_public_v6(address: Ipv6Addr) -> bool {
    match address.segments() {
        // NAT64 forwards to the IPv4 address at the end.
        [0x64, 0xff9b, 0, 0, 0, 0, high, low] => {
            is_public_v4(Ipv4Addr::from_bits(u32::from(high) << 16 | u32::from(low)))
        }
        // Teredo and other protocols, documentation, and 6to4.
        [0x2001, ..0x200 | 0xdb8, ..] | [0x2002, ..] => false,
        [first, ..] => (0x2000..0x3fff).contains(&first),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a URL passes without and with the setting for loopback.
    fn passes(url: &str) -> [bool; 2] {
        [false, true].map(|allows| WebhookUrl::parse(url).and_then(|url| url.check(allows)).is_ok())
    }

    #[test]
    fn public_hosts_need_https() {
        for host in
            "example.com a.example.:8443 172.32.0.1 [2606:4700::1] [64:ff9b::ac20:1]".split(' ')
        {
            assert_eq!(passes(&format!("https://{host}/a?b")), [true; 2], "{host}");
            assert_eq!(passes(&format!("http://{host}/a?b")), [false; 2], "{host}");
        }
    }

    #[test]
    fn loopback_needs_its_setting() {
        for host in "localhost a.LOCALHOST. 127.0.0.9:80 [::1] [::ffff:127.0.0.1]".split(' ') {
            for scheme in ["http", "https"] {
                assert_eq!(passes(&format!("{scheme}://{host}")), [false, true], "{host}");
            }
        }
    }

    #[test]
    fn no_spelling_of_a_private_address_passes() {
        let hosts = "10.0.0.1 172.31.255.255 192.168.1.1 169.254.169.254 100.100.100.200 0.0.0.0 \
            168.63.129.16 224.0.0.1 255.255.255.255 [::] [fe80::1] [fd00:ec2::254] [ff02::1] \
            [::ffff:10.0.0.1] [::10.0.0.1] [64:ff9b::a00:1] [2002:a00:1::] [2001::1] [fe80::1%25a] \
            2130706433 0x7f.1 0177.0.0.1 10.1 10.0.0.1. a@example.com example.com:0 a:99999 :443";
        for host in hosts.split_whitespace() {
            assert_eq!(passes(&format!("https://{host}/")), [false; 2], "{host}");
        }
        for url in ["", "/hook", "example.com", "ftp://example.com", "https://example.com/a b"] {
            assert_eq!(passes(url), [false; 2], "{url}");
        }
    }

    #[test]
    fn a_name_does_not_hide_its_address() {
        let url = WebhookUrl::parse("https://example.com?a").unwrap();
        assert_eq!((url.target().as_str(), url.port()), ("/?a", 443));
        for (address, is_allowed) in [("172.32.0.1", true), ("10.0.0.1", false), ("::1", false)] {
            assert_eq!(url.check_address(address.parse().unwrap(), false).is_ok(), is_allowed);
        }
    }
}
