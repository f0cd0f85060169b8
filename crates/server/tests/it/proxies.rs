//! Clients behind a proxy: who they are, and where they think that they are.

use std::num::NonZeroU32;

use headwater_server::config::Config;
use headwater_server::forwarded::{Network, Proxies};
use headwater_server::limits::Rate;

use crate::support::{Headwater, get, put};

/// A server that lets each client ask twice, and believes the proxy at 127.0.0.2 alone.
fn behind_a_proxy(config: &mut Config) {
    let number = |n| NonZeroU32::new(n).unwrap();
    config.limits.rate = Some(Rate { per_second: number(1), burst: number(2) });
    config.trusted_proxies = Proxies::new([Network::parse("127.0.0.2").unwrap()]);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs the address 127.0.0.2")]
fn each_client_of_a_trusted_proxy_is_limited_for_itself() {
    let server = Headwater::with(behind_a_proxy);
    let mut proxy = server.connect_from([127, 0, 0, 2]);
    for client in 1..=20 {
        // What a client says before its proxy does makes it nobody else.
        let request = get("/demo").header("X-Forwarded-For", format!("6.6.6.6, 192.0.2.{client}"));
        proxy.round(&request).expect(200);
        proxy.round(&request).expect(200);
    }
    let one = get("/demo").header("Forwarded", "for=192.0.2.77");
    let limited = (0..100).any(|_| proxy.round(&one).status == 429);
    assert!(limited, "a client of the proxy is limited");
}

#[test]
fn x_forwarded_for_from_an_untrusted_peer_does_not_evade_the_rate_limit() {
    let server = Headwater::with(behind_a_proxy);
    let mut client = server.connect();
    let limited = (0..100).any(|n| {
        let request = get("/demo").header("X-Forwarded-For", format!("192.0.2.{n}"));
        client.round(&request).status == 429
    });
    assert!(limited, "it is one client, whatever it says");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs the address 127.0.0.2")]
fn a_location_is_where_the_client_asked_the_proxy() {
    let server = Headwater::with(|config| {
        behind_a_proxy(config);
        config.limits.rate = None;
    });
    let create = |path: &str| {
        put(path)
            .header("Content-Type", "text/plain")
            .header("X-Forwarded-Proto", "https")
            .header("X-Forwarded-Host", "streams.example.test")
    };
    let mut proxy = server.connect_from([127, 0, 0, 2]);
    let created = proxy.round(&create("/demo/a")).expect(201);
    assert_eq!(created.need("location"), "https://streams.example.test/demo/a");
    let created = server.send(create("/demo/b")).expect(201);
    assert_eq!(created.need("location"), format!("http://{}/demo/b", server.host()));
}
