//! Admission control: limits concurrent requests and live readers over all workers.

use std::sync::Arc;

use super::rate::Rates;
use super::reader_weights::{FirstReader, ReaderKind, ReaderWeights};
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
    live_readers: Arc<Budget>,
    reader_weights: ReaderWeights,
    operator_live_readers: Arc<Budget>,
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
    _permit: Permit,
    /// Counts the reader among those of its user.
    pub(crate) user: Option<UserReader>,
    /// Counts the reader among those of its browser, in `headwater dev`.
    pub(crate) browser: Option<Arc<()>>,
    /// Keeps the mark of a reader that counts for its HTTP/2 connection.
    pub(crate) first_reader: Option<FirstReader>,
}

impl AdmissionControl {
    /// The server accepts at most `connections`.
    pub(crate) fn new(limits: &Limits, connections: usize) -> Self {
        let readers_max = (connections - connections / 4) as u64;
        let reader_weights = match (limits.live_readers_max, limits.live_reader_bytes_max) {
            (Some(readers_max), _) => ReaderWeights::Equal { readers_max: readers_max as u64 },
            (None, None) => ReaderWeights::Equal { readers_max },
            (None, Some(bytes_max)) => ReaderWeights::Bytes { bytes_max, readers_max },
        };
        Self {
            reads: Budget::new(limits.requests_max / 4),
            requests: Budget::new(limits.requests_max - limits.requests_max / 4),
            operator_requests: Budget::new(OPERATOR_PLACES),
            live_readers: Budget::new(reader_weights.total()),
            reader_weights,
            operator_live_readers: Budget::new(OPERATOR_PLACES),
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

    /// Takes a permit for a live reader. The error is the limit that was reached.
    pub(crate) fn admit_live_reader(
        &self,
        tenant: impl FnOnce() -> Tenant,
        kind: ReaderKind,
        is_operator: bool,
    ) -> Result<LiveReaderPermit, u64> {
        let reserved = || is_operator.then(|| self.operator_live_readers.take(Tenant::SOLE, 1))?;
        let weight = self.reader_weights.of(kind);
        let permit = Permit::take(Arc::clone(&self.live_readers), tenant, weight).or_else(reserved);
        Ok(LiveReaderPermit {
            _permit: permit.ok_or(self.live_readers.max() / weight)?,
            user: None,
            browser: None,
            first_reader: None,
        })
    }

    /// The token buckets, if there is a rate limit.
    pub(crate) fn rates(&self) -> Option<&Rates> {
        self.rates.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use std::iter::from_fn;

    use super::ReaderKind::PlainSse;
    use super::*;
    use crate::limits::budget::tests::tenants;

    fn sole() -> Tenant {
        Tenant::SOLE
    }

    fn control(requests_max: usize) -> AdmissionControl {
        AdmissionControl::new(&Limits { requests_max, ..Limits::default() }, 8)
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
            (0..6).map(|_| gate.admit_live_reader(sole, PlainSse, false).unwrap()).collect();
        assert_eq!(gate.admit_live_reader(sole, PlainSse, false).unwrap_err(), 6);
        drop(readers);
        assert!(gate.admit_live_reader(sole, PlainSse, false).is_ok());
    }

    #[test]
    fn operators_have_reserved_request_and_live_reader_permits() {
        let gate = control(4);
        let _turns: Vec<_> = (0..4).map(|_| gate.admit(sole, false).unwrap()).collect();
        let _readers: Vec<_> =
            (0..6).map(|_| gate.admit_live_reader(sole, PlainSse, false).unwrap()).collect();
        assert!(
            gate.admit(sole, false).is_err()
                && gate.admit_live_reader(sole, PlainSse, false).is_err()
        );
        let own: Vec<_> = from_fn(|| gate.admit_operator()).collect();
        let own_readers: Vec<_> =
            from_fn(|| gate.admit_live_reader(sole, PlainSse, true).ok()).collect();
        assert_eq!((own.len(), own_readers.len()), (OPERATOR_PLACES, OPERATOR_PLACES));
    }
}
