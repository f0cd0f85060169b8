//! The memory in which streams may grow beyond 10,000 keys (`limits.md`).

use headwater_core::state::StreamMemory;

/// The server warns at this share of the streams' memory, and keys stop growing there.
pub const MEMORY_WARNING_PERCENT: u8 = 80;

/// By how many bytes `memory` has to shrink before streams may grow beyond 10,000 keys. Zero if
/// they may. `limit` is the memory of streams. Forgetting keys lowers both of the compared sums.
#[inline]
pub(super) fn excess_for_keys(memory: StreamMemory, limit: u64) -> u64 {
    let extra_keys_max = limit / 2;
    let warned_from = limit.saturating_mul(MEMORY_WARNING_PERCENT.into()).div_ceil(100);
    let of_keys = (memory.extra_keys + 1).saturating_sub(extra_keys_max);
    let of_all = (memory.without_temporary + 1).saturating_sub(warned_from);
    of_keys.max(of_all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_grow_until_they_take_half_or_all_but_temporary_producers_take_80_percent() {
        let excess = |without_temporary, extra_keys| {
            excess_for_keys(StreamMemory { total: 2_000, without_temporary, extra_keys }, 1_000)
        };
        assert_eq!(excess(799, 499), 0);
        assert_eq!(excess(799, 500), 1);
        assert_eq!(excess(800, 0), 1);
        assert_eq!(excess(900, 520), 101);
        assert_eq!(excess(810, 600), 101);
    }

    #[test]
    fn keys_grow_while_the_total_is_below_half_of_the_limit() {
        for limit in 0..60 {
            for total in 0..limit / 2 {
                for without_temporary in 0..=total {
                    for extra_keys in 0..=without_temporary {
                        let memory = StreamMemory { total, without_temporary, extra_keys };
                        assert_eq!(excess_for_keys(memory, limit), 0, "{memory:?} of {limit}");
                    }
                }
            }
        }
    }
}
