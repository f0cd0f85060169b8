//! The times at which the messages of an entry or block were appended, as their head stores them.

use headwater_core::ids::{Record, WallTime};
use headwater_core::varint;

use crate::codec::{Cursor, put_varint};

/// The time of the messages from `record` on, up to the next run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimeRun {
    /// The ordinal of the first message.
    pub record: Record,
    /// `None` if these messages were stored without a time.
    pub time: Option<WallTime>,
}

/// The time of a message among ascending runs.
pub fn time_of(runs: &[TimeRun], record: Record) -> Option<WallTime> {
    runs[..runs.partition_point(|run| run.record <= record)].last()?.time
}

/// The number of bytes that [`encode`] writes.
pub(crate) fn encoded_len(first: Record, runs: &[TimeRun]) -> u64 {
    differences(first, runs).map(varint::len).sum()
}

/// Encodes the runs of a head whose first message is `first`.
pub(crate) fn encode(out: &mut Vec<u8>, first: Record, runs: &[TimeRun]) {
    differences(first, runs).for_each(|number| put_varint(out, number));
}

/// Decodes runs, after one without a time at `first`.
pub(crate) fn decode(first: Record, bytes: &[u8]) -> impl Iterator<Item = TimeRun> {
    let mut cursor = Cursor::new(bytes);
    std::iter::successors(Some(TimeRun { record: first, time: None }), move |before| {
        let record = Record(before.record.0.checked_add(cursor.varint()?)?);
        let ms = before.time.unwrap_or_default().0.wrapping_add(cursor.varint()?);
        Some(TimeRun { record, time: (ms > 0).then_some(WallTime(ms)) })
    })
}

/// Record and time of each run, minus those of the run before. The clock can go back, so the
/// difference of times wraps.
fn differences(first: Record, runs: &[TimeRun]) -> impl Iterator<Item = u64> {
    let mut before = (first.0, 0);
    runs.iter().flat_map(move |run| {
        let now = (run.record.0, run.time.unwrap_or_default().0);
        let (record, ms) = std::mem::replace(&mut before, now);
        [now.0 - record, now.1.wrapping_sub(ms)]
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn runs_are_decoded_as_they_were_encoded(
            times in prop::collection::btree_map(7..99u64, prop::option::of(1..=u64::MAX), 0..9),
        ) {
            let run = |(record, ms): (u64, Option<u64>)| {
                TimeRun { record: Record(record), time: ms.map(WallTime) }
            };
            let (runs, mut bytes): (Vec<_>, _) = (times.into_iter().map(run).collect(), Vec::new());
            encode(&mut bytes, Record(7), &runs);
            prop_assert_eq!(bytes.len() as u64, encoded_len(Record(7), &runs));
            prop_assert_eq!(decode(Record(7), &bytes).skip(1).collect::<Vec<_>>(), runs);
        }
    }
}
