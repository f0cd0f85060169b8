//! The text of a lease (`protocol.md` §25.9): `hwp_{generation}_{wake id}_{pool}`. The pool is
//! `{bucket}/{id}` in base64url, since an id can have characters that a header cannot.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use crate::ids::{BucketId, SubscriptionName};
use crate::invalid::{Invalid, code, shown};
use crate::values::{LeaseName, WakeId};

const PREFIX: &str = "hwp_";

/// The member `lease` of a wake.
pub fn encode(LeaseName { pool, generation, id }: &LeaseName) -> String {
    let pool = URL_SAFE_NO_PAD.encode([pool.bucket().as_str(), pool.id()].join("/"));
    format!("{PREFIX}{generation}_{:016x}_{pool}", id.0)
}

/// Parses the lease of a request on `bucket`, which is empty for the base surface. A malformed one
/// has the error `code`.
pub fn parse(text: &str, bucket: &str, code: &'static str) -> Result<LeaseName, Invalid> {
    match decode(text) {
        Some(lease) if lease.pool.bucket().as_str() == bucket => Ok(lease),
        Some(_) => Err(Invalid::new(code, "the lease is that of a pool in another bucket")),
        None => {
            let detail = format!("a lease must be the member lease of a wake, got {}", shown(text));
            Err(Invalid::new(code, detail))
        }
    }
}

/// Like [`parse`], for the member `lease` of a request on `pool`.
pub(super) fn parse_of(text: &str, pool: &SubscriptionName) -> Result<LeaseName, Invalid> {
    let lease = parse(text, pool.bucket().as_str(), code::INVALID_REQUEST)?;
    if lease.pool == *pool {
        return Ok(lease);
    }
    Err(Invalid::new(code::INVALID_REQUEST, "the lease is that of another pool"))
}

fn decode(text: &str) -> Option<LeaseName> {
    let mut parts = text.strip_prefix(PREFIX)?.splitn(3, '_');
    let generation = parts.next()?.parse().ok()?;
    let id = WakeId(u64::from_str_radix(parts.next()?, 16).ok()?);
    let pool = String::from_utf8(URL_SAFE_NO_PAD.decode(parts.next()?).ok()?).ok()?;
    let (bucket, pool_id) = pool.split_once('/')?;
    let bucket = if bucket.is_empty() { BucketId::base() } else { BucketId::parse(bucket).ok()? };
    Some(LeaseName { pool: SubscriptionName::new(bucket, pool_id).ok()?, generation, id })
}
