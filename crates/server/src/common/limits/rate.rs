//! Rate limiting with a token bucket for each client, in bounded memory.
//!
//! A bucket is stored as the time at which it will be full again (GCRA). Each request moves this
//! time by the refill time of one token. It is refused if the bucket is empty. A full bucket equals
//! a missing one, so it can be removed.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::net::IpAddr;
use std::num::NonZeroU32;
use std::time::Duration;

use headwater_core::ids::{BucketId, NodeTime};
use headwater_uplink::wire::{RateKey, Shortage, Tokens};
use parking_lot::Mutex;

use super::Rate;

/// The number of parts of the table. Each has its own lock.
const PARTS: usize = 16;

/// The most clients in a part. If none of their buckets is full, the quarter with the fewest recent
/// requests is removed, and so gets full buckets early.
const CLIENTS_MAX: usize = 4096;

/// The longest wait that a read of many streams adds to that of an empty bucket, in nanoseconds.
const DEBT_NS_MAX: u64 = 1_000_000_000;

/// The client at an address.
pub(crate) fn rate_key_at(address: IpAddr) -> RateKey {
    RateKey::Address(match address.to_canonical() {
        IpAddr::V4(v4) => v4.to_ipv6_mapped().to_bits(),
        // A client can choose the other half of its address.
        IpAddr::V6(v6) => v6.to_bits() & !u128::from(u64::MAX),
    })
}

/// What a request counts for.
#[derive(Debug, Clone)]
pub(crate) enum RateSubject {
    Client(RateKey),
    /// A bucket of streams that has a rate limit.
    Bucket(BucketId),
}

/// Whose rate limit a request has exceeded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RateKind {
    User,
    Client,
    Bucket,
}

impl RateSubject {
    pub(crate) fn kind(&self) -> RateKind {
        match self {
            Self::Client(RateKey::User(_)) => RateKind::User,
            Self::Client(_) => RateKind::Client,
            Self::Bucket(_) => RateKind::Bucket,
        }
    }
}

/// A request, or its later appends, above a rate limit.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RateLimited {
    pub(crate) shortage: Shortage,
    pub(crate) rate: Rate,
    pub(crate) kind: RateKind,
}

impl RateLimited {
    /// Fails if there is a shortage.
    pub(crate) fn check(
        shortage: Option<Shortage>,
        rate: Rate,
        kind: RateKind,
    ) -> Result<(), Self> {
        shortage.map_or(Ok(()), |shortage| Err(Self { shortage, rate, kind }))
    }
}

/// A rate limit as times, in nanoseconds.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Refill {
    token_ns: u64,
    /// The time in which an empty bucket becomes full.
    burst_ns: u64,
}

impl Refill {
    pub(crate) fn new(rate: Rate) -> Self {
        Self::with_interval(Duration::from_secs(1) / rate.per_second.get(), rate.burst)
    }

    fn with_interval(interval: Duration, burst: NonZeroU32) -> Self {
        let token_ns = u64::try_from(interval.as_nanos()).unwrap_or(u64::MAX);
        Self { token_ns, burst_ns: token_ns * u64::from(burst.get()) }
    }

    /// Takes the tokens of a request from the bucket that is full at `full_at`, in nanoseconds of
    /// node time. `None` if it had all that the request needs.
    pub(crate) fn count(
        self,
        full_at: &mut u64,
        now: NodeTime,
        tokens: Tokens,
    ) -> Option<Shortage> {
        let debt_ns = full_at.saturating_sub(nanoseconds(now));
        let shortage = match tokens {
            Tokens::Request => {
                let wait_ns = debt_ns.saturating_sub(self.burst_ns - self.token_ns);
                (wait_ns > 0).then(|| Shortage { admitted: 0, wait: Duration::from_nanos(wait_ns) })
            }
            Tokens::Appends(appends) | Tokens::AtomicAppends(appends) => {
                let admitted = appends.min(self.available(debt_ns).saturating_add(1));
                // An atomic request is repeated whole, and needs the token of this attempt again.
                let again = usize::from(matches!(tokens, Tokens::AtomicAppends(_)));
                let wait_ns = self.time_ns(appends - admitted + again).min(self.burst_ns);
                let wait = Duration::from_nanos(wait_ns);
                (admitted < appends).then_some(Shortage { admitted, wait })
            }
            Tokens::Reads(_) => None,
            Tokens::Refund(tokens) => {
                *full_at = full_at.saturating_sub(self.time_ns(tokens));
                return None;
            }
        };
        let taken_ns = self.time_ns(tokens.taken(shortage));
        let debt_ns = debt_ns.saturating_add(taken_ns).min(self.burst_ns + DEBT_NS_MAX);
        *full_at = nanoseconds(now).saturating_add(debt_ns);
        shortage
    }

    /// The number of tokens in a bucket that is full after `debt_ns`.
    fn available(self, debt_ns: u64) -> usize {
        let tokens = self.burst_ns.saturating_sub(debt_ns).checked_div(self.token_ns);
        tokens.and_then(|tokens| usize::try_from(tokens).ok()).unwrap_or(usize::MAX)
    }

    /// The time in which a bucket gets this many tokens.
    fn time_ns(self, tokens: usize) -> u64 {
        self.token_ns.saturating_mul(tokens as u64)
    }
}

fn nanoseconds(time: NodeTime) -> u64 {
    time.0.saturating_mul(1_000_000)
}

/// The buckets: for each client the time at which its bucket is full.
#[derive(Debug)]
pub(crate) struct Rates {
    refill: Refill,
    parts: [Mutex<HashMap<RateKey, u64>>; PARTS],
    hasher: RandomState,
}

impl Rates {
    pub(super) fn new(rate: Rate) -> Self {
        Self::with_interval(Duration::from_secs(1) / rate.per_second.get(), rate.burst)
    }

    /// Buckets of `burst` tokens, which get one token in each `interval`.
    pub(crate) fn with_interval(interval: Duration, burst: NonZeroU32) -> Self {
        let parts = std::array::from_fn(|_| Mutex::default());
        Self { refill: Refill::with_interval(interval, burst), parts, hasher: RandomState::new() }
    }

    /// Takes the tokens of a request. `None` if the client had all that it needs.
    pub(crate) fn count(&self, client: RateKey, now: NodeTime, tokens: Tokens) -> Option<Shortage> {
        let mut part = self.part(client).lock();
        if part.len() >= CLIENTS_MAX && !part.contains_key(&client) {
            make_room(&mut part, nanoseconds(now));
        }
        self.refill.count(part.entry(client).or_default(), now, tokens)
    }

    fn part(&self, client: RateKey) -> &Mutex<HashMap<RateKey, u64>> {
        let part = usize::try_from(self.hasher.hash_one(client) % PARTS as u64);
        &self.parts[part.expect("there are few parts")]
    }
}

/// Removes full buckets and, if that is not enough, those that are closest to full.
fn make_room(part: &mut HashMap<RateKey, u64>, now_ns: u64) {
    part.retain(|_, full_at| *full_at > now_ns);
    if part.len() > CLIENTS_MAX / 4 * 3 {
        let mut instants: Vec<u64> = part.values().copied().collect();
        let (_, cut, _) = instants.select_nth_unstable(CLIENTS_MAX / 4);
        let cut = *cut;
        part.retain(|_, full_at| *full_at > cut);
    }
}

#[cfg(test)]
mod tests {
    use headwater_core::access::KeyId;

    use super::*;

    fn rates(per_second: u32, burst: u32) -> Rates {
        let number = |n| NonZeroU32::new(n).unwrap();
        Rates::new(Rate { per_second: number(per_second), burst: number(burst) })
    }

    impl Rates {
        /// Takes a token. The error is the time until the next one.
        fn take(&self, client: RateKey, now: NodeTime) -> Result<(), Duration> {
            self.count(client, now, Tokens::Request).map_or(Ok(()), |shortage| Err(shortage.wait))
        }
    }

    fn client(n: u32) -> RateKey {
        rate_key_at(IpAddr::V4(n.into()))
    }

    fn held(rates: &Rates) -> usize {
        rates.parts.iter().map(|part| part.lock().len()).sum()
    }

    #[test]
    fn a_burst_is_admitted_at_once_and_tokens_refill_at_the_rate() {
        let rates = rates(10, 3);
        let take = |ms: u64| rates.take(client(1), NodeTime(1_000_000 + ms));
        assert_eq!([take(0), take(0), take(0)], [Ok(()); 3]);
        assert_eq!(take(0), Err(Duration::from_millis(100)));
        // Refused requests take no token.
        assert_eq!(take(99), Err(Duration::from_millis(1)));
        assert_eq!([take(100), take(200), take(300)], [Ok(()); 3]);
        assert_eq!(take(300), Err(Duration::from_millis(100)));
        // After a pause the bucket is full, and not more than that.
        assert_eq!([take(9_000), take(9_000), take(9_000)], [Ok(()); 3]);
        assert!(take(9_000).is_err());
    }

    #[test]
    fn a_read_of_many_streams_delays_later_requests_by_a_second_at_most() {
        let (rates, now) = (rates(10, 3), NodeTime(1_000));
        for _ in 0..3 {
            assert_eq!(rates.count(client(1), now, Tokens::Reads(1_000)), None);
        }
        assert_eq!(rates.take(client(1), now), Err(Duration::from_millis(1_100)));
    }

    #[test]
    fn an_atomic_request_within_the_burst_is_admitted_after_its_wait() {
        for (per_second, used) in (1..=12).flat_map(|it| (1..10).map(move |used| (it, used))) {
            let rates = rates(per_second, 10);
            let send = |now| {
                rates.take(client(1), now).unwrap();
                rates.count(client(1), now, Tokens::AtomicAppends(10))
            };
            (0..used).for_each(|_| rates.take(client(1), NodeTime(0)).unwrap());
            let retry_after = send(NodeTime(0)).unwrap().wait.as_secs() + 1;
            assert_eq!(send(NodeTime(retry_after * 1_000)), None, "{per_second} {used}");
        }
    }

    #[test]
    fn clients_are_limited_by_ipv4_address_or_ipv6_network() {
        let rates = rates(1, 1);
        let take =
            |address: &str| rates.take(rate_key_at(address.parse().unwrap()), NodeTime(5)).is_ok();
        for (address, given) in [
            ("10.0.0.1", true),
            ("10.0.0.2", true),
            ("10.0.0.1", false),
            ("::ffff:10.0.0.1", false),
            ("2001:db8:0:1::1", true),
            ("2001:db8:0:1:ffff::1", false),
            ("2001:db8:0:2::1", true),
        ] {
            assert_eq!(take(address), given, "{address}");
        }
        assert!(rates.take(RateKey::Key(KeyId(7)), NodeTime(5)).is_ok());
    }

    #[test]
    fn memory_stays_bounded_with_a_million_clients() {
        let rates = rates(1, 2);
        let busy = client(u32::MAX);
        for n in 0..1_000_000 {
            // All requests are within one second, so no bucket is full again.
            let now = NodeTime(1_000 + u64::from(n) / 1_100);
            assert_eq!(rates.take(client(n), now), Ok(()));
            let _refused_mostly = rates.take(busy, now).is_err();
        }
        assert!(held(&rates) <= PARTS * CLIENTS_MAX, "{}", held(&rates));
        // The table grows once more because of the marks of removed entries, and then never again.
        let room: usize = rates.parts.iter().map(|part| part.lock().capacity()).sum();
        assert!(room <= PARTS * CLIENTS_MAX * 4, "{room}");
        // The client with the most requests is kept longest.
        assert!(rates.take(busy, NodeTime(1_900)).is_err());
    }
}
