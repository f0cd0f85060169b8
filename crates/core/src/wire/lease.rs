//! The text of a lease (`protocol.md` §25.9): `hwp_{generation}_{wake id}_{pool}`. The pool is
//! `{bucket}/{id}` in base64url, since an id can have characters that a header cannot.

use std::fmt::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use crate::ids::{BucketId, SubscriptionName};
use crate::invalid::{Invalid, code, shown};
use crate::subscription::Fence;
use crate::values::{LeaseName, WakeId};

const PREFIX: &str = "hwp_";

/// The most bytes of a lease besides its pool.
const NUMBERS_BYTES_MAX: usize = 42;

/// Writes and parses the leases of one pool. A request can have hundreds, so the pool's name is
/// encoded only once.
pub struct PoolLeases<'a> {
    pool: &'a SubscriptionName,
    encoded: String,
}

impl<'a> PoolLeases<'a> {
    /// The leases of `pool`.
    pub fn of(pool: &'a SubscriptionName) -> Self {
        let encoded = URL_SAFE_NO_PAD.encode([pool.bucket().as_str(), pool.id()].join("/"));
        Self { pool, encoded }
    }

    /// The member `lease` of a wake.
    pub fn encode(&self, generation: u64, id: WakeId) -> String {
        let mut text = String::with_capacity(NUMBERS_BYTES_MAX + self.encoded.len());
        write!(text, "{PREFIX}{generation}_{:016x}_{}", id.0, self.encoded)
            .expect("a string takes any text");
        text
    }

    /// The wake that the member `lease` of a request on this pool names.
    pub(super) fn fence(&self, text: &str) -> Result<Fence, Invalid> {
        if let Some((generation, id, _)) = parts(text).filter(|(.., pool)| *pool == self.encoded) {
            return Ok(Fence { wake_id: id.to_string(), generation });
        }
        parse(text, self.pool.bucket().as_str(), code::INVALID_REQUEST)?;
        Err(Invalid::new(code::INVALID_REQUEST, "the lease is that of another pool"))
    }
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

/// The generation, the wake id and the encoded pool.
fn parts(text: &str) -> Option<(u64, WakeId, &str)> {
    let mut parts = text.strip_prefix(PREFIX)?.splitn(3, '_');
    let generation = parts.next()?.parse().ok()?;
    let id = WakeId(u64::from_str_radix(parts.next()?, 16).ok()?);
    Some((generation, id, parts.next()?))
}

fn decode(text: &str) -> Option<LeaseName> {
    let (generation, id, pool) = parts(text)?;
    let pool = String::from_utf8(URL_SAFE_NO_PAD.decode(pool).ok()?).ok()?;
    let (bucket, pool_id) = pool.split_once('/')?;
    let bucket = if bucket.is_empty() { BucketId::base() } else { BucketId::parse(bucket).ok()? };
    Some(LeaseName { pool: SubscriptionName::new(bucket, pool_id).ok()?, generation, id })
}
