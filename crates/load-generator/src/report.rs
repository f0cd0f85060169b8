//! The results of a run, in the order of output.

use std::time::Duration;

use serde_json::{Number, Value};

use crate::latency::Latency;

/// The name and the value of a result.
type Field = (&'static str, Value);

/// Named results. Names end with the unit and never change.
#[derive(Debug, Default)]
pub struct Report(Vec<Field>);

impl Report {
    pub(crate) fn new(work: &'static str) -> Self {
        Self(vec![("work", work.into())])
    }

    pub(crate) fn add(&mut self, name: &'static str, value: impl Into<Value>) {
        self.0.push((name, value.into()));
    }

    /// Adds a number, rounded to `decimals`. Null if it could not be computed.
    pub(crate) fn number(&mut self, name: &'static str, value: Option<f64>, decimals: i32) {
        let factor = 10_f64.powi(decimals);
        let rounded = value.map(|value| (value * factor).round() / factor);
        let number = rounded.and_then(Number::from_f64);
        self.add(name, number.map_or(Value::Null, Value::Number));
    }

    /// Adds the length of the measurement, and what was appended in it.
    pub(crate) fn appends(&mut self, messages: u64, bytes: u64, elapsed: Duration) {
        self.number("seconds", Some(elapsed.as_secs_f64()), 3);
        self.add("appends", messages);
        self.number("appends_per_s", per_second(messages as f64, elapsed), 1);
        self.number("mb_per_s", mb_per_second(bytes, elapsed), 2);
    }

    pub(crate) fn latency(&mut self, latency: &Latency) {
        for (name, quantile) in
            [("p50_ms", 0.5), ("p90_ms", 0.9), ("p99_ms", 0.99), ("p999_ms", 0.999)]
        {
            self.number(name, latency.quantile_ms(quantile), 3);
        }
        self.number("max_ms", latency.quantile_ms(1.0), 3);
    }

    /// Copies the result `from` of `other`, if present, under the name `name`.
    pub(crate) fn add_from(&mut self, other: &Self, from: &str, name: &'static str) {
        if let Some((_, value)) = other.0.iter().find(|(known, _)| *known == from) {
            self.add(name, value.clone());
        }
    }

    /// Appends all results of `other`.
    pub(crate) fn extend(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    /// The results, in the order of output.
    pub fn fields(&self) -> &[Field] {
        &self.0
    }
}

/// `amount` divided by `count`.
pub(crate) fn per(amount: f64, count: u64) -> Option<f64> {
    (count > 0).then(|| amount / count as f64)
}

/// `amount` per second.
pub(crate) fn per_second(amount: f64, elapsed: Duration) -> Option<f64> {
    (!elapsed.is_zero()).then(|| amount / elapsed.as_secs_f64())
}

/// Megabytes (10^6 bytes) per second.
pub(crate) fn mb_per_second(bytes: u64, elapsed: Duration) -> Option<f64> {
    per_second(bytes as f64 / 1e6, elapsed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_are_rounded_and_division_by_zero_is_null() {
        let mut report = Report::new("x");
        report.number("a", Some(1.23456), 2);
        report.number("b", per(1.0, 0), 2);
        report.number("c", per_second(1.0, Duration::ZERO), 2);
        report.number("d", mb_per_second(3_000_000, Duration::from_secs(2)), 1);
        let json = serde_json::to_string(report.fields()).unwrap();
        assert_eq!(json, r#"[["work","x"],["a",1.23],["b",null],["c",null],["d",1.5]]"#);
    }
}
