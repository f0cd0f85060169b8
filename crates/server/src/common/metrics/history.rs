//! The last 15 minutes of rates, latencies and errors. A sample is the difference between two
//! readings of the workers' counters, so requests pay nothing for it.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use headwater_contract::{Cause, ErrorCount, Sample};

use super::count::Total;
use super::worker::{LiveKind, Refused, WorkerMetrics};

pub(crate) const SAMPLE_INTERVAL: Duration = Duration::from_secs(2);
const KEPT_MS: u64 = 15 * 60 * 1_000;

/// The error codes that are neither the fault of the request nor caused by a limit.
const FAILURES: [&str; 3] = ["DATA_DAMAGED", "INTERNAL", "UNAVAILABLE"];

/// The samples, the oldest one first.
#[derive(Debug, Default)]
pub(crate) struct History {
    intervals: VecDeque<Interval>,
    last: Option<Totals>,
}

/// One reading of the counters of all workers.
#[derive(Debug, Default)]
pub(super) struct Totals {
    at_ms: u64,
    messages: u64,
    bytes: u64,
    live_readers: u64,
    ack: Total,
    refused: BTreeMap<&'static str, Refused>,
}

/// What has happened between two readings.
#[derive(Debug)]
struct Interval {
    sample: Sample,
    errors: Vec<ErrorCount>,
}

impl Totals {
    pub(super) fn at(at_ms: u64) -> Self {
        Self { at_ms, ..Self::default() }
    }

    pub(super) fn add(&mut self, worker: &WorkerMetrics) {
        self.messages += worker.appended_messages.get();
        self.bytes += worker.appended_bytes.get();
        self.live_readers += LiveKind::ALL.iter().map(|it| worker.live(*it).get()).sum::<u64>();
        worker.ack.add_to(&mut self.ack);
        worker.add_refused(&mut self.refused);
    }

    fn errors_since(&self, before: &Self) -> Vec<ErrorCount> {
        let errors = self.refused.iter().map(|(&code, now)| ErrorCount {
            code,
            cause: match code {
                _ if FAILURES.contains(&code) => Cause::Server,
                _ if now.is_limit => Cause::Limit,
                _ => Cause::Request,
            },
            count: now.times - before.refused.get(code).map_or(0, |before| before.times),
            first_at_ms: self.at_ms,
            last_at_ms: self.at_ms,
        });
        errors.filter(|errors| errors.count > 0).collect()
    }
}

impl History {
    /// Adds the sample between the last reading and this one.
    pub(super) fn add(&mut self, now: Totals) {
        if let Some(before) = self.last.as_ref().filter(|before| before.at_ms < now.at_ms) {
            self.intervals.push_back(Interval::between(before, &now));
        }
        let expired = self.intervals.partition_point(|it| it.sample.at_ms + KEPT_MS <= now.at_ms);
        self.intervals.drain(..expired);
        self.last = Some(now);
    }

    /// The last `count` samples.
    pub(crate) fn newest(&self, count: usize) -> impl Iterator<Item = &Sample> {
        self.intervals.iter().skip(self.intervals.len().saturating_sub(count)).map(|it| &it.sample)
    }

    /// The errors of all samples, by code.
    pub(crate) fn errors(&self) -> Vec<ErrorCount> {
        let mut by_code = BTreeMap::new();
        for new in self.intervals.iter().flat_map(|it| &it.errors) {
            let all = by_code.entry(new.code).or_insert(ErrorCount { count: 0, ..*new });
            *all =
                ErrorCount { count: all.count + new.count, first_at_ms: all.first_at_ms, ..*new };
        }
        by_code.into_values().collect()
    }
}

#[expect(clippy::cast_precision_loss, reason = "rates and quantiles are approximate")]
impl Interval {
    fn between(before: &Totals, now: &Totals) -> Self {
        let rate = |count: u64| rounded(count as f64 * 1e3 / (now.at_ms - before.at_ms) as f64);
        let earlier = before.ack.counts.iter().chain(std::iter::repeat(&0));
        let acks: Vec<u64> = now.ack.counts.iter().zip(earlier).map(|(a, b)| a - b).collect();
        let errors = now.errors_since(before);
        let count = |is_failure| {
            let errors = errors.iter().filter(|it| (it.cause == Cause::Server) == is_failure);
            errors.map(|it| it.count).sum()
        };
        let sample = Sample {
            at_ms: now.at_ms,
            appends_per_second: rate(acks.iter().sum()),
            messages_per_second: rate(now.messages - before.messages),
            bytes_per_second: rate(now.bytes - before.bytes),
            live_readers: now.live_readers,
            ack_p50_ms: Self::quantile_ms(0.5, now.ack.bounds, &acks),
            ack_p99_ms: Self::quantile_ms(0.99, now.ack.bounds, &acks),
            refused: count(false),
            failed: count(true),
        };
        Self { sample, errors }
    }

    /// Interpolates within a bucket of the histogram, as Prometheus does.
    fn quantile_ms(quantile: f64, bounds_us: &[u64], counts: &[u64]) -> Option<f64> {
        let mut rank = quantile * counts.iter().sum::<u64>() as f64;
        let mut lower = 0.0;
        for (bucket, count) in counts.iter().map(|count| *count as f64).enumerate() {
            let upper = bounds_us.get(bucket).map_or(lower, |bound| *bound as f64 / 1e3);
            if count > 0.0 && rank <= count {
                return Some(rounded(lower + (upper - lower) * rank / count));
            }
            (rank, lower) = (rank - count, upper);
        }
        None
    }
}

fn rounded(number: f64) -> f64 {
    (number * 1e3).round() / 1e3
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read(history: &mut History, worker: &WorkerMetrics, at_ms: u64) {
        let mut totals = Totals::at(at_ms);
        totals.add(worker);
        history.add(totals);
    }

    #[test]
    fn a_sample_has_the_rates_and_quantiles_of_its_interval_only() {
        let (mut history, worker) = (History::default(), WorkerMetrics::default());
        worker.ack.took(Duration::from_mins(1));
        worker.appended_bytes.add(7);
        read(&mut history, &worker, 1_000);
        (0..98).for_each(|_| worker.ack.took(Duration::from_micros(700)));
        (0..2).for_each(|_| worker.ack.took(Duration::from_millis(20)));
        worker.appended_messages.add(300);
        worker.appended_bytes.add(5_000);
        worker.refused("INTERNAL", false);
        (0..3).for_each(|_| worker.refused("DISK_FULL", true));
        read(&mut history, &worker, 3_000);
        read(&mut history, &worker, 5_000);
        let samples = json!(history.newest(9).collect::<Vec<_>>());
        let busy = json!({
            "at_ms": 3_000, "appends_per_second": 50.0, "messages_per_second": 150.0,
            "bytes_per_second": 2_500.0, "live_readers": 0, "ack_p50_ms": 0.755,
            "ack_p99_ms": 17.5, "refused": 3, "failed": 1,
        });
        assert_eq!(samples[0], busy);
        assert_eq!((&samples[1]["ack_p50_ms"], &samples[1]["failed"]), (&json!(null), &json!(0)));
    }

    #[test]
    fn samples_and_errors_are_kept_for_fifteen_minutes() {
        let (mut history, worker) = (History::default(), WorkerMetrics::default());
        for second in (0..=1_000).step_by(2) {
            match second {
                10 => worker.refused("STREAM_NOT_FOUND", false),
                50 | 200 | 300 => worker.refused("DISK_FULL", true),
                _ => {}
            }
            read(&mut history, &worker, second * 1_000);
        }
        assert_eq!(history.newest(usize::MAX).count(), 450);
        let (code, cause) = ("DISK_FULL", Cause::Limit);
        let full = ErrorCount { code, cause, count: 2, first_at_ms: 200_000, last_at_ms: 300_000 };
        assert_eq!(history.errors(), [full]);
    }
}
