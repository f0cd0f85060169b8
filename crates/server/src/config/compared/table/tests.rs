//! The texts of released versions. A change of one breaks a rolling upgrade.

use std::collections::BTreeSet;
use std::time::Duration;

use headwater_uplink::Protocol;

use super::*;
use crate::auth::{
    ClaimCondition, JwtRules, Rules, Scope, ScopeClaim, ScopeStreamTemplate, ScopeTemplate, Source,
};
use crate::common::limits::Rate;
use crate::config::Allowed;
use crate::config::compared::{published, uplink};
use crate::config::cors::{Cors, Rule};
use crate::config::hosts::{Host, Hosts};
use crate::config::trusted_proxies::{Network, Proxies};

/// The line of each compared setting that is newer than 0.11.0, with its value in `config()`.
const LATER_LINES: &[&str] = &[];

const ADVICE: &str = "add the line of a new setting to LATER_LINES, and never change a line";

#[derive(Clone, Copy)]
enum ComparedBy {
    Uplink,
    Split,
}

/// A split compares by name, so its texts are in the order of `OF_BOTH`, and then of the alphabet.
fn lines(config: &Config, by: ComparedBy) -> Vec<String> {
    let mut texts: Vec<_> = match by {
        ComparedBy::Uplink => uplink::texts(config, Protocol::V1).collect(),
        ComparedBy::Split => {
            ROWS.iter().filter_map(|row| Some((row.name, row.split_text(config)?))).collect()
        }
    };
    let line = |(name, text): &(&str, String)| format!("{name} = {text}");
    texts.retain(|it| !LATER_LINES.contains(&line(it).as_str()));
    if matches!(by, ComparedBy::Split) {
        texts[OF_BOTH.len()..].sort();
    }
    texts.iter().map(line).collect()
}

fn config() -> Config {
    let mut rules = Rules::default();
    rules.anonymous.extend(Scope::parse("acme:read"));
    let mut config = Config {
        auth: Some(rules),
        cors: Cors::new(["acme=https://a", "*=*"].into_iter().flat_map(Rule::parse)),
        allowed_hosts: Some(Hosts::new(Host::parse("a.example"))),
        public_url: Some("https://a.example".into()),
        trusted_proxies: Proxies::new(Network::parse("10.0.0.0/8")),
        long_poll_timeout: Duration::from_millis(1500),
        sse_max_duration: Duration::from_mins(1),
        sse_keep_alive: Duration::from_millis(250),
        purge_within: Duration::from_hours(1),
        append_bytes_max: 1,
        read_page_bytes: 2,
        snapshot_bytes_max: 3,
        ..Config::default()
    };
    config.limits.rate =
        Some(Rate { per_second: 4.try_into().unwrap(), burst: 5.try_into().unwrap() });
    config.webhooks.allowed = vec![
        Allowed::Network("10.0.0.0/8".parse().unwrap()),
        Allowed::Host("a".into()),
        Allowed::Subdomains(".b".into()),
    ];
    config
}

const OF_BOTH: [&str; 6] = [
    r#"public-url = Some("https://a.example")"#,
    "long-poll-timeout = 1.5s",
    "sse-max-duration = 60s",
    "sse-keep-alive = 250ms",
    "max-append-size = 1",
    "read-page-size = 2",
];
const RATE: &str = "Some(Rate { per_second: 4, burst: 5 })";

#[test]
fn an_uplink_compares_the_released_texts() {
    let of_access = [
        "auth = true",
        "the root key = None",
        r#"anonymous = Some("acme:read")"#,
        "jwt-* = Some(None)",
        "conceal = Some(false)",
        r#"cors = Cors { buckets: {"acme": These({"https://a"})}, others: Some(Any) }"#,
        r#"allowed-hosts = Some(Hosts({"a.example"}))"#,
    ];
    let mut config = config();
    let rate = format!("max-request-rate = {RATE}");
    let expected = [&of_access[..], &OF_BOTH, &[&rate]].concat();
    assert_eq!(lines(&config, ComparedBy::Uplink), expected, "{ADVICE}");

    config.limits.user_rate = config.limits.rate.take();
    let rates = format!("max-request-rate or max-user-rate = (None, {RATE})");
    assert_eq!(lines(&config, ComparedBy::Uplink).pop(), Some(rates));
    assert_eq!([7_u8; 32].text(), format!("[{}7]", "7, ".repeat(31)), "the hash of a root key");
}

#[test]
fn a_setting_for_reads_replaces_a_text_that_older_owners_demand() {
    let name = "read-page-size or whole-reads or state-offsets";
    for (config, text) in [
        (Config { whole_reads: true, ..config() }, "(2, true, false)"),
        (Config { state_offsets: true, ..config() }, "(2, false, true)"),
    ] {
        let mut lines = lines(&config, ComparedBy::Uplink);
        lines.retain(|line| line.starts_with("read-page-size"));
        assert_eq!(lines, [format!("{name} = {text}")]);
    }
}

#[test]
fn the_level_0_11_replaces_a_text_that_older_owners_demand() {
    let with_level = Config { close_needs_create: true, ..config() };
    let mut of_uplink = lines(&with_level, ComparedBy::Uplink);
    of_uplink.retain(|line| line.starts_with("jwt-*"));
    assert_eq!(of_uplink, ["jwt-* or defaults = (Some(None), 0.11)"]);
    assert_eq!(lines(&with_level, ComparedBy::Split), lines(&config(), ComparedBy::Split));
}

#[test]
fn a_split_compares_the_released_texts() {
    let others = [
        "defaults = false",
        "insecure-peers = false",
        "max-producers = 10000",
        "max-producers of 10000 = false",
        &format!("max-request-rate = {RATE}"),
        "max-snapshot-size = 3",
        "max-user-rate = None",
        "paused = false",
        "public-metrics = false",
        "purge-within = 3600s",
        "store-delete-after = 600s",
        "tls-cert = false",
        "trusted-proxies = Proxies([Network(10.0.0.0/8)])",
        r#"webhook-allow = [Network(10.0.0.0/8), Host("a"), Subdomains(".b")]"#,
        "webhook-loopback = None",
        "webhook-proxy = false",
    ];
    assert_eq!(lines(&config(), ComparedBy::Split), [&OF_BOTH[..], &others].concat(), "{ADVICE}");
}

#[test]
fn a_split_tells_the_former_default_of_max_producers_from_the_present_one() {
    let mut pinned = config();
    pinned.limits.quotas.producers_max = Some(10_000);
    let usual = lines(&config(), ComparedBy::Split);
    let mut differences = lines(&pinned, ComparedBy::Split);
    differences.retain(|line| !usual.contains(line));
    assert_eq!(differences, ["max-producers of 10000 = true"]);
    assert_eq!(lines(&pinned, ComparedBy::Uplink), lines(&config(), ComparedBy::Uplink));
}

#[test]
fn the_rules_for_jwts_name_a_newer_setting_only_if_it_is_used() {
    let oldest = JwtRules {
        keys: Source::parse("https://x/keys"),
        keys_ca: Some("ca.pem".into()),
        audiences: ["a".into()].into(),
        issuers: ["i".into()].into(),
        conditions: BTreeSet::new(),
        iat_offset: Duration::ZERO,
        scope_claim: ScopeClaim::Standard,
        templates: Vec::new(),
        scope_streams: Vec::new(),
    };
    let start = r#"JwtRules { keys: Url("https://x/keys"), audience: "a", issuer: Some("i")"#;
    assert_eq!(oldest.text(), format!("{start} }}"));

    let without_claim = JwtRules { scope_claim: ScopeClaim::None, ..oldest };
    assert_eq!(without_claim.text(), format!("{start}, scope_claim: None }}"));

    let newest = JwtRules {
        keys: Source::parse("keys.json"),
        keys_ca: None,
        audiences: ["a".into(), "b".into()].into(),
        issuers: ["i".into(), "j".into()].into(),
        conditions: [ClaimCondition::parse("a!=b").unwrap()].into(),
        iat_offset: Duration::from_mins(5),
        scope_claim: ScopeClaim::Named("roles".into()),
        templates: vec![ScopeTemplate::parse("{org}:read").unwrap()],
        scope_streams: ["/b/{org}", "/a/{sub}"]
            .map(|it| ScopeStreamTemplate::parse(it).unwrap())
            .into(),
    };
    let expected = concat!(
        r#"JwtRules { keys: File("keys.json"), audiences: {"a", "b"}, issuers: {"i", "j"}, "#,
        r#"templates: ["{org}:read"], "#,
        r#"conditions: {ClaimCondition { claim: "a", value: "b", is_negated: true }}, "#,
        r#"iat_offset: 300s, scope_claim: Named("roles"), "#,
        r#"scope_streams: {"/a/{sub}", "/b/{org}"} }"#,
    );
    assert_eq!(newest.text(), expected);
}

#[test]
fn the_hashes_of_a_text_are_the_released_ones() {
    let shared = uplink::shared_settings(&config(), Protocol::V1);
    let of_uplink = blake3::Hash::from(shared[0].1).to_string();
    assert_eq!((&*shared[0].0, &of_uplink[..16]), ("auth", "e0b05f19e257459e"));
    let of_split = published::values(&config()).remove("paused").unwrap().pop_first().unwrap();
    assert_eq!(&of_split[..16], "082da075fced90a4");
}

#[test]
fn a_standby_that_does_not_know_a_setting_has_its_default() {
    let mut of_standby = uplink::shared_settings(&Config::default(), Protocol::V1);
    of_standby.retain(|(name, _)| name != "max-append-size");
    assert_eq!(uplink::differing(&Config::default(), Protocol::V1, &of_standby), [""; 0]);
    let in_use = Config { append_bytes_max: 1, ..Config::default() };
    assert_eq!(uplink::differing(&in_use, Protocol::V1, &of_standby), ["max-append-size"]);
}

#[test]
fn a_setting_that_replaces_a_name_differs_in_both_directions() {
    let (usual, with_level) =
        (Config::default(), Config { close_needs_create: true, ..Config::default() });
    for (owner, standby) in [(&usual, &with_level), (&with_level, &usual)] {
        let of_standby = uplink::shared_settings(standby, Protocol::V1);
        assert_eq!(uplink::differing(owner, Protocol::V1, &of_standby), ["jwt-* or defaults"]);
    }
}
