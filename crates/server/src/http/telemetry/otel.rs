//! OpenTelemetry traces: one span for each sampled request, exported to a collector with OTLP over
//! HTTP. The standard `OTEL_…` environment variables configure it.
//!
//! ```text
//! response headers ready ─► sampled? ─► queue full? ─► span ─► queue ─► export thread ─► collector
//! ```
//! A span is built at the end of a request, from data that exists anyway. A request that is not
//! sampled only costs a check of its headers, and no memory.
//!
//! The feature is off by default, since its libraries are many crates. `tracing-opentelemetry`
//! would allocate spans before it knows whether a request is sampled, and the library's own
//! exporters would add `reqwest` or `tonic`.

mod collector;

use std::sync::Arc;
use std::time::Duration;

use headwater_core::access::hide_tokens;
use headwater_engine::clock;
use http::request::Parts;
use http::uri::Authority;
use http::{Method, Version, header};
use opentelemetry::trace::{
    SpanContext, SpanId, SpanKind, Status, TraceFlags, TraceId, TraceState,
};
use opentelemetry::{InstrumentationScope, KeyValue};
use opentelemetry_sdk::trace::{
    IdGenerator as _, RandomIdGenerator, Sampler, SamplingDecision, ShouldSample as _, SpanData,
    SpanEvents, SpanLinks,
};

use self::collector::{Collector, setting};
use super::safe_target;
use crate::config::Config;
use crate::http::request::client::client;
use crate::http::request::ids;

/// The longest text of a client that a span stores, in bytes, since many spans may be queued.
const TEXT_BYTES_MAX: usize = 1024;

/// The tracer, if the environment names a collector.
#[derive(Clone)]
pub(crate) struct Traces(Option<Arc<Tracer>>);

struct Tracer {
    sampling: Sampling,
    scope: InstrumentationScope,
    /// The scheme of the server's own URL, `http` or `https`.
    scheme: &'static str,
    collector: Collector,
}

/// The position of a request in a trace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct TraceContext {
    trace: TraceId,
    /// The parent span, if `traceparent` names one.
    parent: Option<SpanId>,
}

impl Traces {
    /// Reads the configuration from the environment; without the address of a collector, tracing is
    /// off. `secure` says whether clients use TLS. The error describes an invalid setting.
    pub(crate) fn start(secure: bool) -> Result<Self, String> {
        let is = |name: &str, value: &str| {
            setting(name).is_some_and(|set| set.eq_ignore_ascii_case(value))
        };
        if is("OTEL_SDK_DISABLED", "true") || is("OTEL_TRACES_EXPORTER", "none") {
            return Ok(Self(None));
        }
        let Some(collector) = Collector::start()? else { return Ok(Self(None)) };
        let version = env!("CARGO_PKG_VERSION");
        Ok(Self(Some(Arc::new(Tracer {
            sampling: Sampling::from_environment(),
            scope: InstrumentationScope::builder("headwater").with_version(version).build(),
            scheme: if secure { "https" } else { "http" },
            collector,
        }))))
    }

    /// Records a request when its response headers are ready, `took` after its own headers arrived.
    /// `id` is its request id if the log mentions it, and `route` its path template.
    pub(crate) fn answered(
        &self,
        config: &Config,
        head: &Parts,
        status: u16,
        took: Duration,
        id: Option<&str>,
        route: impl FnOnce() -> Option<String>,
    ) {
        if let Some(tracer) = &self.0
            && let Some(context) = tracer.sampling.take(head)
            && let Some(room) = tracer.collector.room()
        {
            let mut span = tracer.span(config, head, context, took, route());
            add_response_attributes(&mut span, status, id);
            room.send(span);
        }
    }

    /// Exports the remaining spans, as far as the collector accepts them in time. Blocks for up to
    /// two seconds.
    pub(crate) fn finish(&self) {
        if let Some(tracer) = &self.0 {
            tracer.collector.finish();
        }
    }
}

impl Tracer {
    /// The span of a request, with the attributes of the semantic conventions for HTTP servers.
    fn span(
        &self,
        config: &Config,
        head: &Parts,
        context: TraceContext,
        took: Duration,
        route: Option<String>,
    ) -> SpanData {
        let end_time = clock::wall_time();
        let TraceContext { trace, parent } = context;
        let state = parent.map(|_| state(head)).unwrap_or_default();
        let id = RandomIdGenerator::default().new_span_id();
        let (method, unknown_method) = method(&head.method);
        // Clients can send any method, but span names need low cardinality.
        let verb = if unknown_method.is_some() { "HTTP" } else { method };
        let field = |name| head.headers.get(name).and_then(|value| value.to_str().ok());
        let target = safe_target::path_and_query(config, &head.uri);
        let (path, query) = match target.split_once('?') {
            Some((path, query)) => (path, Some(query)),
            None => (&*target, None),
        };
        // The address and scheme of the original client, not of a proxy.
        let client = client(config, head);
        let client = client.as_ref();
        let address = client.map(|client| client.address.to_string());
        let scheme = client.and_then(|client| client.scheme).unwrap_or(self.scheme);
        let asked = client.and_then(|client| client.host.as_deref());
        let host = asked.or(field(header::HOST)).and_then(|host| host.parse::<Authority>().ok());
        let port = host.as_ref().and_then(Authority::port_u16);
        let name = match &route {
            Some(route) => format!("{verb} {route}").into(),
            None => verb.into(),
        };
        let mut attributes = vec![
            KeyValue::new("http.request.method", method),
            KeyValue::new("url.scheme", scheme),
            text("url.path", path),
        ];
        let optional = [
            route.map(|route| KeyValue::new("http.route", route)),
            query.map(|query| text("url.query", query)),
            version(head.version).map(|is| KeyValue::new("network.protocol.version", is)),
            host.map(|host| text("server.address", host.host())),
            address.map(|address| KeyValue::new("client.address", address)),
            port.map(|port| KeyValue::new("server.port", i64::from(port))),
            field(header::USER_AGENT).map(|agent| text("user_agent.original", agent)),
            unknown_method.map(|name| text("http.request.method_original", name)),
        ];
        attributes.extend(optional.into_iter().flatten());
        SpanData {
            span_context: SpanContext::new(trace, id, TraceFlags::SAMPLED, false, state),
            parent_span_id: parent.unwrap_or(SpanId::INVALID),
            parent_span_is_remote: parent.is_some(),
            span_kind: SpanKind::Server,
            name,
            start_time: end_time.checked_sub(took).unwrap_or(end_time),
            end_time,
            attributes,
            dropped_attributes_count: 0,
            events: SpanEvents::default(),
            links: SpanLinks::default(),
            status: Status::Unset,
            instrumentation_scope: self.scope.clone(),
        }
    }
}

/// Adds the attributes of the response. A 4xx is no error of a server span.
fn add_response_attributes(span: &mut SpanData, status: u16, id: Option<&str>) {
    span.attributes.push(KeyValue::new("http.response.status_code", i64::from(status)));
    span.attributes.extend(id.map(|id| text("headwater.request_id", id)));
    if status >= 500 {
        span.attributes.push(KeyValue::new("error.type", status.to_string()));
        span.status = Status::error("");
    }
}

/// An attribute with a client's text, without tokens, and cut to [`TEXT_BYTES_MAX`].
fn text(name: &'static str, value: &str) -> KeyValue {
    let value = hide_tokens(value);
    KeyValue::new(name, value[..value.floor_char_boundary(TEXT_BYTES_MAX)].to_owned())
}

/// The `tracestate` of earlier systems. Empty if it is too long or malformed.
fn state(head: &Parts) -> TraceState {
    let values = head.headers.get_all("tracestate").iter().filter_map(|value| value.to_str().ok());
    let state = values.collect::<Vec<_>>().join(",");
    if state.len() > TEXT_BYTES_MAX { TraceState::NONE } else { state.parse().unwrap_or_default() }
}

/// The sampler: decides which requests are traced.
#[derive(Debug)]
struct Sampling {
    /// Whether a request with a `traceparent` follows the sampling decision of its parent.
    by_parent: bool,
    otherwise: Sampler,
}

impl Sampling {
    fn from_environment() -> Self {
        let [name, argument] = ["OTEL_TRACES_SAMPLER", "OTEL_TRACES_SAMPLER_ARG"].map(setting);
        let (name, argument) = (name.as_deref(), argument.as_deref());
        Self::new(name.unwrap_or(Self::DEFAULT), argument).unwrap_or_else(|| {
            // Other programs may support this sampler. OpenTelemetry requires a warning and the
            // default.
            tracing::warn!(name, argument, "unknown trace sampler; {} is used", Self::DEFAULT);
            Self { by_parent: true, otherwise: Sampler::AlwaysOn }
        })
    }

    const DEFAULT: &str = "parentbased_always_on";

    fn new(name: &str, argument: Option<&str>) -> Option<Self> {
        let root = name.strip_prefix("parentbased_");
        let otherwise = match root.unwrap_or(name) {
            "always_on" => Sampler::AlwaysOn,
            "always_off" => Sampler::AlwaysOff,
            "traceidratio" => {
                let ratio = argument.map_or(Some(1.0), |argument| argument.parse().ok())?;
                (0.0..=1.0).contains(&ratio).then_some(Sampler::TraceIdRatioBased(ratio))?
            }
            _ => return None,
        };
        Some(Self { by_parent: root.is_some(), otherwise })
    }

    /// The trace context of a request, if it is sampled. Does not allocate.
    fn take(&self, head: &Parts) -> Option<TraceContext> {
        let (context, parent_is_sampled) =
            if let Some([trace, span, flags]) = ids::traceparent(&head.headers) {
                let trace = TraceId::from_hex(trace).ok()?;
                let parent = Some(SpanId::from_hex(span).ok()?);
                let flags = u8::from_str_radix(flags, 16).ok()?;
                (TraceContext { trace, parent }, Some(flags & 1 == 1))
            } else {
                let trace = RandomIdGenerator::default().new_trace_id();
                (TraceContext { trace, parent: None }, None)
            };
        let is_sampled = match parent_is_sampled {
            Some(is_sampled) if self.by_parent => is_sampled,
            _ => {
                let kind = SpanKind::Server;
                let result = self.otherwise.should_sample(None, context.trace, "", &kind, &[], &[]);
                result.decision == SamplingDecision::RecordAndSample
            }
        };
        is_sampled.then_some(context)
    }
}

/// The name of the method. For an unknown one, also the text that the client sent.
fn method(method: &Method) -> (&'static str, Option<&str>) {
    let known =
        ["GET", "HEAD", "POST", "PUT", "DELETE", "OPTIONS", "PATCH", "CONNECT", "TRACE", "QUERY"];
    match known.into_iter().find(|known| method == known) {
        Some(known) => (known, None),
        None => ("_OTHER", Some(method.as_str())),
    }
}

fn version(version: Version) -> Option<&'static str> {
    match version {
        Version::HTTP_10 => Some("1.0"),
        Version::HTTP_11 => Some("1.1"),
        Version::HTTP_2 => Some("2"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use allocation_counter::measure;
    use http::Request;

    use super::*;

    const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";

    fn head(flags: Option<&str>) -> Parts {
        let mut request = Request::post("/demo/a?offset=-1").header("Host", "a.example:80");
        if let Some(flags) = flags {
            let parent = format!("00-{TRACE}-00f067aa0ba902b7-{flags}");
            request = request.header("traceparent", parent);
        }
        request.body(()).unwrap().into_parts().0
    }

    #[test]
    fn each_sampler_name_selects_the_expected_requests() {
        let takes = |name: &str, argument, flags| {
            Sampling::new(name, argument).unwrap().take(&head(flags)).is_some()
        };
        let (in_sampled, in_other) = (Some("01"), Some("00"));
        for (name, argument, [alone, sampled, other]) in [
            ("always_on", None, [true, true, true]),
            ("always_off", None, [false, false, false]),
            ("traceidratio", Some("0"), [false, false, false]),
            ("traceidratio", None, [true, true, true]),
            ("parentbased_always_on", None, [true, true, false]),
            ("parentbased_always_off", None, [false, true, false]),
            ("parentbased_traceidratio", Some("0.0"), [false, true, false]),
        ] {
            let taken = [None, in_sampled, in_other].map(|flags| takes(name, argument, flags));
            assert_eq!(taken, [alone, sampled, other], "{name}");
        }
        for (name, argument) in [
            ("jaeger_remote", None),
            ("", None),
            ("traceidratio", Some("2")),
            ("traceidratio", Some("x")),
        ] {
            assert!(Sampling::new(name, argument).is_none(), "{name} {argument:?}");
        }
    }

    #[test]
    fn traceidratio_samples_about_that_share_of_traces() {
        let sampling = Sampling::new("traceidratio", Some("0.25")).unwrap();
        let taken = (0..4000).filter(|_| sampling.take(&head(None)).is_some()).count();
        // The bounds are nine standard deviations away from the mean.
        assert!((750..=1250).contains(&taken), "{taken}");
    }

    #[test]
    fn a_request_that_is_not_sampled_takes_no_memory() {
        for name in ["always_off", "parentbased_always_off"] {
            let sampling = Sampling::new(name, None).unwrap();
            for head in [head(None), head(Some("00"))] {
                let used = measure(|| assert_eq!(sampling.take(&head), None));
                assert_eq!(used.count_total, 0, "{name}");
            }
        }
        assert!(measure(|| drop(head(None))).count_total > 0, "allocations are counted");
    }

    #[test]
    fn long_texts_of_clients_are_cut() {
        let long = format!("{}ü", "x".repeat(TEXT_BYTES_MAX - 1));
        assert_eq!(text("a", &long).value.as_str().len(), TEXT_BYTES_MAX - 1);
        let mut head = head(Some("01"));
        head.headers.insert("tracestate", "a=1".parse().unwrap());
        head.headers.append("tracestate", "b=2".parse().unwrap());
        assert_eq!(state(&head).header(), "a=1,b=2");
        head.headers
            .append("tracestate", format!("c={}", "x".repeat(TEXT_BYTES_MAX)).parse().unwrap());
        assert_eq!(state(&head), TraceState::NONE);
    }
}
