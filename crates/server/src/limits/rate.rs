//! Rate limiting with a token bucket for each client, in bounded memory.
//!
//! A bucket is stored as the time at which it will be full again (GCRA). Each request moves this
//! time by the refill time of one token. It is refused if the bucket is empty. A full bucket equals
//! a missing one, so it can be removed.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::net::IpAddr;
use std::time::Duration;

use headwater_core::ids::NodeTime;
use headwater_uplink::wire::{RateKey, Shortage, Tokens};
use parking_lot::Mutex;

use super::Rate;

/// The number of parts of the table. Each has its own lock.
const PARTS: usize = 16;

/// The most clients in a part. If none of their buckets is full, the quarter with the fewest recent
/// requests is removed, and so gets full buckets early.
const CLIENTS_MAX: usize = 4096;

/// The client at an address.
pub(crate) fn rate_key_at(address: IpAddr) -> RateKey {
    RateKey::Address(match address.to_canonical() {
        IpAddr::V4(v4) => v4.to_ipv6_mapped().to_bits(),
        // A client can choose the other half of its address.
        IpAddr::V6(v6) => v6.to_bits() & !u128::from(u64::MAX),
    })
}

/// The buckets: for each client the time at which its bucket is full, in nanoseconds of node time.
#[derive(Debug)]
pub(crate) struct Rates {
    token_ns: u64,
    /// How far in the future that time may be for a request to be accepted.
    debt_max_ns: u64,
    parts: [Mutex<HashMap<RateKey, u64>>; PARTS],
    hasher: RandomState,
}

impl Rates {
    pub(super) fn new(rate: Rate) -> Self {
        let token_ns = 1_000_000_000 / u64::from(rate.per_second.get());
        Self {
            token_ns,
            debt_max_ns: token_ns * u64::from(rate.burst.get() - 1),
            parts: std::array::from_fn(|_| Mutex::default()),
            hasher: RandomState::new(),
        }
    }

    /// Takes the tokens of a request. `None` if the client had all that it needs.
    pub(crate) fn count(&self, client: RateKey, now: NodeTime, tokens: Tokens) -> Option<Shortage> {
        match tokens {
            Tokens::Request => {
                self.take(client, now).err().map(|wait| Shortage { admitted: 0, wait })
            }
            Tokens::Appends(appends) | Tokens::AtomicAppends(appends) => {
                let admitted = appends.min(self.available(client, now).saturating_add(1));
                if admitted == appends || matches!(tokens, Tokens::Appends(_)) {
                    self.charge(client, now, admitted.saturating_sub(1));
                }
                let wait = self.refill_time(appends - admitted);
                (admitted < appends).then_some(Shortage { admitted, wait })
            }
            Tokens::Reads(streams) => {
                self.charge(client, now, streams.saturating_sub(1));
                None
            }
            Tokens::Refund(tokens) => {
                if let Some(full_at) = self.part(client).lock().get_mut(&client) {
                    *full_at = full_at.saturating_sub(self.token_ns.saturating_mul(tokens as u64));
                }
                None
            }
        }
    }

    /// Takes a token. The error is the time until the next one.
    fn take(&self, client: RateKey, now: NodeTime) -> Result<(), Duration> {
        let now_ns = now.0.saturating_mul(1_000_000);
        let mut part = self.part(client).lock();
        let known = part.get(&client).copied();
        let full_at = known.unwrap_or(0).max(now_ns);
        let debt_ns = full_at - now_ns;
        if debt_ns > self.debt_max_ns {
            return Err(Duration::from_nanos(debt_ns - self.debt_max_ns));
        }
        if known.is_none() && part.len() >= CLIENTS_MAX {
            make_room(&mut part, now_ns);
        }
        part.insert(client, full_at.saturating_add(self.token_ns));
        Ok(())
    }

    /// The number of tokens that a client has.
    fn available(&self, client: RateKey, now: NodeTime) -> usize {
        let full_at = self.part(client).lock().get(&client).copied().unwrap_or(0);
        let debt_ns = full_at.saturating_sub(now.0.saturating_mul(1_000_000));
        let tokens =
            (self.debt_max_ns + self.token_ns).saturating_sub(debt_ns).checked_div(self.token_ns);
        tokens.and_then(|tokens| usize::try_from(tokens).ok()).unwrap_or(usize::MAX)
    }

    /// Takes more tokens for a request that has taken one, even if the client has fewer.
    fn charge(&self, client: RateKey, now: NodeTime, tokens: usize) {
        if let Some(full_at) = self.part(client).lock().get_mut(&client) {
            let from_ns = (*full_at).max(now.0.saturating_mul(1_000_000));
            *full_at = from_ns.saturating_add(self.token_ns.saturating_mul(tokens as u64));
        }
    }

    /// The time in which a client gets this many tokens.
    fn refill_time(&self, tokens: usize) -> Duration {
        Duration::from_nanos(self.token_ns.saturating_mul(tokens as u64))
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

    use std::num::NonZeroU32;

    use super::*;

    fn rates(per_second: u32, burst: u32) -> Rates {
        let number = |n| NonZeroU32::new(n).unwrap();
        Rates::new(Rate { per_second: number(per_second), burst: number(burst) })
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
