//! Traces, as a collector gets them.

use std::collections::BTreeMap;
use std::io::{self, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use headwater_plain_http::Received;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1 as trace;
use prost::Message as _;

use crate::support::{Directory, Server, eventually, finish, headwater, mock_listener, send};

const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
const PARENT: &str = "00f067aa0ba902b7";

/// Longer than any test: what waits for this never happens.
const NEVER_MS: &str = "3600000";

/// Attributes whose values are texts or numbers.
fn attributes(pairs: &[KeyValue]) -> BTreeMap<String, String> {
    let text = |pair: &KeyValue| match pair.value.clone().and_then(|any| any.value) {
        Some(Value::StringValue(text)) => text,
        Some(Value::IntValue(number)) => number.to_string(),
        other => panic!("{} is {other:?}", pair.key),
    };
    pairs.iter().map(|pair| (pair.key.clone(), text(pair))).collect()
}

fn hex(id: &[u8]) -> String {
    id.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat()
}

/// A span as it came, with what its resource says.
#[derive(Debug, Clone)]
struct Span {
    fields: trace::Span,
    attributes: BTreeMap<String, String>,
    resource: BTreeMap<String, String>,
}

impl Span {
    fn all(body: &[u8]) -> Vec<Self> {
        let mut spans = Vec::new();
        for of_resource in ExportTraceServiceRequest::decode(body).expect("OTLP").resource_spans {
            let resource = attributes(&of_resource.resource.expect("a resource").attributes);
            for fields in of_resource.scope_spans.into_iter().flat_map(|scope| scope.spans) {
                let attributes = attributes(&fields.attributes);
                spans.push(Self { fields, attributes, resource: resource.clone() });
            }
        }
        spans
    }
}

/// A collector on this machine.
struct Collector {
    url: String,
    spans: Arc<Mutex<Vec<Span>>>,
}

impl Collector {
    /// One that answers, or only ever reads.
    fn start(answers: bool) -> Self {
        Self::at(mock_listener(), answers)
    }

    fn at(listener: TcpListener, answers: bool) -> Self {
        let url = format!("http://{}", listener.local_addr().expect("an address"));
        let spans = Arc::<Mutex<Vec<Span>>>::default();
        let kept = Arc::clone(&spans);
        // Ends with the process of the tests.
        thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                let kept = Arc::clone(&kept);
                thread::spawn(move || serve(socket, answers, &kept));
            }
        });
        Self { url, spans }
    }

    fn server(&self, directory: &Directory, settings: &[(&str, &str)], flags: &[&str]) -> Server {
        let mut binary = headwater();
        binary.env("OTEL_EXPORTER_OTLP_ENDPOINT", &self.url).envs(settings.iter().copied());
        Server::of(binary, directory, &[&["serve", "--listen", "127.0.0.1:0"], flags].concat())
    }

    fn spans(&self) -> Vec<Span> {
        self.spans.lock().expect("no panic").clone()
    }
}

/// Takes requests until their connection ends.
fn serve(socket: TcpStream, answers: bool, spans: &Mutex<Vec<Span>>) -> io::Result<()> {
    let mut socket = BufReader::new(socket);
    loop {
        let Received { line, body, .. } = Received::read(&mut socket)?;
        assert_eq!(line, "POST /v1/traces HTTP/1.1");
        if !answers {
            // Until the other end gives up.
            socket.read_exact(&mut [0])?;
        }
        spans.lock().expect("no panic").extend(Span::all(&body));
        socket.get_mut().write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")?;
    }
}

fn traceparent(flags: &str) -> String {
    format!("traceparent: 00-{TRACE}-{PARENT}-{flags}\r\n")
}

#[test]
fn requests_are_spans_of_the_traces_that_they_belong_to() {
    let (collector, directory) = (Collector::start(true), Directory::new());
    // Only the end of the server sends.
    let settings = [("OTEL_BSP_SCHEDULE_DELAY", NEVER_MS)];
    let server = collector.server(&directory, &settings, &["--max-live-readers", "0"]);
    let create = [&*traceparent("01"), "tracestate: a=1\r\nContent-Length: 0\r\n"].concat();
    send(&server, "PUT", "/v1/stream/a/b", &create, "");
    send(&server, "GET", "/demo/none?token=hwl_secret&offset=-1", "User-Agent: x/1\r\n", "");
    let live = "/v1/stream/a/b?offset=-1&live=sse";
    let busy = send(&server, "GET", live, "X-Request-Id: a-1\r\n", "");
    assert!(busy.starts_with("HTTP/1.1 503 "), "{busy}");
    assert!(collector.spans().is_empty());
    let stopped = server.stop();
    assert_eq!(stopped.code, Some(0), "{}", stopped.stderr);
    assert!(!stopped.stderr.contains("trace"), "nothing is lost: {}", stopped.stderr);

    let [created, missing, failed] = &collector.spans()[..] else { panic!("three spans") };
    assert_eq!(created.fields.name, "PUT /v1/stream/{path}");
    assert_eq!(
        (hex(&created.fields.trace_id), hex(&created.fields.parent_span_id)),
        (TRACE.to_owned(), PARENT.to_owned())
    );
    assert_eq!(created.fields.trace_state, "a=1");
    assert_ne!(hex(&created.fields.span_id), PARENT);
    // SPAN_KIND_SERVER; and the flags of W3C, with the lowest bit for a trace that is sampled.
    assert_eq!((created.fields.kind, created.fields.flags & 0xff), (2, 1));
    let (start, end) = (created.fields.start_time_unix_nano, created.fields.end_time_unix_nano);
    assert!(start > 1_700_000_000_000_000_000 && start <= end, "{start} {end}");
    for (name, value) in [
        ("http.request.method", "PUT"),
        ("http.response.status_code", "201"),
        ("http.route", "/v1/stream/{path}"),
        ("network.protocol.version", "1.1"),
        ("server.address", "localhost"),
        ("url.path", "/v1/stream/a/b"),
        ("url.scheme", "http"),
    ] {
        assert_eq!(created.attributes.get(name).map(String::as_str), Some(value), "{created:?}");
    }
    assert_eq!(created.resource["service.name"], "headwater");

    // A trace of its own, and no fault of the server's.
    assert_eq!(hex(&missing.fields.parent_span_id), "");
    assert!(missing.fields.status.iter().all(|status| status.code == 0), "{missing:?}");
    assert!(hex(&missing.fields.trace_id).len() == 32 && hex(&missing.fields.trace_id) != TRACE);
    assert_eq!(missing.attributes["http.response.status_code"], "404");
    assert_eq!(missing.attributes["url.query"], "token=REDACTED&offset=-1");
    assert_eq!(missing.attributes["user_agent.original"], "x/1");

    let status = failed.fields.status.as_ref().expect("a status");
    assert_eq!((status.code, &*failed.attributes["error.type"]), (2, "503"));
    assert_eq!(failed.attributes["headwater.request_id"], "a-1");
}

#[test]
fn otel_variables_set_the_sampler_and_the_service_name() {
    let (collector, directory) = (Collector::start(true), Directory::new());
    let settings =
        [("OTEL_SERVICE_NAME", "streams"), ("OTEL_TRACES_SAMPLER", "parentbased_always_off")];
    let server = collector.server(&directory, &settings, &[]);
    send(&server, "GET", "/-/healthz", "", "");
    send(&server, "GET", "/-/readyz", &traceparent("00"), "");
    send(&server, "GET", "/-/version", &traceparent("01"), "");
    server.stop();
    let [span] = &collector.spans()[..] else { panic!("{:?}", collector.spans()) };
    assert_eq!(
        (&*span.fields.name, &*span.resource["service.name"]),
        ("GET /-/version", "streams")
    );
}

#[test]
fn a_hanging_collector_does_not_block_requests_or_shutdown() {
    let (collector, directory) = (Collector::start(false), Directory::new());
    let settings = [
        ("OTEL_BSP_SCHEDULE_DELAY", "1"),
        ("OTEL_BSP_MAX_QUEUE_SIZE", "3"),
        ("OTEL_EXPORTER_OTLP_TIMEOUT", NEVER_MS),
    ];
    let server = collector.server(&directory, &settings, &[]);
    for _ in 0..20 {
        let answer = send(&server, "GET", "/-/healthz", "", "");
        assert!(answer.starts_with("HTTP/1.1 200 "), "{answer}");
    }
    let stopped = server.stop();
    assert_eq!(stopped.code, Some(0), "{}", stopped.stderr);
    assert!(stopped.stderr.contains("the queue is full"), "{}", stopped.stderr);
    assert!(stopped.stderr.contains("lost=17 waiting=3"), "{}", stopped.stderr);
}

#[test]
fn a_busy_collector_gets_the_spans_again_after_its_retry_after() {
    let (directory, listener) = (Directory::new(), mock_listener());
    let mut binary = headwater();
    binary.env("OTEL_EXPORTER_OTLP_ENDPOINT", format!("http://{}", listener.local_addr().unwrap()));
    binary.env("OTEL_BSP_SCHEDULE_DELAY", "1");
    let server = Server::of(binary, &directory, &["serve", "--listen", "127.0.0.1:0"]);
    send(&server, "GET", "/-/healthz", "", "");
    let mut socket = BufReader::new(listener.accept().unwrap().0);
    Received::read(&mut socket).unwrap();
    let refused_at = std::time::Instant::now();
    let busy =
        "HTTP/1.1 503 Busy\r\nRetry-After: 3\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";
    socket.get_mut().write_all(busy.as_bytes()).unwrap();
    let collector = Collector::at(listener, true);
    eventually("the span", || collector.spans().len() == 1);
    assert!(refused_at.elapsed().as_secs() >= 3, "{:?}", refused_at.elapsed());
}

#[test]
fn spans_are_retried_until_the_collector_is_reachable() {
    let directory = Directory::new();
    let listener = mock_listener();
    let address = listener.local_addr().unwrap();
    let mut binary = headwater();
    binary.env("OTEL_EXPORTER_OTLP_ENDPOINT", format!("http://{address}"));
    // None at all is meant.
    binary.env("OTEL_BSP_SCHEDULE_DELAY", "1").env("OTEL_EXPORTER_OTLP_TIMEOUT", "0");
    let server = Server::of(binary, &directory, &["serve", "--listen", "127.0.0.1:0"]);
    for _ in 0..30 {
        send(&server, "GET", "/-/healthz", "", "");
    }
    listener.set_nonblocking(true).unwrap();
    for _ in 0..2 {
        eventually("the connection of an export is dropped", || listener.accept().is_ok());
    }
    listener.set_nonblocking(false).unwrap();
    let collector = Collector::at(listener, true);
    eventually("all come", || collector.spans().len() == 30);
    let stopped = server.stop();
    assert!(!stopped.stderr.contains("lost"), "{}", stopped.stderr);
}

#[test]
fn spans_use_forwarded_headers_and_omit_unknown_methods_from_their_name() {
    let (collector, directory) = (Collector::start(true), Directory::new());
    let server = collector.server(
        &directory,
        &[],
        &["--trusted-proxies", "127.0.0.1", "--allowed-hosts", "localhost"],
    );
    let output = "X-Forwarded-For: 203.0.113.9\r\nX-Forwarded-Proto: https\r\n\
        X-Forwarded-Host: streams.example\r\n";
    send(&server, "BREW", "/demo/x", output, "");
    server.stop();
    let [span] = &collector.spans()[..] else { panic!("{:?}", collector.spans()) };
    assert_eq!(span.fields.name, "HTTP /{bucket}/{stream}");
    for (name, value) in [
        ("client.address", "203.0.113.9"),
        ("server.address", "streams.example"),
        ("url.scheme", "https"),
        ("http.request.method_original", "BREW"),
    ] {
        assert_eq!(span.attributes.get(name).map(String::as_str), Some(value), "{span:?}");
    }
    let settings = [("OTEL_SDK_DISABLED", "TRUE")];
    let server = collector.server(&directory, &settings, &[]);
    send(&server, "GET", "/-/healthz", "", "");
    server.stop();
    assert_eq!(collector.spans().len(), 1);
}

#[test]
fn an_unreachable_collector_is_logged_once_and_an_invalid_endpoint_exits_with_2() {
    let directory = Directory::new();
    let mut binary = headwater();
    // Nobody listens on port 1 of this machine.
    binary.env("OTEL_EXPORTER_OTLP_ENDPOINT", "http://127.0.0.1:1");
    let server = Server::of(binary, &directory, &["serve", "--listen", "127.0.0.1:0"]);
    let answer = send(&server, "GET", "/-/healthz", "", "");
    assert!(answer.starts_with("HTTP/1.1 200 "), "{answer}");
    let stopped = server.stop();
    assert_eq!(stopped.code, Some(0), "{}", stopped.stderr);
    let output = stopped.stderr.matches("cannot export traces to the collector").count();
    assert_eq!(output, 1, "{}", stopped.stderr);

    let mut wrong = headwater();
    let dir = directory.path().to_str().unwrap();
    wrong.env("OTEL_EXPORTER_OTLP_ENDPOINT", "no address").args(["serve", "--data-dir", dir]);
    let output = finish(&mut wrong).fails_with(2);
    assert!(output.contains("OTEL_EXPORTER_OTLP_ENDPOINT"), "{output}");
}
