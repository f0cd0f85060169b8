//! `PUT`, `PATCH` and `DELETE /-/limits/{bucket}`: changes the limits of a bucket (`protocol.md`
//! §29). Nothing that the bucket already has is removed.

use crate::decision::{Decision, Receipt, Undecided};
use crate::entry::{Effects, Entry};
use crate::ids::BucketId;
use crate::invalid::{Invalid, code};
use crate::limits::{BucketLimits, Limit, LimitChanges};
use crate::refusal::Refusal;
use crate::state::{Bucket, State, View};

pub(crate) fn set(
    view: &View<'_>,
    bucket: &BucketId,
    changes: &LimitChanges,
) -> Result<Decision, Undecided> {
    let before = view.shard(bucket.shard())?.bucket(bucket)?.limits();
    let limits = before.with(changes.iter().copied());
    if limits.get(Limit::RequestBurst).is_some() && limits.rate().is_none() {
        let detail = "max_request_burst needs max_request_rate: set both, or reset both";
        return Err(Refusal::from(Invalid::new(code::INVALID_REQUEST, detail)).into());
    }
    if limits == before {
        return Ok(Decision::Repeat(Receipt::Done));
    }
    let entry = Entry::LimitsSet { bucket: bucket.clone(), limits: Box::new(limits) };
    Ok(Decision::Write(vec![entry.into()], Receipt::Done))
}

impl Bucket {
    /// The limits for which it has a value.
    pub fn limits(&self) -> BucketLimits {
        self.limits.as_deref().copied().unwrap_or_default()
    }
}

impl State {
    pub(crate) fn apply_limits_set(&mut self, id: &BucketId, limits: BucketLimits) -> Effects {
        if let Some(bucket) = self.buckets.get_mut(id) {
            bucket.limits = limits.boxed();
        }
        Effects::default()
    }
}
