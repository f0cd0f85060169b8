//! For each setting that can admit more: whether the target of a split admits requests with it that
//! the source refuses. Only the moving buckets and the routes of the operator count.

use std::collections::{BTreeMap, BTreeSet};

use headwater_core::access::{Action, Scope, ScopeTemplate, Scopes, Subject};
use headwater_core::ids::BucketId;

use super::values::Settings;
use crate::config::cors::{Cors, OriginDecision, Rule};

/// The settings on both sides of a split.
#[derive(Clone, Copy)]
pub(super) struct Sides<'a> {
    /// The setting in question.
    pub(super) name: &'static str,
    pub(super) source: Settings<'a>,
    pub(super) target: Settings<'a>,
    pub(super) buckets: &'a BTreeSet<BucketId>,
}

pub(super) fn auth(sides: Sides<'_>) -> bool {
    !sides.target.is_set("auth") && sides.needs_fewer_credentials()
}

pub(super) fn anonymous(sides: Sides<'_>) -> bool {
    sides.target.is_set("auth") && sides.needs_fewer_credentials()
}

pub(super) fn hosts(sides: Sides<'_>) -> bool {
    sides.is_dropped() && sides.open_buckets().next().is_some()
}

pub(super) fn origins(sides: Sides<'_>) -> bool {
    let (limited_before, limited_after) =
        (limits_origins(sides.source), limits_origins(sides.target));
    sides.open_buckets().any(|bucket| limited_before(bucket) && !limited_after(bucket))
}

/// A further template makes ordinary streams grant scopes. A missing one lets ordinary keys write
/// streams that grant them again when the template returns.
pub(super) fn scope_streams(Sides { name, source, target, .. }: Sides<'_>) -> bool {
    source.get(name) != target.get(name)
}

/// Whether only the target accepts JWTs.
pub(super) fn jwt_keys(sides: Sides<'_>) -> bool {
    sides.jwts_can_gain() && !sides.source.is_set("jwt-keys")
}

/// For a setting of JWTs of which each further value admits more.
pub(super) fn jwt_values(sides: Sides<'_>) -> bool {
    sides.has_jwts_on_both() && sides.adds_values()
}

pub(super) fn jwt_issuers(sides: Sides<'_>) -> bool {
    let admits_more = sides.source.is_set(sides.name) && sides.adds_values() || sides.is_dropped();
    sides.has_jwts_on_both() && admits_more
}

pub(super) fn jwt_conditions(sides @ Sides { name, source, target, .. }: Sides<'_>) -> bool {
    sides.has_jwts_on_both() && !source.get(name).is_subset(target.get(name))
}

pub(super) fn jwt_templates(sides: Sides<'_>) -> bool {
    sides.has_jwts_on_both() && sides.templates_exceed(&templates(sides.source))
}

impl<'a> Sides<'a> {
    /// Whether only the source has the setting.
    fn is_dropped(self) -> bool {
        self.source.is_set(self.name) && !self.target.is_set(self.name)
    }

    fn adds_values(self) -> bool {
        !self.target.get(self.name).is_subset(self.source.get(self.name))
    }

    /// Whether a request without a credential may do more at the target.
    fn needs_fewer_credentials(self) -> bool {
        let before = anonymous_scopes(self.source);
        anonymous_scopes(self.target).iter().any(|scope| exceeds(scope, &before, self.buckets))
    }

    /// The buckets that need no credential at the target. Only hosts and origins keep the pages of
    /// other sites from them.
    fn open_buckets(self) -> impl Iterator<Item = &'a BucketId> {
        let after = anonymous_scopes(self.target);
        self.buckets.iter().filter(move |bucket| after.touch_within(bucket))
    }

    /// Whether JWTs grant something at the target, and not everybody has all rights at the source.
    fn jwts_can_gain(self) -> bool {
        let is_source_open = anonymous_scopes(self.source).allow(Action::Admin, Subject::Node);
        let has_own_scopes =
            self.target.is_set("jwt-scope-claim") || self.target.is_set("jwt-scope-stream");
        !is_source_open && (has_own_scopes || self.templates_exceed(&[]))
    }

    fn has_jwts_on_both(self) -> bool {
        self.jwts_can_gain() && self.source.is_set("jwt-keys")
    }

    /// Whether a template of the target grants more than the `known` ones. Each is tried on a token
    /// that has only its claims, with values that no setting contains.
    fn templates_exceed(self, known: &[ScopeTemplate]) -> bool {
        templates(self.target).iter().filter(|template| !known.contains(template)).any(|template| {
            let values = (0..).map(|number| format!("q7z{number}x9"));
            let token: BTreeMap<_, _> = template.claims().zip(values).collect();
            let claim = |name: &str| token.get(name).map(String::as_str);
            let Some(scope) = template.expand(claim) else { return true };
            let mut before = anonymous_scopes(self.source);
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

/// What a request without a credential may do. Scopes that cannot be parsed may allow all.
fn anonymous_scopes(settings: Settings<'_>) -> Scopes {
    let parsed: Result<_, _> =
        settings.get("anonymous").iter().map(|text| Scope::parse(text)).collect();
    parsed
        .and_then(Scopes::new)
        .ok()
        .filter(|_| settings.is_set("auth"))
        .unwrap_or_else(Scopes::all)
}

fn templates(settings: Settings<'_>) -> Vec<ScopeTemplate> {
    settings.get("jwt-scope").iter().filter_map(|text| ScopeTemplate::parse(text).ok()).collect()
}

fn limits_origins(settings: Settings<'_>) -> impl Fn(&BucketId) -> bool {
    let cors = Cors::new(settings.get("cors").iter().filter_map(|text| Rule::parse(text).ok()));
    move |bucket| cors.decide(Some(bucket), None) != OriginDecision::Any
}
