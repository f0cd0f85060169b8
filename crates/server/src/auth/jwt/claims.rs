//! The claims of a JWT whose signature is valid: whether they are acceptable, and what they grant.

use std::collections::BTreeMap;
use std::time::Duration;

use headwater_core::access::Scopes;
use headwater_core::ids::WallTime;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use super::rules::JwtRules;
use crate::auth::denied::BadClaim;

/// The allowed clock difference between the issuer and this server, in seconds.
const LEEWAY_SECONDS: f64 = 30.0;

/// What the claims of an accepted token mean for this server.
pub(super) struct Grant {
    pub(super) scopes: Scopes,
    /// Whether some template grants nothing.
    pub(super) has_unfit_claim: bool,
    /// The end of the second in which it was issued.
    pub(super) made_at: Option<WallTime>,
    pub(super) ends_at: WallTime,
}

#[derive(Deserialize)]
#[serde(from = "RawClaims")]
pub(super) struct Claims(Map<String, Value>);

type RawClaims = BTreeMap<String, Box<RawValue>>;

/// A claim that `Value` cannot hold, such as a display name that ends in half an emoji, must not
/// invalidate the token. It becomes `false`, which passes no check and fits no template.
impl From<RawClaims> for Claims {
    fn from(raw: RawClaims) -> Self {
        let parse =
            |text: &RawValue| serde_json::from_str(text.get()).unwrap_or(Value::Bool(false));
        Self(raw.into_iter().map(|(name, text)| (name, parse(&text))).collect())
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
        if rules.issuer.as_ref().is_some_and(|issuer| !self.contains("iss", issuer)) {
            return Err(BadClaim::Issuer);
        }
        self.check_audience(&rules.audience)?;
        let issued_at = self.seconds("iat", BadClaim::IssuedAt)?;
        let next_second = issued_at.and_then(|at| wall(at.floor() + 1.0));
        let made_at = next_second.map(|at| WallTime(at.0.saturating_sub(1)));
        let mut scopes = match self.own_scopes() {
            // With templates, the claim may be meant for another service.
            Err(_) if !rules.templates.is_empty() => Scopes::default(),
            own => own?,
        };
        let granted: Vec<_> =
            rules.templates.iter().filter_map(|it| it.expand(|name| self.text(name))).collect();
        let has_unfit_claim = granted.len() < rules.templates.len();
        scopes.extend(granted);
        Ok(Grant { scopes, has_unfit_claim, made_at, ends_at })
    }

    /// Some providers name only the application that has requested the token. That never overrides
    /// `aud`: the same application also gets tokens for other services.
    fn check_audience(&self, audience: &str) -> Result<(), BadClaim> {
        if self.get("aud").is_some() {
            return self.contains("aud", audience).then_some(()).ok_or(BadClaim::Audience);
        }
        let is_client = |name| self.text(name) == Some(audience);
        (is_client("client_id") || is_client("azp")).then_some(()).ok_or(BadClaim::Client)
    }

    /// The scopes in `scope` and `scp` (RFC 8693 §4.2).
    fn own_scopes(&self) -> Result<Scopes, BadClaim> {
        let own: Vec<_> = ["scope", "scp"].iter().filter_map(|name| self.strings(name)).collect();
        if own.is_empty() {
            return Err(BadClaim::NoScope);
        }
        Scopes::among(&own.concat().join(" ")).map_err(|_too_many| BadClaim::ManyScopes)
    }

    /// A claim that is not null.
    pub(super) fn get(&self, name: &str) -> Option<&Value> {
        self.0.get(name).filter(|value| !value.is_null())
    }

    /// A claim that is a string, or such a member of a claim.
    fn text(&self, name: &str) -> Option<&str> {
        member(&self.0, name)?.as_str()
    }

    /// A claim that is a string or a list of strings. Providers use both forms.
    fn strings(&self, name: &str) -> Option<Vec<&str>> {
        match self.get(name)? {
            Value::Array(values) => values.iter().map(Value::as_str).collect(),
            value => Some(vec![value.as_str()?]),
        }
    }

    fn contains(&self, name: &str, wanted: &str) -> bool {
        self.strings(name).is_some_and(|values| values.contains(&wanted))
    }

    /// A claim that is a time in seconds, possibly with a fraction (RFC 7519 §2).
    fn seconds(&self, name: &str, malformed: BadClaim) -> Result<Option<f64>, BadClaim> {
        self.get(name).map(|value| value.as_f64().ok_or(malformed)).transpose()
    }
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
