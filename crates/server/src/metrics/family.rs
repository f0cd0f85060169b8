//! Metric families and their text formats: `OpenMetrics` 1.0, and the older one of Prometheus.

use std::borrow::Cow;
use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::text::encode;
use prometheus_client::encoding::{DescriptorEncoder, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::{Registry, Unit};

use super::count::Total;

/// The format of a scrape.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    /// `OpenMetrics` 1.0.
    OpenMetrics,
    /// The text format of Prometheus, for clients that do not ask for `OpenMetrics`, such as
    /// `promtool`.
    Text,
}

impl Format {
    /// The format for the `Accept` header of a request.
    pub(crate) fn accepted(accept: &str) -> Self {
        let is_asked_for = accept.to_ascii_lowercase().contains("application/openmetrics-text");
        if is_asked_for { Self::OpenMetrics } else { Self::Text }
    }

    /// The content type of the format.
    pub(crate) fn media_type(self) -> &'static str {
        match self {
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
            Self::Text => "text/plain; version=0.0.4; charset=utf-8",
        }
    }
}

/// Durations are counted in microseconds and exposed in seconds.
const MICROS_A_SECOND: f64 = 1e6;

/// A metric family: a metric with all its series.
#[derive(Debug)]
pub(crate) struct Family {
    /// The name without unit and `_total`.
    name: &'static str,
    help: &'static str,
    unit: Option<Unit>,
    kind: MetricType,
    series: Vec<Series>,
}

/// The labels and the value of a series.
type Series = (Vec<(&'static str, Cow<'static, str>)>, Value);

/// Constant labels of a series. They need no escaping.
pub(crate) type Labels = Vec<(&'static str, &'static str)>;

/// The current value of a series.
#[derive(Debug)]
pub(crate) enum Value {
    Count(u64),
    /// A counter with fractions.
    Sum(f64),
    Level(f64),
    /// A gauge of whole numbers.
    Number(u64),
    /// A histogram in microseconds, exposed in seconds.
    Durations(Total),
    Sizes(Total),
}

/// The value of a gauge.
pub(crate) fn level(number: u64) -> Value {
    Value::Number(number)
}

impl Family {
    fn new(kind: MetricType, name: &'static str, unit: Option<Unit>, help: &'static str) -> Self {
        Self { name, help, unit, kind, series: Vec::new() }
    }

    /// A counter.
    pub(crate) fn counter(name: &'static str, unit: Option<Unit>, help: &'static str) -> Self {
        Self::new(MetricType::Counter, name, unit, help)
    }

    /// A gauge.
    pub(crate) fn gauge(name: &'static str, unit: Option<Unit>, help: &'static str) -> Self {
        Self::new(MetricType::Gauge, name, unit, help)
    }

    /// A histogram.
    pub(crate) fn histogram(name: &'static str, unit: Option<Unit>, help: &'static str) -> Self {
        Self::new(MetricType::Histogram, name, unit, help)
    }

    /// Adds the only series, which has no labels.
    pub(crate) fn only(self, value: Value) -> Self {
        self.with(Vec::new(), value)
    }

    /// Adds a series.
    pub(crate) fn with(mut self, labels: Labels, value: Value) -> Self {
        let labels = labels.into_iter().map(|(name, text)| (name, text.into())).collect();
        self.series.push((labels, value));
        self
    }

    /// Adds several series.
    pub(crate) fn each(self, series: impl IntoIterator<Item = (Labels, Value)>) -> Self {
        series.into_iter().fold(self, |family, (labels, value)| family.with(labels, value))
    }

    /// Adds several series with a label whose text may need escaping, such as a name that a client
    /// has chosen.
    pub(crate) fn by<'a>(
        mut self,
        label: &'static str,
        series: impl IntoIterator<Item = (&'a str, Value)>,
    ) -> Self {
        let series = series.into_iter();
        self.series.extend(series.map(|(text, value)| (vec![(label, escaped(text))], value)));
        self
    }

    fn encode(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let Self { name, help, unit, kind, series } = self;
        let mut family = encoder.encode_descriptor(name, help, unit.as_ref(), *kind)?;
        for (labels, value) in series {
            if labels.is_empty() {
                value.encode(&mut family)?;
            } else {
                value.encode(&mut family.encode_family(labels)?)?;
            }
        }
        Ok(())
    }
}

/// The escaped text of a label.
fn escaped(text: &str) -> Cow<'static, str> {
    text.replace('\\', r"\\").replace('"', r#"\""#).replace('\n', r"\n").into()
}

impl Value {
    fn encode(&self, encoder: &mut MetricEncoder<'_>) -> fmt::Result {
        match self {
            Self::Count(count) => encoder.encode_counter::<NoLabelSet, u64, f64>(count, None),
            Self::Sum(sum) => encoder.encode_counter::<NoLabelSet, f64, f64>(sum, None),
            Self::Level(level) => encoder.encode_gauge(level),
            Self::Number(number) => match i64::try_from(*number) {
                Ok(number) => encoder.encode_gauge(&number),
                Err(_beyond) => encoder.encode_gauge(&real(*number)),
            },
            Self::Durations(total) => histogram(encoder, total, MICROS_A_SECOND),
            Self::Sizes(total) => histogram(encoder, total, 1.0),
        }
    }
}

fn histogram(encoder: &mut MetricEncoder<'_>, total: &Total, part: f64) -> fmt::Result {
    let bounds = total.bounds.iter().map(|bound| real(*bound) / part).chain([f64::MAX]);
    let buckets: Vec<(f64, u64)> = bounds.zip(total.counts.iter().copied()).collect();
    let count = total.counts.iter().sum();
    encoder.encode_histogram::<NoLabelSet>(real(total.sum) / part, count, &buckets, None)
}

/// A number as the format has it. Above 2^53 it is rounded.
#[expect(clippy::cast_precision_loss, reason = "the format only has floating-point numbers")]
pub(crate) fn real(number: u64) -> f64 {
    number as f64
}

#[derive(Debug)]
struct Families(Vec<Family>);

impl Collector for Families {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|family| family.encode(&mut encoder))
    }
}

/// The text of a scrape.
pub(crate) fn write(families: Vec<Family>, format: Format) -> String {
    let mut registry = Registry::default();
    registry.register_collector(Box::new(Families(families)));
    let mut text = String::new();
    encode(&mut text, &registry).expect("writing to a string does not fail");
    match format {
        Format::OpenMetrics => text,
        Format::Text => older(&text),
    }
}

/// Converts `text` to the older Prometheus format. There, the help of a counter is under its full
/// name, and units are only part of names.
fn older(text: &str) -> String {
    let mut older = String::with_capacity(text.len());
    let mut help = None;
    for line in text.lines().filter(|line| !line.starts_with("# UNIT ") && *line != "# EOF") {
        if let Some(rest) = line.strip_prefix("# HELP ") {
            help = rest.split_once(' ');
            continue;
        }
        let counter = line.strip_prefix("# TYPE ").and_then(|typed| typed.strip_suffix(" counter"));
        if let Some((name, help)) = help.take() {
            let total = if counter.is_some() { "_total" } else { "" };
            older.extend(["# HELP ", name, total, " ", help, "\n"]);
        }
        match counter {
            Some(name) => older.extend(["# TYPE ", name, "_total counter\n"]),
            None => older.extend([line, "\n"]),
        }
    }
    older
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::count::Durations;
    use super::*;

    #[test]
    fn a_scrape_has_a_head_for_each_family_and_a_line_for_each_series() {
        let durations = Durations::default();
        durations.took(Duration::from_millis(2));
        let mut total = Total::default();
        durations.add_to(&mut total);
        let families = || {
            vec![
                Family::counter("hw_done", Some(Unit::Bytes), "Done.")
                    .with(vec![("how", "well")], Value::Count(7)),
                Family::gauge("hw_open", None, "Open.").only(Value::Level(3.0)),
                Family::gauge("hw_by", None, "By.").by("what", [("a\"b\\c\nd", Value::Level(1.0))]),
                Family::histogram("hw_wait", Some(Unit::Seconds), "Waits.")
                    .only(Value::Durations(total.clone())),
                Family::gauge("hw_whole", None, "Whole.").only(Value::Number(0)),
            ]
        };
        let text = write(families(), Format::OpenMetrics);
        let has = |line: &str| assert!(text.lines().any(|l| l == line), "{line}\n{text}");
        has("# TYPE hw_done_bytes counter");
        has("# UNIT hw_done_bytes bytes");
        has("hw_done_bytes_total{how=\"well\"} 7");
        has("hw_open 3.0");
        has(r#"hw_by{what="a\"b\\c\nd"} 1.0"#);
        has("hw_wait_seconds_sum 0.002");
        has("hw_wait_seconds_bucket{le=\"0.001\"} 0");
        has("hw_wait_seconds_bucket{le=\"0.0025\"} 1");
        has("hw_wait_seconds_bucket{le=\"+Inf\"} 1");
        has("hw_whole 0");
        has("# EOF");
        let text = write(families(), Format::Text);
        assert!(text.starts_with(
            "# HELP hw_done_bytes_total Done.\n# TYPE hw_done_bytes_total counter\n\
             hw_done_bytes_total{how=\"well\"} 7\n# HELP hw_open Open.\n# TYPE hw_open gauge\n"
        ));
        assert!(!text.contains("# EOF") && !text.contains("# UNIT"));
    }

    #[test]
    fn the_accept_header_selects_the_exposition_format() {
        let prometheus =
            "application/openmetrics-text;version=1.0.0;q=0.6,text/plain;q=0.5,*/*;q=0.1";
        assert_eq!(Format::accepted(prometheus), Format::OpenMetrics);
        assert_eq!(Format::accepted("*/*"), Format::Text);
    }
}
