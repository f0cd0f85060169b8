//! Nearby clients get uncompressed responses. On one machine or in a private network, compression
//! takes both sides more time than the smaller response saves.

use std::net::IpAddr;

use headwater_core::wire::headers::Fields;
use http::request::Parts;
use http::{HeaderName, Version, header};

use crate::config::Config;
use crate::config::trusted_proxies::Proxies;
use crate::http::request::client::Peer;

/// Removes `Accept-Encoding` from the request of a nearby client, unless it refuses `identity`. So
/// all handlers follow this decision, and so does an owner to which a standby proxies the request.
pub(crate) fn skip_compression_if_nearby(config: &Config, peer: Option<Peer>, head: &mut Parts) {
    if head.headers.contains_key(header::ACCEPT_ENCODING)
        && !config.compress_nearby
        && config.scheme() == "http"
        && peer.is_some_and(|peer| is_nearby(peer.address(), &config.trusted_proxies, head))
        && Fields::of(&head.headers).accepted_codings().identity
    {
        head.headers.remove(header::ACCEPT_ENCODING);
    }
}

fn is_nearby(peer: IpAddr, proxies: &Proxies, head: &Parts) -> bool {
    let peer = peer.to_canonical();
    is_private(peer)
        && !proxies.trust(peer)
        // By default, nginx adds no header. Before 1.29.7, it forwards requests with HTTP/1.0.
        && head.version > Version::HTTP_10
        && !head.headers.keys().any(shows_distance)
}

fn is_private(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => address.is_loopback() || address.is_private(),
        IpAddr::V6(address) => address.is_loopback() || address.is_unique_local(),
    }
}

/// Whether a header comes from a proxy or a browser, whose user may be anywhere.
fn shows_distance(name: &HeaderName) -> bool {
    let name = name.as_str();
    matches!(name, "forwarded" | "via" | "x-real-ip" | "origin" | "sec-fetch-site")
        || name.starts_with("x-forwarded-")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::trusted_proxies::Network;

    #[test]
    fn only_loopback_and_private_addresses_are_nearby() {
        let (head, ()) = http::Request::new(()).into_parts();
        for address in ["127.0.0.2", "10.1.2.3", "172.31.0.1", "::1", "fd00::1", "::ffff:10.0.0.1"]
        {
            assert!(is_nearby(address.parse().unwrap(), &Proxies::default(), &head), "{address}");
        }
        // VPNs and mobile networks use 100.64.0.0/10.
        for address in ["192.0.2.7", "172.32.0.1", "100.64.0.1", "2001:db8::1", "::ffff:192.0.2.7"]
        {
            assert!(!is_nearby(address.parse().unwrap(), &Proxies::default(), &head), "{address}");
        }
    }

    #[test]
    fn a_trusted_proxy_is_never_nearby() {
        let (head, ()) = http::Request::new(()).into_parts();
        let proxies = Proxies::new([Network::parse("10.0.0.0/24").unwrap()]);
        let addresses = ["10.0.0.7", "::ffff:10.0.0.7", "10.0.1.7"];
        let nearby = addresses.map(|address| is_nearby(address.parse().unwrap(), &proxies, &head));
        assert_eq!(nearby, [false, false, true]);
    }
}
