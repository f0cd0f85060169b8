//! Own HTTP clients and token functions, and responses that a server does not send on demand.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use headwater_client::{Headwater, HeadwaterError, HttpClient, Result, Stream};
use http::Response;

use crate::server::{ROOT_KEY, Server, code, texts};
use crate::support::Log;

const FRAMES: &str = "application/vnd.headwater.frames";

fn mocked(client: impl HttpClient) -> Headwater {
    Headwater::new("http://127.0.0.1:1", None).with_http_client(client)
}

fn text_stream(client: impl HttpClient) -> Result<Stream> {
    Ok(mocked(client).stream("demo/a")?.with_content_type("text/plain"))
}

/// The messages `a` and `b`, or only the first one.
fn page(is_cut: bool) -> http::Result<Response<&'static [u8]>> {
    let response = Response::builder().header("content-type", FRAMES);
    let response = response.header("stream-next-offset", "00000000000000000002");
    let frames = &b"\0\0\0\x01a\0\0\0\x01b"[..if is_cut { 5 } else { 10 }];
    response.header("stream-up-to-date", "true").body(frames)
}

#[test]
fn a_page_that_ends_between_two_messages_is_read_again() -> Result<()> {
    let is_cut = AtomicBool::new(true);
    let mock = Log::default().mock(move |_| page(is_cut.swap(false, Ordering::Relaxed)));
    assert_eq!(texts(text_stream(mock)?.read("-1")), ["a", "b"]);
    Ok(())
}

#[test]
fn a_bootstrap_that_ends_between_two_messages_reads_on_to_its_offset() -> Result<()> {
    let log = Log::default();
    // The bootstrap has the snapshot `a` and the message `b`, which ends at offset 1 of 2.
    let bootstrap = text_stream(log.mock(|_| page(false)))?.bootstrap()?;
    assert_eq!(bootstrap.collect::<Result<Vec<_>>>()?, ["b".into(), "a".into()]);
    assert_eq!(log.count("offset=00000000000000000001"), 1);
    Ok(())
}

#[test]
fn events_with_crlf_comments_and_several_lines_arrive_byte_by_byte() -> Result<()> {
    const EVENTS: &[u8] = b": hello\r\n\r\nevent: other\r\ndata: 1\r\n\r\nevent:changes\r\n\
        data: {\"streams\":[],\r\ndata:\"next\":\"7\",\"complete\":true}\r\n\r\n";
    let events =
        |_: &str| Response::builder().header("content-type", "text/event-stream").body(EVENTS);
    let mut feed = mocked(Log::default().mock(events)).bucket("demo")?.changes(None, "");
    assert_eq!(feed.next().unwrap()?.next, "7");
    Ok(())
}

#[test]
fn a_full_disk_ends_a_read_and_not_a_follower() -> Result<()> {
    let requests = AtomicUsize::new(0);
    let stream = text_stream(Log::default().mock(move |_| {
        if requests.fetch_add(1, Ordering::Relaxed) >= 2 {
            return page(false);
        }
        Response::builder().status(507).body(br#"{"code":"DISK_FULL"}"#)
    }))?;
    assert_eq!(code(stream.read("-1").next().unwrap()), "DISK_FULL");
    assert_eq!(texts(stream.follow("-1").take(1)), ["a", "b"]);
    Ok(())
}

#[test]
fn a_request_fails_at_once_for_damaged_data_or_a_distant_retry_date() -> Result<()> {
    let log = Log::default();
    let client = mocked(log.mock(|line| {
        if line.contains("damaged") {
            return Response::builder().status(500).body(br#"{"code":"DATA_DAMAGED"}"#);
        }
        let date = "Fri, 01 Jan 2100 00:00:00 GMT";
        Response::builder().status(503).header("retry-after", date).body(b"")
    }));
    assert_eq!(code(client.stream("demo/damaged")?.attrs()), "DATA_DAMAGED");
    assert_eq!(client.stream("demo/a")?.attrs().unwrap_err().status(), Some(503));
    assert_eq!(log.count("GET"), 2);
    Ok(())
}

#[test]
fn a_token_function_ends_a_follower_with_401_and_is_retried_after_a_panic() -> Result<()> {
    let (server, calls) = (Server::new(), AtomicUsize::new(0));
    let client =
        server.client().with_token_function(move || match calls.fetch_add(1, Ordering::Relaxed) {
            0 => Err(HeadwaterError::unauthorized("signed out").into()),
            1 => panic!("a bug of the function"),
            _ => Ok(format!("{ROOT_KEY}\n")),
        });
    let stream = client.stream("demo/a")?;
    let refused = stream.follow("-1").next().unwrap();
    assert_eq!(refused.unwrap_err(), HeadwaterError::unauthorized("signed out"));
    stream.create()
}

#[test]
fn a_failed_tls_handshake_and_a_malformed_header_are_not_retried() -> Result<()> {
    let server = Server::new();
    let without_tls = Headwater::new(&format!("https://{}", server.address), None);
    for client in [without_tls, server.client().with_header("x-tenant", "a\nb")] {
        let result = client.retry_for(Duration::from_secs(5)).stream("demo/a")?.create();
        assert!(matches!(result, Err(HeadwaterError::Invalid(_))), "{result:?}");
    }
    Ok(())
}

#[test]
#[cfg(feature = "reqwest")]
fn a_client_of_reqwest_appends_and_follows_through_a_crash() -> Result<()> {
    let mut server = Server::new();
    let stream = server.client().with_http_client(reqwest::Client::new()).stream("demo/a")?;
    stream.create()?;
    let mut live = stream.follow("-1").flat_map(|batch| batch.unwrap().messages);
    for text in ["1", "2", "3"] {
        stream.append(text)?;
        assert_eq!(live.next(), Some(text.into()));
        server.restart();
    }
    Ok(())
}
