//! Finds the settings with which a target admits requests that the source refuses.

use std::collections::{BTreeMap, BTreeSet};

use headwater_core::access::{Action, Scope, ScopeTemplate, Scopes, Subject};
use headwater_core::ids::BucketId;

use super::published::{
    ALLOWED_HOSTS, ANONYMOUS, AUTH, CLOSE_NEEDS_CREATE, CORS, DEFAULTS, JWT_AUDIENCE, JWT_ISSUER,
    JWT_KEYS, JWT_REQUIRE, JWT_SCOPE, JWT_SCOPE_CLAIM, JWT_SCOPE_STREAM, Settings,
};
use crate::config::cors::{Cors, OriginDecision, Rule};

/// Their names. Only the moving `buckets` and the routes of the operator count.
pub(super) fn settings(
    source: Settings<'_>,
    target: Settings<'_>,
    buckets: &BTreeSet<BucketId>,
) -> Vec<&'static str> {
    let sides = Sides { source, target, buckets };
    let checks = sides
        .without_credential()
        .into_iter()
        .chain(sides.with_jwt())
        .chain([sides.closing(), sides.scope_streams()]);
    checks.filter_map(|(name, is_weaker)| is_weaker.then_some(name)).collect()
}

/// A setting, and whether the target protects less with it.
type Check = (&'static str, bool);

struct Sides<'a> {
    source: Settings<'a>,
    target: Settings<'a>,
    buckets: &'a BTreeSet<BucketId>,
}

impl Sides<'_> {
    fn without_credential(&self) -> [Check; 3] {
        let before = anonymous(self.source);
        let after = anonymous(self.target);
        let grants_more = after.iter().any(|scope| exceeds(scope, &before, self.buckets));

        // Hosts and origins keep other sites' pages from the buckets that need no credential.
        let open: Vec<_> = self.buckets.iter().filter(|id| after.touch_within(id)).collect();
        let drops_hosts = self.source.is_set(ALLOWED_HOSTS) && !self.target.is_set(ALLOWED_HOSTS);
        let limited_before = limits_origins(self.source);
        let limited_after = limits_origins(self.target);
        [
            (if self.target.is_set(AUTH) { ANONYMOUS } else { AUTH }, grants_more),
            (ALLOWED_HOSTS, drops_hosts && !open.is_empty()),
            (CORS, open.iter().any(|bucket| limited_before(bucket) && !limited_after(bucket))),
        ]
    }

    /// Whether `append` alone would close a stream. That is no change if everybody has `create`.
    fn closing(&self) -> Check {
        let drops_rule =
            self.source.is_set(CLOSE_NEEDS_CREATE) && !self.target.is_set(CLOSE_NEEDS_CREATE);
        let before = anonymous(self.source);
        let is_guarded = |bucket| !before.allow(Action::Create, Subject::Listing(bucket, ""));
        (DEFAULTS, drops_rule && self.buckets.iter().any(is_guarded))
    }

    /// A further template makes ordinary streams grant scopes. A missing one lets ordinary keys
    /// write streams that grant them again when the template returns.
    fn scope_streams(&self) -> Check {
        (JWT_SCOPE_STREAM, self.source.get(JWT_SCOPE_STREAM) != self.target.get(JWT_SCOPE_STREAM))
    }

    fn with_jwt(&self) -> Vec<Check> {
        let Self { source, target, .. } = *self;
        let is_source_open = anonymous(source).allow(Action::Admin, Subject::Node);
        let tokens_grant = target.is_set(JWT_SCOPE_CLAIM) || self.templates_exceed(&[]);
        if is_source_open || !tokens_grant {
            return Vec::new();
        }
        if !source.is_set(JWT_KEYS) {
            return vec![(JWT_KEYS, true)];
        }
        let adds = |name| target.values(name).any(|value| !source.get(name).contains(value));
        let adds_issuers = adds(JWT_ISSUER) || !target.is_set(JWT_ISSUER);
        vec![
            (JWT_AUDIENCE, adds(JWT_AUDIENCE)),
            (JWT_ISSUER, source.is_set(JWT_ISSUER) && adds_issuers),
            (JWT_REQUIRE, !source.get(JWT_REQUIRE).is_subset(target.get(JWT_REQUIRE))),
            (JWT_SCOPE, self.templates_exceed(&templates(source))),
            (JWT_SCOPE_CLAIM, adds(JWT_SCOPE_CLAIM)),
        ]
    }

    /// Whether a template of the target grants more than the `known` ones. Each is tried on a token
    /// that has only its claims, with values that no setting contains.
    fn templates_exceed(&self, known: &[ScopeTemplate]) -> bool {
        templates(self.target).iter().filter(|template| !known.contains(template)).any(|template| {
            let values = (0..).map(|number| format!("q7z{number}x9"));
            let token: BTreeMap<_, _> = template.claims().zip(values).collect();
            let claim = |name: &str| token.get(name).map(String::as_str);
            let Some(scope) = template.expand(claim) else { return true };
            let mut before = anonymous(self.source);
            before.extend(known.iter().filter_map(|other| other.expand(claim)));
            if template.has_claim_in_bucket() {
                exceeds(&scope, &before, &scope.bucket().into_iter().collect())
            } else {
                exceeds(&scope, &before, self.buckets)
            }
        })
    }
}

fn exceeds(scope: &Scope, before: &Scopes, buckets: &BTreeSet<BucketId>) -> bool {
    if scope.allows(Action::Admin, Subject::Node) {
        return !before.allow(Action::Admin, Subject::Node);
    }
    buckets.iter().any(|bucket| !before.include_within(scope, bucket))
}

/// What a request without a credential may do. Scopes that this release cannot read may allow all.
fn anonymous(settings: Settings<'_>) -> Scopes {
    let parsed: Result<_, _> =
        settings.get(ANONYMOUS).iter().map(|text| Scope::parse(text)).collect();
    parsed.and_then(Scopes::new).ok().filter(|_| settings.is_set(AUTH)).unwrap_or_else(Scopes::all)
}

fn templates(settings: Settings<'_>) -> Vec<ScopeTemplate> {
    settings.get(JWT_SCOPE).iter().filter_map(|text| ScopeTemplate::parse(text).ok()).collect()
}

fn limits_origins(settings: Settings<'_>) -> impl Fn(&BucketId) -> bool {
    let cors = Cors::new(settings.get(CORS).iter().filter_map(|text| Rule::parse(text).ok()));
    move |bucket| cors.decide(Some(bucket), None) != OriginDecision::Any
}
