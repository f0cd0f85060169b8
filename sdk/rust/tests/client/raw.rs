//! Raw requests, and the pages of listings.

use std::io::{self, Read as _};

use headwater_client::internal::IncarnationPin;
use headwater_client::{Headwater, HeadwaterError, ListOptions, RawBody};
use http::{Method, Response};

use crate::server::Server;
use crate::support::Log;

fn error(response: io::Result<Response<RawBody>>) -> HeadwaterError {
    response.expect_err("an error").downcast().expect("an error of the package")
}

#[test]
fn raw_requests_stream_bodies_and_return_each_status() {
    let server = Server::new();
    let (client, path) = (server.client(), "/demo/a");
    let status = |sent: io::Result<Response<RawBody>>| sent.unwrap().status();
    let raw = |method| client.raw(method, path).header("content-type", "text/plain");
    assert_eq!(status(raw(Method::GET).send()), 404);
    assert_eq!(status(raw(Method::PUT).send()), 201);
    assert_eq!(status(raw(Method::POST).send_body(&mut &b"one"[..], Some(3))), 204);
    let mut long = io::repeat(b'x').take(50_000);
    assert_eq!(status(raw(Method::POST).send_body(&mut long, None)), 204);
    let page = raw(Method::GET).query("offset", "-1").send().unwrap();
    let read = io::read_to_string(page.into_body()).unwrap();
    assert!(read == format!("one{}", "x".repeat(50_000)));
    let unrooted = client.raw(Method::GET, "0/demo").send();
    assert!(matches!(error(unrooted), HeadwaterError::Invalid(_)));
}

#[test]
fn a_raw_request_goes_through_the_applications_client() {
    let (server, log) = (Server::new(), Log::default());
    let client = server.client().with_http_client(log.agent(|_| false));
    let create = client.raw(Method::PUT, "/demo/a").header("content-type", "text/plain");
    assert_eq!(create.send_body(&mut &b"one"[..], None).unwrap().status(), 201);
    let mut page = client.raw(Method::GET, "/demo/a").send().unwrap();
    assert_eq!((page.body_mut().read_to_vec(3).unwrap(), log.count("")), (b"one".into(), 2));
}

/// Fails when it is read.
struct Broken;

impl io::Read for Broken {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        Err(io::ErrorKind::PermissionDenied.into())
    }
}

#[test]
fn an_upload_whose_input_fails_stores_nothing() {
    let server = Server::new();
    let stream = server.client().stream("demo/a").unwrap().with_content_type("text/plain");
    stream.create().unwrap();
    let append = server.client().raw(Method::POST, "/demo/a").header("content-type", "text/plain");
    let sent = append.send_body(&mut io::repeat(b'x').take(1 << 20).chain(Broken), None);
    assert_eq!(sent.unwrap_err().kind(), io::ErrorKind::PermissionDenied);
    assert_eq!(stream.append("a").unwrap().offset, format!("{:020}", 1));
}

#[test]
fn a_refusal_ends_an_upload() {
    let server = Server::new();
    let append = server.client().raw(Method::POST, "/demo/a").header("content-type", "text/plain");
    let mut input = io::repeat(b'x').take(1 << 30);
    assert_eq!(append.send_body(&mut input, Some(1 << 30)).unwrap().status(), 404);
    assert!(input.limit() > 0);
}

#[test]
fn a_body_that_is_shorter_than_its_length_is_not_stored() {
    let server = Server::new();
    let own = server.client().with_http_client(Log::default().agent(|_| false));
    for client in [server.client(), own] {
        let create = client.raw(Method::PUT, "/demo/a").header("content-type", "text/plain");
        assert!(create.send_body(&mut &b"half"[..], Some(8)).is_err());
        assert_eq!(client.raw(Method::HEAD, "/demo/a").send().unwrap().status(), 404);
    }
}

#[test]
fn a_pinned_raw_request_fails_on_a_replaced_stream() {
    let server = Server::new();
    let (client, path) = (server.client(), "/demo/a");
    let (stream, pin) = (client.stream(path).unwrap(), IncarnationPin::default());
    let head = || client.raw(Method::HEAD, path).pinned(&pin).send();
    stream.create().unwrap();
    head().unwrap();
    assert_eq!(pin.get(), stream.head().unwrap().incarnation.as_deref());
    stream.delete().and_then(|()| stream.create()).unwrap();
    assert_eq!(error(head()).code(), Some("STREAM_REPLACED"));
}

#[test]
fn a_listing_ends_at_a_repeated_cursor() {
    let log = Log::default();
    let page = |_: &str| Response::builder().body(&br#"{"streams":[],"next_cursor":"a b"}"#[..]);
    let client = Headwater::new("http://127.0.0.1:9", None).with_http_client(log.mock(page));
    assert_eq!(client.bucket("demo").unwrap().list(ListOptions::default()).count(), 0);
    assert_eq!((log.count("/demo/streams"), log.count("&after=a%20b")), (2, 1));
}
