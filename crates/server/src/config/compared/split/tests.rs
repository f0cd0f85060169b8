use super::*;
use crate::auth::{
    ClaimCondition, JwtRules, RootKey, Rules, Scope, ScopeClaim, ScopeStreamTemplate,
    ScopeTemplate, Source,
};
use crate::config::cors::{Cors, Rule};
use crate::config::hosts::{Host, Hosts};

/// The settings for words such as `auth anonymous=acme:read`. Each word on JWTs turns them on.
fn config(words: &str) -> Config {
    let mut config = Config { whole_reads: false, ..Config::default() };
    config.store.forward_moved = false;
    for word in words.split_whitespace() {
        match word.split_once('=').unwrap_or((word, "")) {
            ("cors", rule) => config.cors = Cors::new(Rule::parse(rule)),
            ("host", host) => config.allowed_hosts = Some(Hosts::new(Host::parse(host))),
            ("whole-reads", _) => config.whole_reads = true,
            ("state-offsets", _) => config.state_offsets = true,
            ("forward", _) => config.store.forward_moved = true,
            (name, value) => set_access(config.auth.get_or_insert_default(), name, value),
        }
    }
    config
}

fn set_access(rules: &mut Rules, name: &str, value: &str) {
    match name {
        "auth" => {}
        "anonymous" => rules.anonymous.extend([Scope::parse(value).unwrap()]),
        "conceal" => rules.conceal = true,
        "root" => rules.root = RootKey::new(&value.repeat(32)),
        "keys" => jwt(rules).keys = Source::parse(value),
        "aud" => jwt(rules).audiences.extend([value.to_owned()]),
        "iss" => jwt(rules).issuers.extend([value.to_owned()]),
        "require" => jwt(rules).conditions.extend([ClaimCondition::parse(value).unwrap()]),
        "claim" => jwt(rules).scope_claim = ScopeClaim::parse(value).unwrap(),
        "scope" => jwt(rules).templates.push(ScopeTemplate::parse(value).unwrap()),
        "stream" => jwt(rules).scope_streams.push(ScopeStreamTemplate::parse(value).unwrap()),
        _ => panic!("unknown word {name}"),
    }
}

fn jwt(rules: &mut Rules) -> &mut JwtRules {
    rules.jwt.get_or_insert_with(JwtRules::minimal)
}

fn node(words: &str) -> RunningNode {
    RunningNode { url: "http://new".into(), settings: Some(published::values(&config(words))) }
}

fn compare<'a>(source: &str, nodes: &'a [RunningNode]) -> Comparison<'a> {
    Comparison::new(&config(source), nodes, &[BucketId::parse("acme").unwrap()].into())
}

#[test]
fn a_target_that_admits_more_is_reported_and_one_that_admits_less_is_noted() {
    for (strict, weak, setting) in [
        ("auth", "", "auth"),
        ("keys=k", "", "auth"),
        ("auth", "anonymous=acme/a:read", "anonymous"),
        ("auth", "anonymous=*:read", "anonymous"),
        ("anonymous=acme:read", "anonymous=acme:read,append", "anonymous"),
        ("anonymous=acme/ab*:read", "anonymous=acme/a*:read", "anonymous"),
        ("anonymous=acme/a:read", "anonymous=acme/a*:read", "anonymous"),
        ("anonymous=acme:admin", "anonymous=*:admin", "anonymous"),
        ("auth", "keys=k", "jwt-keys"),
        ("claim=none", "keys=k", "jwt-scope-claim"),
        ("claim=scp", "keys=k", "jwt-scope-claim"),
        ("aud=a", "aud=a aud=b", "jwt-audience"),
        ("iss=a", "keys=k", "jwt-issuer"),
        ("iss=a", "iss=a iss=b", "jwt-issuer"),
        ("require=a=1 require=b!=2", "require=a=1", "jwt-require"),
        ("scope=acme/{sub}.*:read", "scope=acme:read", "jwt-scope"),
        ("scope={org}/{sub}.*:read", "scope={org}/*:read", "jwt-scope"),
        ("scope={org}:read", "scope={org}:admin", "jwt-scope"),
        ("host=a.example", "", "allowed-hosts"),
        ("cors=*=https://a.example", "cors=globex=https://a.example", "cors"),
    ] {
        let weaker: Vec<_> = compare(strict, &[node(weak)]).weaker.into_keys().collect();
        assert_eq!(weaker, [setting], "{strict} to {weak}");
        assert_is_only_noted(weak, strict, setting);
        assert_eq!(compare(weak, &[node(weak)]).weaknesses(), None);
        assert_eq!(compare(weak, &[node(weak)]).notes(), [""; 0]);
    }
}

#[test]
fn a_weaker_target_is_refused_with_and_without_forwarding() {
    let is_refused =
        |source: &str, target: &str| compare(source, &[node(target)]).objection().is_some();
    for (source, target) in [
        ("auth", ""),
        ("auth", "anonymous=*:admin"),
        ("claim=none", "keys=k"),
        ("claim=none", "claim=scope"),
        ("auth", "anonymous=*:read"),
        ("auth", "anonymous=acme:admin"),
        ("auth", "keys=k"),
        ("aud=a iss=a require=a=1", "aud=b iss=b"),
        ("host=a.example cors=*=https://a.example", ""),
    ] {
        assert!(is_refused(source, target), "{source} to {target}");
        assert!(is_refused(&format!("{source} forward"), target), "{source} to {target}");
        assert!(is_refused(source, &format!("{target} forward")), "{source} to {target}");
    }
}

#[test]
fn a_difference_that_opens_no_moving_bucket_is_only_noted() {
    for (source, target, setting) in [
        ("root=a", "root=b", "root-key"),
        ("conceal", "auth", "conceal"),
        ("keys=k", "keys=/etc/k", "jwt-keys"),
        ("auth", "claim=none", "jwt-keys"),
        ("auth", "anonymous=globex:read", "anonymous"),
        ("anonymous=acme:read", "anonymous=*:read", "anonymous"),
        ("anonymous=*:admin", "", "auth"),
        ("keys=k", "scope=globex/{sub}:read", "jwt-scope"),
        ("auth host=a.example", "auth", "allowed-hosts"),
        ("host=a.example", "host=b.example", "allowed-hosts"),
        ("auth cors=*=https://a.example", "auth", "cors"),
        ("cors=globex=https://a.example", "", "cors"),
    ] {
        assert_is_only_noted(source, target, setting);
    }
}

fn assert_is_only_noted(source: &str, target: &str, setting: &str) {
    let nodes = [node(target)];
    let comparison = compare(source, &nodes);
    assert_eq!(comparison.weaknesses(), None, "{source} to {target}");
    let note = format!("--{setting} differs from that of this cluster at http://new");
    assert_eq!(comparison.notes(), [note]);
}

#[test]
fn the_settings_for_reads_are_noted() {
    for setting in ["whole-reads", "state-offsets"] {
        assert_is_only_noted(setting, "", setting);
        assert_is_only_noted("", setting, setting);
    }
}

#[test]
fn each_difference_in_the_scope_streams_is_weaker() {
    let all = ["", "stream=acme/a.{sub}", "stream=acme/b.{sub}", "stream=globex/a.{sub}"];
    for (source, target) in all.into_iter().flat_map(|one| all.map(|other| (one, other))) {
        let nodes = [node(&format!("claim=none {target}"))];
        let comparison = compare(&format!("claim=none {source}"), &nodes);
        assert_eq!(comparison.notes(), [""; 0]);
        let weaker: Vec<_> = comparison.weaker.into_keys().collect();
        assert_eq!(weaker, Vec::from_iter((source != target).then_some("jwt-scope-stream")));
    }
    let both = "claim=none stream=acme/a.{sub}";
    let weaker = compare(both, &[node(&format!("{both} aud=other"))]).weaknesses().unwrap();
    assert!(weaker.contains("--jwt-audience"), "{weaker}");
}

#[test]
fn a_node_without_published_settings_is_refused() {
    let nodes = [node("auth forward"), RunningNode { url: "http://other".into(), settings: None }];
    let comparison = compare("auth", &nodes);
    assert!(comparison.objection().unwrap().contains("http://other are unknown"));
    assert!(note_on_forwarding(nodes.iter()).unwrap().contains("not set at http://other:"));
    assert_eq!(note_on_forwarding(nodes[..1].iter()), None);
}

#[test]
fn no_secret_is_published() {
    let config = config("root=a keys=https://idp.example/?secret require=a=secret");
    let hash = config.auth.as_ref().unwrap().root.unwrap().0.0;
    let text = format!("{:?}", published::values(&config));
    for secret in ["secret".to_owned(), blake3::Hash::from(hash).to_string(), format!("{hash:?}")] {
        assert!(!text.contains(&secret));
    }
}
