//! Redirects and foreign responses, with what the table of `sdk/scenarios` does not reach.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::thread;
use std::time::Duration;

use headwater_client::{Headwater, Result, SubscriptionConfig};
use http::{Method, Response};

use crate::server::Server;
use crate::support::Log;

const MOCK: &str = "http://127.0.0.1:1";

/// Answers one request without a body by a redirect to `target`. Returns its URL.
fn redirect_once(status: u16, target: &str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url = format!("http://{}", listener.local_addr().expect("bound"));
    let head =
        format!("HTTP/1.1 {status} Moved\r\nLocation: {target}\r\nContent-Length: 0\r\n\r\n");
    thread::spawn(move || {
        let (mut client, _) = listener.accept().expect("a connection");
        BufReader::new(&client).lines().map_while(Result::ok).find(String::is_empty);
        client.write_all(head.as_bytes()).expect("the client listens");
    });
    url
}

#[test]
fn a_failed_writer_keeps_the_messages_that_are_not_acknowledged() -> Result<()> {
    let mock = Log::default().mock(|line| {
        if line.starts_with("HEAD") {
            return Response::builder().header("stream-next-offset", "0").body(b"");
        }
        Response::builder().header("content-type", "text/html").body(b"Sign in")
    });
    let writer = Headwater::new(MOCK, None).with_http_client(mock).stream("demo/a")?.writer();
    writer.append("1")?;
    assert!(writer.flush().unwrap_err().to_string().contains("something else has answered"));
    assert_eq!(writer.unsent(), ["1".into()]);

    let server = Server::new();
    let stream = server.client().stream("demo/a")?;
    stream.create()?;
    let second = stream.writer();
    writer.unsent().into_iter().try_for_each(|message| second.append(message))?;
    second.flush()?;
    assert_eq!(second.unsent(), []);
    Ok(())
}

#[test]
fn an_own_http_client_stays_in_the_origin_and_a_link_is_sent_once() -> Result<()> {
    let log = Log::default();
    let mock = log.mock(|line| {
        let is_first = line.contains("/demo/a");
        let target = if is_first { "b?token=hwl_x" } else { "//127.0.0.1:2/c?token=hwl_x" };
        Response::builder().status(302).header("location", target).body(b"")
    });
    let client = Headwater::new(MOCK, Some("hwl_x")).with_http_client(mock);
    let message = client.stream("demo/a")?.head().unwrap_err().to_string();
    assert!(message.contains("redirected to http://127.0.0.1:2/c (302"), "{message}");
    assert_eq!(["HEAD", "/demo/b?token=hwl_x", "&token"].map(|part| log.count(part)), [2, 1, 0]);
    Ok(())
}

#[test]
fn a_page_is_not_the_answer_to_a_write_but_a_bare_201_is() -> Result<()> {
    let mock = Log::default().mock(|line| {
        if line.starts_with("PUT") {
            return Response::builder().status(201).body(b"");
        }
        let page = Response::builder().header("stream-next-offset", "0");
        page.header("stream-up-to-date", "true").body(b"")
    });
    let client = Headwater::new(MOCK, None).with_http_client(mock);
    let stream = client.stream("demo/a")?;
    assert!(stream.append("1").is_err() && stream.close().is_err() && stream.delete().is_err());
    client.bucket("demo")?.create()
}

#[test]
fn a_raw_request_follows_a_redirect_only_for_a_read() {
    let server = Server::new();
    for (method, status) in [(Method::GET, 200), (Method::DELETE, 301)] {
        let url = redirect_once(301, &format!("{}/-/healthz", server.url()));
        let client = Headwater::new(&url, None);
        assert_eq!(client.raw(method, "/demo/a").send().unwrap().status(), status);
    }
}

#[test]
fn a_write_succeeds_only_with_a_receipt_and_takes_one_request() -> Result<()> {
    const REFUSAL: &str = r#"{"type":"urn:headwater:error:STREAM_CLOSED"}"#;
    for (status, header, body, is_receipt) in [
        (201, "etag", "", true),
        (204, "etag", "", true),
        (200, "stream-incarnation", r#"{"ok":true}"#, true),
        (200, "stream-next-offset", "stored", true),
        (200, "etag", "", false),
        (200, "etag", r#"{"ok":true}"#, false),
        (201, "etag", r#"{"ok":true}"#, false),
        (200, "stream-incarnation", REFUSAL, false),
    ] {
        let log = Log::default();
        let respond = move |_: &str| {
            Response::builder().status(status).header(header, "1").body(body.as_bytes())
        };
        let bucket =
            Headwater::new(MOCK, None).with_http_client(log.mock(respond)).bucket("demo")?;
        let stream = bucket.stream("a")?;
        let pause = bucket.subscription("s")?.pause();
        for result in [bucket.create(), stream.create(), stream.close(), stream.delete(), pause] {
            assert_eq!(result.is_ok(), is_receipt, "{status} {header} {body}");
            assert!(result.err().is_none_or(|it| it.to_string().contains("may have been stored")));
        }
        assert_eq!(log.count("/demo"), 5);
    }
    Ok(())
}

#[test]
fn a_200_to_an_append_needs_the_number_of_its_producer() -> Result<()> {
    for (header, is_stored) in [("producer-seq", true), ("stream-incarnation", false)] {
        let head =
            move || Response::builder().header("stream-next-offset", "2").header(header, "0");
        let mock = Log::default().mock(move |_| head().body(b""));
        let stream = Headwater::new(MOCK, None).with_http_client(mock).stream("demo/a")?;
        assert_eq!(stream.append("1").is_ok(), is_stored);
    }
    Ok(())
}

#[test]
fn a_result_must_not_contradict_its_write_but_may_be_normalized() -> Result<()> {
    let mock =
        Log::default().mock(|_| Response::builder().body(br#"{"lease_ttl_ms":1,"paused":false}"#));
    let client = Headwater::new(MOCK, None).with_http_client(mock);
    let subscription = client.bucket("demo")?.subscription("s")?;
    subscription.resume()?;
    assert!(subscription.pause().unwrap_err().to_string().contains("other settings"));

    let server = Server::new();
    let bucket = server.client().bucket("demo")?;
    bucket.stream("wakes")?.create()?;
    let config = SubscriptionConfig::pull("/wakes/").pattern("/job-*/");
    bucket.subscription("s")?.create(&config)?;
    bucket.subscription("s")?.create(&config)
}

#[test]
fn a_mock_needs_only_the_members_of_the_result() -> Result<()> {
    let mock = Log::default().mock(|_| Response::builder().body(br#"{"url":"a"}"#));
    let stream = Headwater::new(MOCK, None).with_http_client(mock).stream("demo/a")?;
    assert_eq!(stream.link(Duration::from_mins(1))?.url, "a");
    Ok(())
}

#[test]
fn neither_errors_nor_debug_output_have_the_password_of_the_url() -> Result<()> {
    for url in [
        "http://ada:secret@127.0.0.1:1",
        "ada:secret@127.0.0.1:1",
        "http://ada:secret /@127.0.0.1:1",
    ] {
        let client = Headwater::new(url, None).retry_for(Duration::ZERO);
        let stream = client.stream("demo/a")?;
        let shown = format!("{client:?} {stream:?} {:?}", stream.head().unwrap_err());
        assert!(!shown.contains("secret"), "{shown}");
    }
    Ok(())
}
