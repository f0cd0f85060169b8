//! The requests of a pool's workers (`protocol.md` §25.9).

use std::collections::BTreeSet;

use serde_json::Value;

use super::{STREAMS_MAX, SubscriptionBody, invalid, list};
use crate::ids::SubscriptionName;
use crate::invalid::Invalid;
use crate::refusal::Refusal;
use crate::subscription::{Ack, AlarmChange, Fence, PoolClaim, TurnFailure};
use crate::wire::lease::PoolLeases;

/// The most wakes in the response to one claim.
pub const CLAIM_LIMIT_MAX: usize = 500;

/// The members that belong to one wake.
const WAKE_MEMBERS: [&str; 6] = ["lease", "wake_id", "acks", "done", "error", "retry_after_ms"];

/// The body of an ack or a release.
#[derive(Debug)]
pub struct WakeBodies {
    /// One for each wake. A release is `done`, and its offsets must move no cursor.
    pub acks: Vec<Ack>,
    /// The member `incarnation` of all their offsets, in order.
    pub incarnations: Vec<Option<String>>,
    /// The member `alarm_at_ms` of all offsets of an ack, in order.
    pub alarms: Vec<AlarmChange>,
    /// Whether the body has the member `wakes`, and so gets a result for each.
    pub is_list: bool,
    /// The member `claim` of an ack.
    pub claim: Option<PoolClaim>,
}

impl WakeBodies {
    /// Whether it only extends leases.
    pub fn is_heartbeat(&self) -> bool {
        self.claim.is_none() && self.acks.iter().all(|ack| !ack.done && ack.offsets.is_empty())
    }
}

impl SubscriptionBody<'_> {
    /// The body of a claim on a pool.
    pub fn pool_claim(&self) -> Result<PoolClaim, Invalid> {
        self.claim(1, "a whole number of 1 to 500")
    }

    /// The body of a claim on all pools of one name. With the limit 0, it only waits.
    pub fn name_claim(&self) -> Result<PoolClaim, Invalid> {
        self.claim(0, "a whole number of 0 to 500")
    }

    fn claim(&self, least: usize, expected: &str) -> Result<PoolClaim, Invalid> {
        let worker = self.worker()?.into();
        let limit = self.required("limit", expected, |value| {
            let limit = usize::try_from(value.as_u64()?).ok()?;
            (least..=CLAIM_LIMIT_MAX).contains(&limit).then_some(limit)
        })?;
        Ok(PoolClaim { worker, limit })
    }

    /// The body of an ack on `pool`.
    pub fn pool_acks(&self, pool: &SubscriptionName) -> Result<WakeBodies, Refusal> {
        let leases = PoolLeases::of(pool);
        let bodies = self.wakes(|wake| {
            let ack = wake.ack_of(wake.pool_fence(&leases)?)?;
            Ok((Ack { failure: wake.failure(ack.done)?, ..ack }, wake.incarnations("acks")?))
        })?;
        let claim = self.optional("claim", "an object", |value| self.nested(value))?;
        if claim.is_some() && !bodies.is_list {
            return Err(invalid("only an ack with the member wakes takes a claim").into());
        }
        Ok(WakeBodies { claim: claim.map(|claim| claim.pool_claim()).transpose()?, ..bodies })
    }

    /// The body of a release on `pool`.
    pub fn pool_releases(&self, pool: &SubscriptionName) -> Result<WakeBodies, Refusal> {
        let leases = PoolLeases::of(pool);
        self.wakes(|wake| {
            let fence = wake.pool_fence(&leases)?;
            let offsets = wake.offsets(wake.acks_of_release()?)?;
            Ok((Ack { fence, offsets, done: true, failure: wake.failure(false)? }, Vec::new()))
        })
    }

    /// The members `error` and `retry_after_ms`. Empty values count as missing.
    fn failure(&self, is_last_ack: bool) -> Result<Option<TurnFailure>, Invalid> {
        let error = self.optional("error", "a string", Value::as_str)?;
        let delay_ms = self.optional("retry_after_ms", "a whole number", Value::as_u64)?;
        let failure =
            TurnFailure::new(error.filter(|it| !it.is_empty()), delay_ms.filter(|ms| *ms > 0));
        if failure.is_some() && !is_last_ack {
            return Err(invalid("only an ack with \"done\":true takes error and retry_after_ms"));
        }
        Ok(failure)
    }

    /// Reads each element of `wakes`, or else the body itself.
    fn wakes(
        &self,
        read: impl Fn(&SubscriptionBody<'_>) -> Result<(Ack, Vec<Option<String>>), Refusal>,
    ) -> Result<WakeBodies, Refusal> {
        let listed = self.optional("wakes", "a list of 1 to 1000 objects", |value| {
            list(value, |item| self.nested(item)).filter(|wakes| !wakes.is_empty())
        })?;
        let is_list = listed.is_some();
        if let Some(member) = WAKE_MEMBERS.into_iter().find(|it| is_list && self.has(it)) {
            let detail = format!("with wakes, the member {member} belongs in each wake");
            return Err(invalid(detail).into());
        }
        if is_list {
            self.refuse_misplaced_alarm("acks")?;
        }
        let wakes = listed.as_deref().unwrap_or(std::slice::from_ref(self));
        let mut bodies = WakeBodies {
            acks: Vec::with_capacity(wakes.len()),
            incarnations: Vec::with_capacity(wakes.len()),
            alarms: Vec::with_capacity(wakes.len()),
            is_list,
            claim: None,
        };
        let (mut generations, mut offsets) = (BTreeSet::new(), 0);
        for wake in wakes {
            let (ack, incarnations) = read(wake)?;
            if !generations.insert(ack.fence.generation) {
                return Err(invalid("wakes must not name a wake twice").into());
            }
            offsets += ack.offsets.len();
            if offsets > STREAMS_MAX {
                return Err(invalid("a request has at most 1000 acks").into());
            }
            bodies.acks.push(ack);
            bodies.incarnations.extend(incarnations);
            bodies.alarms.extend(wake.alarms()?);
        }
        Ok(bodies)
    }

    /// The wake that `lease` names, or else `wake_id` and `generation`.
    fn pool_fence(&self, leases: &PoolLeases<'_>) -> Result<Fence, Invalid> {
        let text = self.optional("lease", "a string", Value::as_str)?;
        text.map_or_else(|| self.fence(), |text| leases.fence(text))
    }
}
