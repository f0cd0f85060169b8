//! The token of a wake: `hww_{generation}_{expiry}[_{parent}]_{signature}`. It authorizes
//! callbacks, acks and releases. Each subscription signs with its own secret, so its tokens end
//! with it. `parent` refers to the credential of a claim.

use std::fmt::Write as _;

use headwater_core::ids::NodeTime;
use headwater_core::refusal::SubscriptionRefusal;
use headwater_core::values::{Secret, Subscription};
use headwater_engine::Wake;

/// How long a token is valid, in milliseconds. It stays valid while its lease is extended.
const VALID_MS: u64 = 3_600_000;

const PREFIX: &str = "hww_";

/// The most bytes of a token besides its parent.
const OWN_BYTES_MAX: usize = 111;

/// What a valid token says.
pub(crate) struct Claims<'a> {
    pub(crate) generation: u64,
    pub(crate) expiry: NodeTime,
    pub(crate) parent: Option<&'a str>,
}

pub(crate) fn issue(wake: &Wake, parent: Option<&str>, now: NodeTime) -> String {
    let mut token = String::with_capacity(OWN_BYTES_MAX + parent.map_or(0, str::len));
    write!(token, "{PREFIX}{}_{}", wake.fence.generation, now.0.saturating_add(VALID_MS))
        .expect("a string takes any text");
    token.extend(parent.into_iter().flat_map(|parent| ["_", parent]));
    let signature = signature(&wake.definition.secret, &token[PREFIX.len()..]);
    token.extend(["_", signature.to_hex().as_str()]);
    token
}

/// Whether `text` has the form of a token, and so is no other credential.
pub(crate) fn is_token(text: &str) -> bool {
    text.starts_with(PREFIX)
}

/// Checks signature and expiry. The caller checks the parent.
pub(crate) fn verify<'a>(
    token: &'a str,
    subscription: &Subscription,
    now: NodeTime,
) -> Result<Claims<'a>, SubscriptionRefusal> {
    let Subscription { definition, progress, leases, .. } = subscription;
    let claims = claims(token, &definition.secret).ok_or(SubscriptionRefusal::TokenInvalid)?;
    let is_current = leases.get(claims.generation).is_some()
        || (claims.generation == progress.generation && progress.current(now).is_some());
    if now < claims.expiry || is_current {
        Ok(claims)
    } else {
        Err(SubscriptionRefusal::TokenExpired)
    }
}

/// The claims of a token, if its signature is right.
fn claims<'a>(token: &'a str, secret: &Secret) -> Option<Claims<'a>> {
    let (claims, given) = token.strip_prefix(PREFIX)?.rsplit_once('_')?;
    // `blake3::Hash` compares in constant time.
    let is_signed = blake3::Hash::from_hex(given).ok()? == signature(secret, claims);
    let mut parts = is_signed.then(|| claims.splitn(3, '_'))?;
    let (generation, expiry) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
    Some(Claims { generation, expiry: NodeTime(expiry), parent: parts.next() })
}

fn signature(secret: &Secret, claims: &str) -> blake3::Hash {
    blake3::keyed_hash(&secret.0, claims.as_bytes())
}
