//! The claims of a JWT whose signature is valid: whether they are acceptable, and what they grant.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use headwater_core::access::Scopes;
use headwater_core::ids::{StreamName, WallTime};
use headwater_core::json::RawJson;
use serde::Deserialize;
use serde_json::{Map, Value};

use super::condition::ClaimCondition;
use super::rules::{JwtRules, ScopeClaim};
use crate::auth::denied::{BadClaim, TokenGaps};

/// The allowed clock difference between the issuer and this server, in seconds.
const LEEWAY_SECONDS: f64 = 30.0;

/// What the claims of an accepted token mean for this server.
pub(super) struct Grant {
    pub(super) scopes: Scopes,
    pub(super) scope_streams: Box<[StreamName]>,
    pub(super) gaps: TokenGaps,
    /// The start of the second in which it was issued.
    pub(super) issued_at: Option<WallTime>,
    pub(super) ends_at: WallTime,
}

#[derive(Deserialize)]
#[serde(from = "RawClaims")]
pub(super) struct Claims(Map<String, Value>);

type RawClaims = BTreeMap<String, RawJson<String>>;

/// A claim that `Value` cannot hold, such as a display name that ends in half an emoji, must not
/// invalidate the token. It becomes `{}`, which equals no value and fits no template.
impl From<RawClaims> for Claims {
    fn from(raw: RawClaims) -> Self {
        let parse = |text: &str| serde_json::from_str(text).unwrap_or(Value::Object(Map::new()));
        Self(raw.into_iter().map(|(name, RawJson(text))| (name, parse(&text))).collect())
    }
}

impl Claims {
    pub(super) fn check(&self, rules: &JwtRules, now: WallTime) -> Result<Grant, BadClaim> {
        let expiry = self.seconds("exp", BadClaim::Expiry)?;
        let ends_at = expiry.and_then(|expiry| wall(expiry + LEEWAY_SECONDS));
        let ends_at = ends_at.ok_or(BadClaim::Expiry)?;
        if ends_at <= now {
            return Err(BadClaim::Expired);
        }
        let now_seconds = Duration::from_millis(now.0).as_secs_f64();
        let not_before = self.seconds("nbf", BadClaim::NotBefore)?;
        if not_before.is_some_and(|at| at - LEEWAY_SECONDS > now_seconds) {
            return Err(BadClaim::NotBefore);
        }
        if !rules.issuers.is_empty() && !self.contains_any("iss", &rules.issuers) {
            return Err(BadClaim::Issuer);
        }
        self.check_audience(&rules.audiences)?;
        let holds =
            |condition: &ClaimCondition| condition.holds(member(&self.0, condition.claim()));
        if !rules.conditions.iter().all(holds) {
            return Err(BadClaim::Condition);
        }
        let issued_at = self.seconds("iat", BadClaim::IssuedAt)?;
        let issued_at = issued_at.and_then(|at| second_of_issue(at, rules.iat_offset, now_seconds));
        let own = self.own_scopes(&rules.scope_claim);
        let has_many_scopes = matches!(own, Err(BadClaim::ManyScopes));
        let mut scopes = match own {
            // With templates, the claim may be meant for another service.
            Err(_) if rules.has_templates() => Scopes::default(),
            own => own?,
        };
        let granted: Vec<_> =
            rules.templates.iter().filter_map(|it| it.expand(|name| self.text(name))).collect();
        let scope_streams: Box<[_]> =
            rules.scope_streams.iter().filter_map(|it| it.expand(|name| self.text(name))).collect();
        let gaps = TokenGaps {
            has_unfit_scope: granted.len() < rules.templates.len(),
            has_unfit_stream: scope_streams.len() < rules.scope_streams.len(),
            has_many_scopes,
            has_ignored_scopes: rules.scope_claim == ScopeClaim::None && self.names_scopes(),
            scope_stream: None,
        };
        scopes.extend(granted);
        Ok(Grant { scopes, scope_streams, gaps, issued_at, ends_at })
    }

    /// Some providers name only the application that has requested the token. That never overrides
    /// `aud`: the same application also gets tokens for other services.
    fn check_audience(&self, audiences: &BTreeSet<String>) -> Result<(), BadClaim> {
        if self.get("aud").is_some() {
            return self.contains_any("aud", audiences).then_some(()).ok_or(BadClaim::Audience);
        }
        let is_client = |name| self.text(name).is_some_and(|client| audiences.contains(client));
        (is_client("client_id") || is_client("azp")).then_some(()).ok_or(BadClaim::Client)
    }

    /// The scopes that the token itself names.
    fn own_scopes(&self, scope_claim: &ScopeClaim) -> Result<Scopes, BadClaim> {
        let claims = match scope_claim {
            ScopeClaim::Standard => [self.get("scope"), self.get("scp")],
            ScopeClaim::Named(name) => [member(&self.0, name), None],
            ScopeClaim::None => return Ok(Scopes::default()),
        };
        let own: Vec<_> = claims.into_iter().flatten().filter_map(strings).collect();
        if own.is_empty() {
            return Err(BadClaim::NoScope);
        }
        Scopes::among(&own.concat().join(" ")).map_err(|_too_many| BadClaim::ManyScopes)
    }

    /// Whether a standard claim has a scope in the form of this server.
    fn names_scopes(&self) -> bool {
        self.own_scopes(&ScopeClaim::Standard).is_ok_and(|scopes| scopes != Scopes::default())
    }

    /// A claim that is not null.
    pub(super) fn get(&self, name: &str) -> Option<&Value> {
        self.0.get(name).filter(|value| !value.is_null())
    }

    /// A claim that is a string, or such a member of a claim.
    fn text(&self, name: &str) -> Option<&str> {
        member(&self.0, name)?.as_str()
    }

    fn contains_any(&self, name: &str, wanted: &BTreeSet<String>) -> bool {
        let values = self.get(name).and_then(strings).unwrap_or_default();
        values.into_iter().any(|value| wanted.contains(value))
    }

    /// A claim that is a time in seconds, possibly with a fraction (RFC 7519 §2).
    fn seconds(&self, name: &str, malformed: BadClaim) -> Result<Option<f64>, BadClaim> {
        self.get(name).map(|value| value.as_f64().ok_or(malformed)).transpose()
    }
}

/// A claim that is a string or a list of strings. Providers use both forms.
fn strings(claim: &Value) -> Option<Vec<&str>> {
    match claim {
        Value::Array(values) => values.iter().map(Value::as_str).collect(),
        value => Some(vec![value.as_str()?]),
    }
}

/// The start of the second in which a token with this `iat` was issued. If the offset leads into
/// the future, the provider has not dated this token back.
fn second_of_issue(iat: f64, offset: Duration, now_seconds: f64) -> Option<WallTime> {
    let corrected = iat + offset.as_secs_f64();
    let seconds = if corrected <= now_seconds + LEEWAY_SECONDS { corrected } else { iat };
    let next_second = wall(seconds.floor() + 1.0)?;
    Some(WallTime(next_second.0.saturating_sub(1_000)))
}

/// The member with this name. Without one, a dot in the name leads into an object. Each dot is
/// tried, since the names of custom claims are often URLs.
fn member<'a>(object: &'a Map<String, Value>, name: &str) -> Option<&'a Value> {
    let behind =
        |(at, _): (usize, &str)| member(object.get(&name[..at])?.as_object()?, &name[at + 1..]);
    object.get(name).or_else(|| name.rmatch_indices('.').find_map(behind))
}

/// Converts a time in a token to wall clock time.
fn wall(seconds: f64) -> Option<WallTime> {
    let since_epoch = Duration::try_from_secs_f64(seconds).ok()?;
    u64::try_from(since_epoch.as_millis()).ok().map(WallTime)
}
