//! Bounds the rate of a warning that names a stream, since clients decide how often it is due.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use headwater_core::ids::{NodeTime, StreamName};

/// In this many milliseconds, the log names each stream once, and at most this many streams.
const PERIOD_MS: u64 = 60_000;
const STREAMS_A_PERIOD: usize = 10;

/// What the log has said in the current period.
#[derive(Default)]
pub struct LoggedStreams {
    /// Hashes, because a purge must leave no name in memory.
    streams: Vec<u64>,
    period_end: NodeTime,
}

impl LoggedStreams {
    /// Whether this stream gets a line.
    pub fn is_due(&mut self, name: &StreamName, now: NodeTime) -> bool {
        if now >= self.period_end {
            self.streams.clear();
            self.period_end = now.plus(PERIOD_MS);
        }
        let stream = BuildHasherDefault::<DefaultHasher>::new().hash_one(name.key());
        let is_due = self.streams.len() < STREAMS_A_PERIOD && !self.streams.contains(&stream);
        if is_due {
            self.streams.push(stream);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_minute_names_ten_streams_once() {
        let mut log = LoggedStreams::default();
        let mut logged = |streams: usize, ms: u64| {
            let names =
                (0..streams).map(|number| StreamName::on_base(&format!("/{number}")).unwrap());
            names.filter(|name| log.is_due(name, NodeTime(ms))).count()
        };
        assert_eq!(logged(1, 5), 1);
        assert_eq!(logged(2, 6), 1);
        assert_eq!(logged(100, 60_004), 8);
        assert_eq!(logged(100, 60_005), 10);
    }
}
