//! Admission control: limits concurrent requests and live readers over all workers.

use std::sync::Arc;

use super::rate::Rates;
use super::reader_budget::{READER_BYTES, ReaderBudget, ReaderLimit, ReaderPermit};
use super::user_readers::{UserReader, UserReaders};
use super::{Budget, Limits, Permit, Tenant};

/// Additional permits of each kind for operators, for use when they get no other.
const OPERATOR_PLACES: usize = 8;

/// Counts requests, live readers and the connections of buckets.
#[derive(Debug)]
pub(crate) struct AdmissionControl {
    /// The quarter of the requests that only reads get.
    reads: Arc<Budget>,
    requests: Arc<Budget>,
    operator_requests: Arc<Budget>,
    live_readers: ReaderBudget,
    operator_live_readers: ReaderBudget,
    /// See [`super::ConnectionShare`].
    pub(crate) connections: Arc<Budget>,
    rates: Option<Rates>,
    pub(crate) user_rates: Option<Rates>,
    pub(crate) user_readers: Option<Arc<UserReaders>>,
}

/// The permit of a request.
pub(crate) type RequestPermit<'a> = Permit<&'a Budget>;

/// The permit of a live reader, which is returned when it is dropped.
#[derive(Debug)]
pub(crate) struct LiveReaderPermit {
    _permit: ReaderPermit,
    /// Counts the reader among those of its user.
    pub(crate) user: Option<UserReader>,
    /// Counts the reader among those of its browser, in `headwater dev`.
    pub(crate) browser: Option<Arc<()>>,
}

impl AdmissionControl {
    /// The server accepts at most `connections`, and refuses live readers at `memory` bytes.
    pub(crate) fn new(limits: &Limits, connections: usize, memory: Option<u64>) -> Self {
        let readers_max = limits.live_readers_max.unwrap_or(connections - connections / 4);
        Self {
            reads: Budget::new(limits.requests_max / 4),
            requests: Budget::new(limits.requests_max - limits.requests_max / 4),
            operator_requests: Budget::new(OPERATOR_PLACES),
            live_readers: ReaderBudget::new(readers_max).within_memory(memory, READER_BYTES),
            operator_live_readers: ReaderBudget::new(OPERATOR_PLACES),
            connections: Budget::new(connections),
            rates: limits.rate.map(Rates::new),
            user_rates: limits.user_rate.map(Rates::new),
            user_readers: limits.user_readers_max.map(UserReaders::new),
        }
    }

    /// Takes a permit for a request. The error is the limit that was reached.
    #[inline]
    pub(crate) fn admit(
        &self,
        tenant: impl Fn() -> Tenant,
        writes: bool,
    ) -> Result<RequestPermit<'_>, u64> {
        let Self { reads, requests, .. } = self;
        if writes {
            return Permit::take(&**requests, tenant, 1).ok_or(requests.max());
        }
        Permit::take(&**reads, &tenant, 1)
            .or_else(|| Permit::take(&**requests, tenant, 1))
            .ok_or(reads.max() + requests.max())
    }

    /// Takes a permit for an operator's request that has got no other.
    pub(crate) fn admit_operator(&self) -> Option<RequestPermit<'_>> {
        Permit::take(&*self.operator_requests, || Tenant::SOLE, 1)
    }

    /// Takes a permit for a live reader.
    pub(crate) fn admit_live_reader(
        &self,
        tenant: impl Fn() -> Tenant,
        is_operator: bool,
    ) -> Result<LiveReaderPermit, ReaderLimit> {
        let permit = match self.live_readers.take(tenant, 1) {
            Err(limit) if is_operator => {
                self.operator_live_readers.take(|| Tenant::SOLE, 1).map_err(|_reserved| limit)?
            }
            taken => taken?,
        };
        Ok(LiveReaderPermit { _permit: permit, user: None, browser: None })
    }

    /// The token buckets, if there is a rate limit.
    pub(crate) fn rates(&self) -> Option<&Rates> {
        self.rates.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use std::iter::from_fn;

    use super::*;
    use crate::common::limits::budget::tests::tenants;

    fn sole() -> Tenant {
        Tenant::SOLE
    }

    fn control(requests_max: usize) -> AdmissionControl {
        AdmissionControl::new(&Limits { requests_max, ..Limits::default() }, 8, None)
    }

    #[test]
    fn writes_are_shed_before_reads() {
        let gate = control(4);
        let writes: Vec<_> = (0..3).map(|_| gate.admit(sole, true).unwrap()).collect();
        assert_eq!(gate.admit(sole, true).unwrap_err(), 3);
        let read = gate.admit(sole, false).unwrap();
        assert_eq!(gate.admit(sole, false).unwrap_err(), 4);
        drop(read);
        assert!(gate.admit(sole, true).is_err() && gate.admit(sole, false).is_ok());
        drop(writes);
        let _reads: Vec<_> = (0..4).map(|_| gate.admit(sole, false).unwrap()).collect();
        assert!(gate.admit(sole, true).is_err() && gate.admit(sole, false).is_err());
    }

    #[test]
    fn the_reads_of_a_bucket_leave_room_for_the_writes_of_another() {
        let (gate, [busy, quiet]) = (control(64), tenants());
        let reads: Vec<_> = from_fn(|| gate.admit(|| busy, false).ok()).collect();
        assert_eq!(reads.len(), 48);
        assert!(gate.admit(|| quiet, true).is_ok() && gate.admit(|| quiet, false).is_ok());
    }

    #[test]
    fn live_readers_leave_a_quarter_of_the_connections_to_others() {
        let gate = control(4);
        let readers: Vec<_> =
            (0..6).map(|_| gate.admit_live_reader(sole, false).unwrap()).collect();
        assert_eq!(gate.admit_live_reader(sole, false).unwrap_err(), ReaderLimit::Count(6));
        drop(readers);
        assert!(gate.admit_live_reader(sole, false).is_ok());
    }

    #[test]
    fn operators_have_reserved_request_and_live_reader_permits() {
        let gate = control(4);
        let _turns: Vec<_> = (0..4).map(|_| gate.admit(sole, false).unwrap()).collect();
        let _readers: Vec<_> =
            (0..6).map(|_| gate.admit_live_reader(sole, false).unwrap()).collect();
        assert!(gate.admit(sole, false).is_err() && gate.admit_live_reader(sole, false).is_err());
        let own: Vec<_> = from_fn(|| gate.admit_operator()).collect();
        let own_readers: Vec<_> = from_fn(|| gate.admit_live_reader(sole, true).ok()).collect();
        assert_eq!((own.len(), own_readers.len()), (OPERATOR_PLACES, OPERATOR_PLACES));
    }
}
