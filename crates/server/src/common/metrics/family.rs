//! Metric families and their text formats: `OpenMetrics` 1.0, and the older one of Prometheus.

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
    /// The name without `_total`. A unit is its last word.
    name: &'static str,
    help: &'static str,
    kind: MetricType,
    series: Vec<Series>,
}

/// The labels and the current value of a series.
#[derive(Debug)]
pub(crate) struct Series {
    labels: Vec<(&'static str, String)>,
    value: Value,
}

#[derive(Debug)]
pub(crate) enum Value {
    Whole(u64),
    Real(f64),
    /// A histogram in microseconds, exposed in seconds.
    Durations(Total),
    Sizes(Total),
}

impl From<u64> for Value {
    fn from(number: u64) -> Self {
        Self::Whole(number)
    }
}

impl From<f64> for Value {
    fn from(number: f64) -> Self {
        Self::Real(number)
    }
}

impl Series {
    pub(crate) fn new(labels: &[(&'static str, &str)], value: impl Into<Value>) -> Self {
        let labels = labels.iter().map(|(name, text)| (*name, escaped(text))).collect();
        Self { labels, value: value.into() }
    }
}

/// The only series of a family, which has no labels.
pub(crate) fn one(value: impl Into<Value>) -> Vec<Series> {
    vec![Series::new(&[], value)]
}

/// Like [`one`]. An unknown value has no series, so that no alert mistakes it for a number.
pub(crate) fn known(value: Option<impl Into<Value>>) -> Vec<Series> {
    value.map(one).unwrap_or_default()
}

/// A series for each text of a label.
pub(crate) fn by<'a>(
    label: &'static str,
    values: impl IntoIterator<Item = (&'a str, impl Into<Value>)>,
) -> Vec<Series> {
    values.into_iter().map(|(text, value)| Series::new(&[(label, text)], value)).collect()
}

pub(crate) fn counter(name: &'static str, series: Vec<Series>) -> Family {
    Family { name, help: "", kind: MetricType::Counter, series }
}

pub(crate) fn gauge(name: &'static str, series: Vec<Series>) -> Family {
    Family { name, help: "", kind: MetricType::Gauge, series }
}

pub(crate) fn histogram(name: &'static str, series: Vec<Series>) -> Family {
    Family { name, help: "", kind: MetricType::Histogram, series }
}

impl Family {
    pub(crate) fn help(self, help: &'static str) -> Self {
        Self { help, ..self }
    }

    fn encode(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let (name, unit) = match self.name.rsplit_once('_') {
            Some((name, "bytes")) => (name, Some(&Unit::Bytes)),
            Some((name, "seconds")) => (name, Some(&Unit::Seconds)),
            _ => (self.name, None),
        };
        let mut family = encoder.encode_descriptor(name, self.help, unit, self.kind)?;
        for Series { labels, value } in &self.series {
            if labels.is_empty() {
                value.encode(self.kind, &mut family)?;
            } else {
                value.encode(self.kind, &mut family.encode_family(labels)?)?;
            }
        }
        Ok(())
    }
}

/// The escaped text of a label.
fn escaped(text: &str) -> String {
    text.replace('\\', r"\\").replace('"', r#"\""#).replace('\n', r"\n")
}

impl Value {
    fn encode(&self, kind: MetricType, encoder: &mut MetricEncoder<'_>) -> fmt::Result {
        let counts = matches!(kind, MetricType::Counter);
        match self {
            Self::Whole(sum) if counts => encoder.encode_counter::<NoLabelSet, u64, f64>(sum, None),
            Self::Real(sum) if counts => encoder.encode_counter::<NoLabelSet, f64, f64>(sum, None),
            Self::Real(level) => encoder.encode_gauge(level),
            Self::Whole(level) => match i64::try_from(*level) {
                Ok(level) => encoder.encode_gauge(&level),
                Err(_beyond) => encoder.encode_gauge(&real(*level)),
            },
            Self::Durations(total) => encode_buckets(encoder, total, MICROS_A_SECOND),
            Self::Sizes(total) => encode_buckets(encoder, total, 1.0),
        }
    }
}

fn encode_buckets(encoder: &mut MetricEncoder<'_>, total: &Total, part: f64) -> fmt::Result {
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
                counter("hw_done_bytes", by("how", [("well", 7)])).help("Done."),
                gauge("hw_open", one(3.0)).help("Open."),
                gauge("hw_by", by("what", [("a\"b\\c\nd", 1.0)])).help("By."),
                histogram("hw_wait_seconds", one(Value::Durations(total.clone()))).help("Waits."),
                gauge("hw_whole", one(0)).help("Whole."),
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
