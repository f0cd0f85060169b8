//! A limit on live readers, or on the streams that they follow. With `--strict-memory`, it also
//! stops at `--memory`.
//!
//! A reader takes from 3 to 40 KiB, so a lower count would refuse readers that fit. Instead, the
//! server measures its memory, and refuses a reader only if the process is full. It admits a
//! guaranteed number without measuring, so that neither the streams nor the readers of one bucket
//! can lock out all readers.

use std::sync::Arc;

use headwater_os::platform;

use super::{Budget, Permit, Tenant};

const KIB: u64 = 1 << 10;

/// The most memory of one live reader: that of an SSE reader with its own HTTP/2 connection.
pub(crate) const READER_BYTES: u64 = 40 * KIB;

/// The most memory of one stream that a reader follows, or that a standby watches.
pub(crate) const FOLLOWED_STREAM_BYTES: u64 = KIB;

/// The memory limit divided by this number stays free, for the requests that are being refused.
const HEADROOM_DIVISOR: u64 = 32;

#[derive(Debug)]
pub(crate) struct ReaderBudget {
    count: Arc<Budget>,
    memory: Option<MemoryCheck>,
}

#[derive(Debug)]
struct MemoryCheck {
    limit: u64,
    unit_bytes: u64,
    /// The units that are admitted without a measurement.
    guaranteed: Arc<Budget>,
    measure: fn() -> Option<u64>,
}

/// Units of a [`ReaderBudget`], which are returned when this is dropped.
#[derive(Debug)]
pub(crate) struct ReaderPermit {
    _counted: Permit,
    _guaranteed: Option<Permit>,
}

/// The limit that a reader has reached, with its value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReaderLimit {
    Count(u64),
    Memory(u64),
}

impl ReaderBudget {
    pub(crate) fn new(max: usize) -> Self {
        Self { count: Budget::new(max), memory: None }
    }

    /// Also stops if the process would exceed `limit` bytes. A unit takes up to `unit_bytes`.
    pub(crate) fn within_memory(mut self, limit: Option<u64>, unit_bytes: u64) -> Self {
        self.memory = limit.map(|limit| {
            let guaranteed = Budget::new(limit / 2 / unit_bytes);
            let measure = || platform::current().anonymous_bytes();
            MemoryCheck { limit, unit_bytes, guaranteed, measure }
        });
        self
    }

    pub(crate) fn max(&self) -> u64 {
        self.count.max()
    }

    pub(crate) fn used(&self) -> u64 {
        self.count.used()
    }

    pub(crate) fn take(
        &self,
        tenant: impl Fn() -> Tenant,
        units: u64,
    ) -> Result<ReaderPermit, ReaderLimit> {
        let counted = Permit::take(Arc::clone(&self.count), &tenant, units)
            .ok_or(ReaderLimit::Count(self.max()))?;
        let Some(memory) = &self.memory else {
            return Ok(ReaderPermit { _counted: counted, _guaranteed: None });
        };
        let guaranteed = Permit::take(Arc::clone(&memory.guaranteed), tenant, units);
        if guaranteed.is_none() && !memory.has_room(units) {
            return Err(ReaderLimit::Memory(memory.limit));
        }
        Ok(ReaderPermit { _counted: counted, _guaranteed: guaranteed })
    }
}

impl MemoryCheck {
    /// True also on a system that does not report the memory of a process.
    fn has_room(&self, units: u64) -> bool {
        let usable = self.limit - self.limit / HEADROOM_DIVISOR;
        let needed = units.saturating_mul(self.unit_bytes);
        (self.measure)().is_none_or(|used| used.saturating_add(needed) <= usable)
    }
}

#[cfg(test)]
mod tests {
    use std::iter::from_fn;

    use super::*;
    use crate::common::limits::budget::tests::tenants;

    const LIMIT: u64 = 80 * READER_BYTES;

    /// For 100 readers, of which 40 are guaranteed.
    fn budget(measure: fn() -> Option<u64>) -> ReaderBudget {
        let mut budget = ReaderBudget::new(100).within_memory(Some(LIMIT), READER_BYTES);
        budget.memory.as_mut().unwrap().measure = measure;
        budget
    }

    fn take_all(budget: &ReaderBudget, tenant: Tenant) -> (Vec<ReaderPermit>, ReaderLimit) {
        let permits = from_fn(|| budget.take(|| tenant, 1).ok()).collect();
        (permits, budget.take(|| tenant, 1).unwrap_err())
    }

    #[test]
    fn a_process_with_room_or_of_unknown_size_admits_the_whole_count() {
        for budget in [budget(|| Some(LIMIT / 10 * 9)), budget(|| None)] {
            let (permits, limit) = take_all(&budget, Tenant::SOLE);
            assert_eq!((permits.len(), limit), (100, ReaderLimit::Count(100)));
        }
    }

    #[test]
    fn a_full_process_admits_only_the_guaranteed_readers() {
        let budget = budget(|| Some(LIMIT));
        let (permits, limit) = take_all(&budget, Tenant::SOLE);
        assert_eq!((permits.len(), limit), (40, ReaderLimit::Memory(LIMIT)));
        assert_eq!(budget.used(), 40);
    }

    #[test]
    fn a_bucket_that_fills_the_process_leaves_guaranteed_readers_to_another() {
        let budget = budget(|| Some(LIMIT));
        let [busy, quiet] = tenants();
        let (of_busy, _) = take_all(&budget, busy);
        let (of_quiet, _) = take_all(&budget, quiet);
        assert_eq!([of_busy.len(), of_quiet.len()], [30, 6]);
    }

    #[test]
    fn a_count_that_would_fit_alone_also_stops_in_a_full_process() {
        let mut budget = ReaderBudget::new(50).within_memory(Some(LIMIT), READER_BYTES);
        budget.memory.as_mut().unwrap().measure = || Some(LIMIT);
        assert_eq!(take_all(&budget, Tenant::SOLE).1, ReaderLimit::Memory(LIMIT));
    }
}
