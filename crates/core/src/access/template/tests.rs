use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

use super::*;
use crate::access::{Scopes, Subject};
use crate::ids::StreamName;

fn template(text: &str) -> ScopeTemplate {
    ScopeTemplate::parse(text).unwrap()
}

/// The scope for a token that has this value in all claims.
fn expand(text: &str, value: &str) -> Option<String> {
    template(text).expand(|_| Some(value)).map(|scope| scope.to_string())
}

#[test]
fn a_value_becomes_part_of_the_name_as_it_is() {
    for (text, value, scope) in [
        ("demo/{sub}.*:read,append", "auth0|123", "demo/auth0|123.*:read,append"),
        ("/users/{sub}/*:read", "ada@example.com", "/users/ada@example.com/*:read"),
        ("demo/{sub}:read", "*", "demo/%2A:read"),
        ("demo/{sub}.*:read", "a%2Fb", "demo/a%252Fb.*:read"),
        ("demo/{sub}.*:read", "a:admin *", "demo/a%3Aadmin%20%2A.*:read"),
        ("demo/{sub}.*:read", "{sub}", "demo/{sub}.*:read"),
        ("demo/%7B{custom:id}%7D*:read", "7", "demo/{7}*:read"),
        ("{https://example.com/org}:admin", "acme", "acme:admin"),
        ("org-{org}/{sub}.*:read", "a", "org-a/a.*:read"),
        ("news:read", "", "news:read"),
        ("*:read", "", "*:read"),
    ] {
        assert_eq!(expand(text, value).as_deref(), Some(scope), "{text}");
    }
}

#[test]
fn an_unfit_value_grants_nothing() {
    assert_eq!(template("demo/{sub}.*:read").expand(|_| None), None);
    for (text, value) in [
        ("demo/{sub}.*:read", ""),
        ("demo/{sub}.*:read", "a.b"),
        ("demo/{sub}%2E*:read", "a.b"),
        ("demo/{sub}-*:read", "a-b"),
        ("demo/{sub}.*:read", "a/b"),
        ("demo/{sub}.*:read", &"\u{e9}".repeat(100)),
        ("demo/{sub}:read", "a:b"),
        ("demo/{sub}:read", "streams"),
        ("/users/{sub}:read", ".."),
        ("{org}:read", "*"),
        ("{org}:read", "Acme"),
        ("{org}:read", "%61cme"),
        ("{org}:read", "acme/a"),
        ("{org}/*:read", "-"),
    ] {
        assert_eq!(expand(text, value), None, "{text} with {value}");
    }
}

#[test]
fn a_template_that_is_malformed_or_cannot_keep_values_apart_is_refused() {
    for (text, reason) in [
        ("demo/{sub}*:read", "delimiter"),
        ("demo/{org}{sub}:read", "delimiter"),
        ("{org}*:read", "delimiter"),
        ("demo/{sub:read", "braces"),
        ("demo/sub}:read", "braces"),
        ("demo/{}:read", "braces"),
        ("demo/{ sub }:read", "braces"),
        ("demo/{{sub}}:read", "braces"),
        ("demo/*.{sub}:read", "star"),
        ("demo/{sub}", "PATTERN:ACTION"),
        ("demo/{sub}:{role}", "an action"),
        ("{org}-*:read", "a pattern"),
        ("DEMO/{sub}:read", "a pattern"),
        ("demo/{sub}/*:read", "no stream"),
        ("/users//{sub}/*:read", "no stream"),
        (&format!("demo/{{{}}}:read", "x".repeat(SCOPE_BYTES_MAX)), "512"),
    ] {
        let rule = ScopeTemplate::parse(text).unwrap_err().rule;
        assert!(rule.contains(reason), "{text}: {rule}");
    }
}

#[test]
fn templates_overlap_if_they_give_one_stream_to_different_values() {
    let same_claim = Some(Overlap::SameClaim("sub"));
    for (one, other, overlap) in [
        ("demo/{sub}.*", "demo/{sub}-*", same_claim),
        ("demo/{sub}.*", "demo/{sub}", same_claim),
        ("demo/{sub}.*", "demo/inbox-{sub}", same_claim),
        ("/{sub}/*", "/users/{sub}/*", same_claim),
        ("{sub}", "user-{sub}", same_claim),
        ("demo/{sub}.*", "demo/{team}.*", Some(Overlap::OtherClaims)),
        ("demo/{sub}.*", "{org}", Some(Overlap::OtherClaims)),
        ("demo/{sub}.*", "org-{org}", None),
        ("demo/{sub}.*", "demo/{sub}.inbox", None),
        ("demo/{sub}.*", "demo/.inbox-{sub}", None),
        ("demo/{sub}.in", "demo/{sub}-out", None),
        ("demo/{sub}.*", "/users/{sub}/*", None),
        ("demo/{sub}.*", "{org}/{sub}.*", None),
        ("demo/{sub}.*", "demo", None),
        ("/users/{sub}", "/users/{sub}/*", None),
        ("{org}", "{org}/{sub}.*", None),
    ] {
        let [one, other] = [one, other].map(|pattern| template(&format!("{pattern}:read")));
        assert_eq!([one.overlap(&other), other.overlap(&one)], [overlap; 2], "{one} {other}");
    }
}

/// Templates of few characters, so that they often overlap. Refused ones are left out.
fn templates() -> impl Strategy<Value = ScopeTemplate> {
    let start = select(vec!["demo/", "demo/", "/", "demo", "demo{org}/"]);
    let piece = select(vec!["{sub}", "{sub}", "{org}", ".", "-", "/", "a", "%2A"]);
    let parts = (start, prop::collection::vec(piece, 1..5), select(vec!["", "*"]));
    parts.prop_filter_map("refused", |(start, pieces, star)| {
        ScopeTemplate::parse(&format!("{start}{}{star}:read", pieces.concat())).ok()
    })
}

/// The values of `sub` and `org`.
#[derive(Debug, Clone)]
struct Token([String; 2]);

impl Token {
    fn get(&self, claim: &str) -> &str {
        &self.0[usize::from(claim == "org")]
    }
}

fn tokens() -> impl Strategy<Value = Vec<Token>> {
    let piece = select(vec!["a", "a", "a", "a", "a", "a", "-", "-", ".", "/", "*", "%61", ":"]);
    let value = prop::collection::vec(piece, 1..4).prop_map(|pieces| pieces.concat());
    prop::collection::vec([value.clone(), value].prop_map(Token), 24)
}

/// The scope that a token has by a template.
struct Grant<'a> {
    template: &'a ScopeTemplate,
    token: &'a Token,
    scope: Scope,
    /// The shortest name that the scope matches. If two scopes share a stream, one of them matches
    /// that of the other.
    shortest: StreamName,
}

impl<'a> Grant<'a> {
    fn new(template: &'a ScopeTemplate, token: &'a Token) -> Option<Self> {
        let scope = template.expand(|claim| Some(token.get(claim)))?;
        let text = scope.to_string();
        let pattern = text.strip_suffix(":read")?.trim_end_matches('*');
        let name = percent_decode_str(pattern).decode_utf8_lossy();
        let slash = if name.contains('/') { "" } else { "/" };
        let shortest = StreamName::from_stored(&format!("{name}{slash}"))?;
        Some(Self { template, token, scope, shortest })
    }

    fn uses(&self, claim: &str) -> bool {
        self.template.to_string().contains(&format!("{{{claim}}}"))
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 1_500,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    /// For each template, and for each pair that a server starts with.
    #[test]
    fn different_values_never_share_a_stream(
        mut templates in prop::collection::vec(templates(), 2),
        tokens in tokens(),
    ) {
        if matches!(templates[0].overlap(&templates[1]), Some(Overlap::SameClaim(_))) {
            templates.pop();
        }
        let grants = |token| templates.iter().filter_map(move |it| Grant::new(it, token));
        let grants: Vec<Grant<'_>> = tokens.iter().flat_map(grants).collect();
        for one in &grants {
            let shares = |other: &&Grant<'_>| {
                one.scope.allows(Action::Read, Subject::Stream(&other.shortest))
            };
            for other in grants.iter().filter(shares) {
                let both_use = |claim: &&str| one.uses(claim) && other.uses(claim);
                for claim in ["sub", "org"].into_iter().filter(both_use) {
                    let values = [one, other].map(|grant| grant.token.get(claim));
                    prop_assert_eq!(values[0], values[1], "{} and {}", one.scope, other.scope);
                }
            }
        }
    }
}

fn scope_stream(text: &str) -> ScopeStreamTemplate {
    ScopeStreamTemplate::parse(text).unwrap()
}

#[test]
fn a_template_of_a_scope_stream_names_one_stream() {
    for bad in ["", "demo", "{org}", "demo/{sub}.*", "demo/{sub}:read", "demo/{a}{b}", "demo/a/{b}"]
    {
        assert!(ScopeStreamTemplate::parse(bad).is_err(), "{bad}");
    }
    for (text, value, name) in [
        ("demo/scopes.{sub}", "auth0|1.2", Some("demo/scopes.auth0|1.2")),
        ("demo/scopes.{sub}", "a:b", None),
        ("demo/scopes.{sub}~", "a:b", Some("demo/scopes.a:b~")),
        ("/scopes/{custom:id}", "*", Some("/scopes/*")),
        ("/scopes/{sub}", "a/b", None),
        ("{org}/scopes", "acme", Some("acme/scopes")),
        ("demo/everybody", "", Some("demo/everybody")),
    ] {
        let expanded = scope_stream(text).expand(|_| Some(value));
        assert_eq!(expanded.as_ref().map(StreamName::key), name, "{text}");
        assert!(expanded.is_none_or(|name| scope_stream(text).can_name(&name)), "{text}");
    }
    for other in
        ["demo/scopes.", "demo/scopes", "demo2/scopes.a", "demo/scopes.a:b", "/demo/scopes.a"]
    {
        let name = StreamName::from_stored(other).unwrap();
        assert!(!scope_stream("demo/scopes.{sub}").can_name(&name), "{other}");
    }
}

#[test]
fn templates_of_scope_streams_overlap_if_they_can_name_one_stream() {
    for (one, other, overlaps) in [
        ("demo/scopes.{sub}", "demo/scopes.team.{org}", true),
        ("demo/scopes.{sub}", "demo/scopes.{sub}", true),
        ("demo/scopes.{sub}", "demo/scopes.all", true),
        ("demo/scopes.{sub}", "{org}/scopes.{sub}", true),
        ("demo/scopes.user.{sub}", "demo/scopes.team.{org}", false),
        ("demo/scopes.{sub}", "demo2/scopes.{sub}", false),
        ("{org}/scopes.{sub}", "/scopes.{sub}", false),
    ] {
        let [one, other] = [one, other].map(scope_stream);
        assert_eq!([one.overlaps(&other), other.overlaps(&one)], [overlaps; 2], "{one} {other}");
    }
}

#[test]
fn admin_on_a_scope_stream_needs_admin_on_its_whole_bucket() {
    for (stream, templates, anonymous, is_refused) in [
        ("demo/scopes.{sub}", "demo/scopes.{sub}:admin", "", true),
        ("demo/scopes.{sub}", "demo/{sub}.*:admin", "", true),
        ("demo/scopes.{sub}", "demo/*:admin", "", false),
        ("demo/scopes.{sub}", "{org}:admin demo/s*:admin", "", true),
        ("demo/scopes.{sub}", "", "demo/scopes.ada:admin", true),
        ("demo/scopes.{sub}", "demo:admin", "demo/s*:admin", true),
        ("/scopes/{sub}", "/{sub}/*:admin", "", true),
        ("demo/scopes.{sub}", "demo/{sub}.*:read,append,create", "demo:append", false),
        ("demo/scopes.{sub}", "demo/users.{sub}.*:admin other/*:admin", "demo/a:admin", false),
        ("demo/scopes.{sub}", "demo:admin demo/{sub}.*:admin", "", false),
        ("demo/scopes.{sub}", "demo/{sub}.*:admin", "*:admin", false),
        ("{org}/scopes.{sub}", "{org}:admin {org}/{sub}.*:admin", "", false),
        ("/scopes/{sub}", "/*:admin", "", false),
    ] {
        let parsed: Vec<_> = templates.split_whitespace().map(template).collect();
        let found = scope_stream(stream).partial_admin(&parsed, &Scopes::parse(anonymous).unwrap());
        assert_eq!(found.is_some(), is_refused, "{stream}, {templates}, {anonymous}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn each_scope_stream_is_recognized_by_its_own_template_and_overlaps_with_the_others(
        templates in prop::collection::vec(templates(), 4),
        tokens in tokens(),
    ) {
        let parse = |it: &ScopeTemplate| {
            ScopeStreamTemplate::parse(it.text.trim_end_matches(":read").trim_end_matches('*')).ok()
        };
        let templates: Vec<_> = templates.iter().filter_map(parse).collect();
        for one in &templates {
            for name in tokens.iter().filter_map(|it| one.expand(|claim| Some(it.get(claim)))) {
                prop_assert!(one.can_name(&name) && one.can_be_in(name.bucket_str()));
                let mut naming = templates.iter().filter(|other| other.can_name(&name));
                prop_assert!(naming.all(|other| one.overlaps(other)));
            }
        }
    }
}
