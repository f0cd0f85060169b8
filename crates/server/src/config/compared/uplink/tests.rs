use std::time::Duration;

use headwater_uplink::wire::Hello;
use headwater_uplink::{PROTOCOL, codec};

use super::*;
use crate::auth::{
    ClaimCondition, JwtRules, Rules, Scope, ScopeClaim, ScopeStreamTemplate, ScopeTemplate, Source,
};
use crate::common::limits::Rate;
use crate::config::cors::{Cors, Rule};
use crate::config::hosts::{Host, Hosts};

/// Each setting that an uplink compares has a value, and none has its default.
fn config() -> Config {
    let jwt = JwtRules {
        keys: Source::parse("https://a.example/keys"),
        keys_ca: None,
        audiences: ["a".into(), "b".into()].into(),
        issuers: ["i".into()].into(),
        conditions: [ClaimCondition::parse("a!=b").unwrap()].into(),
        iat_offset: Duration::from_mins(5),
        scope_claim: ScopeClaim::Named("roles".into()),
        templates: vec![ScopeTemplate::parse("{org}:read").unwrap()],
        scope_streams: vec![ScopeStreamTemplate::parse("/a/{sub}").unwrap()],
    };
    let mut rules = Rules { jwt: Some(jwt), conceal: true, ..Rules::default() };
    rules.anonymous.extend(Scope::parse("acme:read"));
    let mut config = Config {
        auth: Some(rules),
        cors: Cors::new(["acme=https://a", "*=*"].into_iter().flat_map(Rule::parse)),
        allowed_hosts: Some(Hosts::new(Host::parse("a.example"))),
        public_url: Some("https://a.example".into()),
        long_poll_timeout: Duration::from_millis(1500),
        sse_max_duration: Duration::from_secs(7),
        sse_keep_alive: Duration::from_millis(250),
        append_bytes_max: 1,
        read_page_bytes: 2,
        whole_reads: true,
        state_offsets: true,
        ..Config::default()
    };
    let rate = Rate { per_second: 4.try_into().unwrap(), burst: 5.try_into().unwrap() };
    (config.limits.rate, config.limits.user_rate) = (Some(rate), Some(rate));
    config
}

/// The golden file has the bytes of the messages, an empty line, and these lines. The tests of
/// `headwater-uplink` write and check the first part.
#[test]
fn each_setting_has_the_strings_of_this_protocol() {
    let line = |(name, values): (&str, Values)| {
        format!("{} {name} {values:?}\n", &blake3::Hash::from(hash(&values)).to_hex()[..16])
    };
    let lines: String = values(&config()).map(line).collect();
    let path = format!("../uplink/tests/golden/{}.txt", PROTOCOL.replace('/', "-"));
    let mut golden = std::fs::read_to_string(&path).expect("the protocol has a golden file");
    if std::env::var_os("UPDATE").is_some() && golden.ends_with("\n\n") {
        golden.push_str(&lines);
        std::fs::write(&path, &golden).unwrap();
    }
    assert_eq!(lines, golden.split_once("\n\n").unwrap().1, "raise the number of the protocol");
}

#[test]
fn each_setting_that_differs_is_named_in_both_directions() {
    let (used, unused) = (config(), Config { whole_reads: false, ..Config::default() });
    let all: Vec<_> = values(&used).map(|(name, _)| name).collect();
    assert_eq!(differing(&used, &shared_settings(&unused)), all);
    assert_eq!(differing(&unused, &shared_settings(&used)), all);
    assert_eq!(differing(&used, &shared_settings(&used)), [""; 0]);
}

#[test]
fn a_setting_that_a_standby_does_not_send_differs() {
    let mut of_standby = shared_settings(&Config::default());
    of_standby.retain(|(name, _)| name != "conceal");
    assert_eq!(differing(&Config::default(), &of_standby), ["conceal"]);
}

#[test]
fn the_settings_fit_into_a_hello() {
    let (settings, uptime, mut bytes) = (shared_settings(&config()), Duration::MAX, Vec::new());
    let hello = Hello { member: u128::MAX, proof: [0; 32], settings, access: None, uptime };
    codec::encode(&hello, &mut bytes).unwrap();
    assert!(bytes.len() < codec::HELLO_BYTES_MAX / 2);
}
