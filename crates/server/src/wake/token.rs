//! The token of a wake: `hww_{generation}_{expiry}_{signature}`. It authorizes callbacks, acks and
//! releases. Each subscription signs with its own secret, so its tokens end with it.

use headwater_core::ids::NodeTime;
use headwater_core::refusal::SubscriptionRefusal;
use headwater_core::values::Secret;

use crate::engine::{Lease, SubscriptionStatus};

/// How long a token is valid, in milliseconds. It stays valid while its lease is extended.
const VALID_MS: u64 = 3_600_000;

const PREFIX: &str = "hww_";

pub(crate) fn issue(lease: &Lease, now: NodeTime) -> String {
    let claims = format!("{}_{}", lease.fence.generation, now.0.saturating_add(VALID_MS));
    format!("{PREFIX}{claims}_{}", signature(&lease.definition.secret, &claims))
}

/// Returns the generation for which `token` was issued.
pub(crate) fn verify(
    token: &str,
    subscription: &SubscriptionStatus,
    now: NodeTime,
) -> Result<u64, SubscriptionRefusal> {
    let SubscriptionStatus { definition, progress, .. } = subscription;
    let (generation, expiry) =
        claims(token, &definition.secret).ok_or(SubscriptionRefusal::TokenInvalid)?;
    let is_current = generation == progress.generation && progress.current(now).is_some();
    if now < expiry || is_current { Ok(generation) } else { Err(SubscriptionRefusal::TokenExpired) }
}

/// Generation and expiry, if the signature is right.
fn claims(token: &str, secret: &Secret) -> Option<(u64, NodeTime)> {
    let (claims, given) = token.strip_prefix(PREFIX)?.rsplit_once('_')?;
    // `blake3::Hash` compares in constant time.
    let is_signed = blake3::Hash::from_hex(given).ok()? == signature(secret, claims);
    let (generation, expiry) = claims.split_once('_').filter(|_| is_signed)?;
    Some((generation.parse().ok()?, NodeTime(expiry.parse().ok()?)))
}

fn signature(secret: &Secret, claims: &str) -> blake3::Hash {
    blake3::keyed_hash(&secret.0, claims.as_bytes())
}
