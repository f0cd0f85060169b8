//! The hosts and addresses to which the server may send webhooks (`protocol.md` §25.7). The rules
//! keep clients from using the server to reach its private network.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::IpNet;

use crate::webhook_url::{WebhookUrl, is_domain_name};

/// What the operator allows besides `https` to public addresses.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WebhookPolicy {
    /// `--webhook-loopback`.
    pub loopback: bool,
    /// `--webhook-allow`.
    pub allowed: Vec<Allowed>,
}

/// An element of `--webhook-allow`. Names are in lower case.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Allowed {
    /// A network, or one address.
    Network(IpNet),
    /// One host name.
    Host(String),
    /// The names that end with this text, which begins with a dot.
    Subdomains(String),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum AddressClass {
    Public,
    Loopback,
    /// Needs `--webhook-allow`.
    Private,
    /// Link-local, metadata, multicast and tunnels. No setting allows them.
    Forbidden,
}

impl Allowed {
    /// Parses `10.0.0.0/8`, `fd00::1`, `hooks.internal` or `*.svc.cluster.local`.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        let text = normalized(text.trim());
        if let Ok(network) = text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from)) {
            return Ok(Self::Network(network));
        }
        match text.strip_prefix("*.") {
            Some(domain) if is_domain_name(domain) => Ok(Self::Subdomains(format!(".{domain}"))),
            None if is_domain_name(&text) && !text.starts_with('.') => Ok(Self::Host(text)),
            _ => Err("expected a network or a host name without a port, like 10.0.0.0/8, \
                      hooks.internal or *.svc.cluster.local"),
        }
    }

    /// Whether it allows an address of `host`. `None` is an address that is not known yet. Loopback
    /// must be named: a wider network or a wildcard does not include it.
    fn covers(&self, host: &str, address: Option<IpAddr>) -> bool {
        let is_loopback = address.is_some_and(|address| address.is_loopback());
        match self {
            Self::Network(network) => {
                address.is_none_or(|address| network.contains(&address))
                    && is_loopback == network.network().is_loopback()
            }
            Self::Host(name) => host == name,
            Self::Subdomains(suffix) => {
                host.ends_with(suffix) && (!is_loopback || is_localhost(host))
            }
        }
    }
}

impl WebhookPolicy {
    /// Checks what can be known without resolving the host.
    pub fn check(&self, url: &WebhookUrl) -> Result<(), &'static str> {
        let host = normalized(url.host());
        self.decide(
            url,
            host.parse().ok().or(is_localhost(&host).then_some(Ipv4Addr::LOCALHOST.into())),
        )
    }

    /// Checks an address of the host, before the server connects to it.
    pub fn check_address(&self, url: &WebhookUrl, address: IpAddr) -> Result<(), &'static str> {
        self.decide(url, Some(address))
    }

    /// Whether a proxy may get the host instead of a checked address: if the host is an address, or
    /// the operator has allowed its exact name, and with it all its private and loopback addresses.
    pub fn may_proxy_resolve(&self, url: &WebhookUrl) -> bool {
        url.host().parse::<IpAddr>().is_ok()
            || self.allowed.contains(&Allowed::Host(normalized(url.host())))
    }

    fn decide(&self, url: &WebhookUrl, address: Option<IpAddr>) -> Result<(), &'static str> {
        let (host, address) = (normalized(url.host()), address.map(|it| it.to_canonical()));
        match address.map_or(AddressClass::Public, class_of) {
            AddressClass::Forbidden => {
                Err("its host has a link-local, metadata or reserved address")
            }
            _ if self.allowed.iter().any(|allowed| allowed.covers(&host, address)) => Ok(()),
            AddressClass::Loopback if self.loopback => Ok(()),
            AddressClass::Loopback => {
                Err("its host is the server's own machine, which needs --webhook-loopback")
            }
            AddressClass::Private => {
                Err("its host has a private address, which needs --webhook-allow")
            }
            AddressClass::Public if url.is_https() => Ok(()),
            AddressClass::Public => Err("it must use https, unless --webhook-allow has its host"),
        }
    }
}

fn normalized(host: &str) -> String {
    host.trim_end_matches('.').to_ascii_lowercase()
}

fn is_localhost(host: &str) -> bool {
    host.rsplit('.').next() == Some("localhost")
}

fn class_of(address: IpAddr) -> AddressClass {
    match address {
        _ if address.is_loopback() => AddressClass::Loopback,
        IpAddr::V4(address) => class_of_v4(address),
        IpAddr::V6(address) => class_of_v6(address),
    }
}

fn class_of_v4(address: Ipv4Addr) -> AddressClass {
    match address.octets() {
        // The first two are the metadata services of Alibaba and Azure.
        [100, 100, 100, 200]
        | [168, 63, 129, 16]
        | [169, 254, ..]
        | [192, 0, 0, _]
        | [192, 88, 99, _]
        | [0 | 127 | 224..240, ..]
        | [255, 255, 255, 255] => AddressClass::Forbidden,
        // Clusters also use the ranges for carriers, for tests and for future use.
        [10 | 240..=255, ..]
        | [100, 64..128, ..]
        | [172, 16..32, ..]
        | [192, 168, ..]
        | [198, 18..20, ..] => AddressClass::Private,
        _ if address.is_documentation() => AddressClass::Private,
        _ => AddressClass::Public,
    }
}

fn class_of_v6(address: Ipv6Addr) -> AddressClass {
    match address.segments() {
        // NAT64 forwards to the IPv4 address at the end.
        [0x64, 0xff9b, 0, 0, 0, 0, high, low] => {
            class_of_v4(Ipv4Addr::from_bits(u32::from(high) << 16 | u32::from(low)))
        }
        // The metadata services of AWS, Oracle, Scaleway, Linode and Google; Teredo and 6to4.
        [0xfd00, 0xec2, ..]
        | [0xfd00, 0xc1, 0, 0, 0, 0, 0xa9fe, _]
        | [0xfd00, 0x42, 0, 0, 0, 0, 0, 0x42]
        | [0xfd00, 0xa9fe, 0xa9fe, ..]
        | [0xfd20, 0xce, ..]
        | [0x2001, 0..0x200, ..]
        | [0x2002, ..] => AddressClass::Forbidden,
        [0xfc00..0xfe00, ..] | [0x2001, 0xdb8, ..] => AddressClass::Private,
        [0x2000..0x3fff, ..] => AddressClass::Public,
        _ => AddressClass::Forbidden,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a URL passes without and with the setting for loopback.
    fn passes(url: &str) -> [bool; 2] {
        [false, true].map(|loopback| {
            let policy = WebhookPolicy { loopback, allowed: Vec::new() };
            WebhookUrl::parse(url).and_then(|url| policy.check(&url)).is_ok()
        })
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
    fn private_addresses_are_refused_in_every_notation() {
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
    fn a_host_name_that_resolves_to_a_private_address_is_refused() {
        let url = WebhookUrl::parse("https://example.com?a").unwrap();
        assert_eq!((url.target().as_str(), url.port()), ("/?a", 443));
        for (address, is_allowed) in [("172.32.0.1", true), ("10.0.0.1", false), ("::1", false)] {
            assert_eq!(delivers("", url.as_str(), address), is_allowed);
        }
    }

    /// Whether a subscription is accepted, and its webhook sent if the host has this address.
    fn delivers(allowed: &str, url: &str, address: &str) -> bool {
        let allowed = allowed.split_whitespace().map(|text| Allowed::parse(text).unwrap());
        let policy = WebhookPolicy { loopback: false, allowed: allowed.collect() };
        let url = WebhookUrl::parse(url).unwrap();
        policy.check(&url).and(policy.check_address(&url, address.parse().unwrap())).is_ok()
    }

    #[test]
    fn allowed_networks_and_names_get_http_and_others_do_not() {
        for (allowed, host, address, expected) in [
            ("10.0.0.0/8", "10.1.2.3:8080", "10.1.2.3", true),
            ("10.0.0.0/8", "[::ffff:10.1.2.3]", "::ffff:10.1.2.3", true),
            ("10.0.0.0/8", "hooks", "10.1.2.3", true),
            ("10.0.0.0/8", "hooks", "192.168.0.1", false),
            ("10.0.0.0/8", "example.com", "172.32.0.1", false),
            ("10.0.0.1", "10.0.0.2", "10.0.0.2", false),
            ("fd00::/8", "[fd12::1]", "fd12::1", true),
            ("Hooks.internal", "hooks.INTERNAL.", "192.168.0.1", true),
            ("hooks.internal", "a.hooks.internal", "192.168.0.1", false),
            ("*.svc.local", "a.b.svc.local", "100.64.0.1", true),
            ("*.svc.local", "asvc.local", "100.64.0.1", false),
            ("*.svc.local 0.0.0.0/0", "a.svc.local", "127.0.0.1", false),
            ("127.0.0.0/8", "localhost", "127.0.0.1", true),
            ("localhost", "localhost", "::1", true),
            ("localhost", "127.0.0.1", "127.0.0.1", false),
        ] {
            assert_eq!(delivers(allowed, &format!("http://{host}"), address), expected, "{host}");
        }
    }

    #[test]
    fn link_local_and_metadata_addresses_cannot_be_allowed() {
        let addresses = "169.254.169.254 169.254.0.1 100.100.100.200 168.63.129.16 192.0.0.192 \
            0.0.0.0 224.0.0.1 :: fe80::1 fd00:ec2::254 fd20:ce::254 ::ffff:169.254.169.254 \
            64:ff9b::a9fe:a9fe 64:ff9b::7f00:1 2002:a9fe:a9fe::";
        for address in addresses.split_whitespace() {
            assert!(!delivers("0.0.0.0/0 ::/0 hooks", "https://hooks", address), "{address}");
        }
    }

    #[test]
    fn a_malformed_element_of_the_allow_list_is_refused() {
        for text in ["", "*", "a.*", ".a", "http://a", "a:80", "10.0.0.0/33", "10.1", "a b"] {
            assert!(Allowed::parse(text).is_err(), "{text}");
        }
    }
}
