//! Lost answers, broken connections, credentials and bad arguments.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use headwater_client::{AppendOptions, Headwater, HeadwaterError, Message, Result, Start};
use ureq::SendBody;
use ureq::http::Request;
use ureq::middleware::MiddlewareNext;

use crate::agent::Agent;
use crate::server::{ROOT_KEY, Server, texts};

/// Returns true and false in turn.
fn alternate() -> impl Fn() -> bool {
    let next = AtomicBool::new(true);
    move || next.fetch_not(Ordering::Relaxed)
}

#[test]
fn lost_answers_store_nothing_twice() -> Result<()> {
    let (server, is_lost) = (Server::new(), alternate());
    let lossy = move |request: Request<SendBody<'_>>, next: MiddlewareNext<'_>| {
        let response = next.handle(request);
        if is_lost() { Err(ureq::Error::ConnectionFailed) } else { response }
    };
    let agent = Agent::with(lossy);
    let stream = server.client().with_http_client(agent).stream("demo/a")?;
    stream.create()?;
    assert!(stream.append("1")?.duplicate);
    stream.writer().append("2")?;
    stream.append_with(["3"], AppendOptions { close: true, ..Default::default() })?;
    assert_eq!(texts(stream.follow("-1")), ["1", "2", "3"]);
    stream.delete()
}

#[test]
fn a_long_bootstrap_is_streamed_and_continues_after_a_restart() -> Result<()> {
    let mut server = Server::new();
    let stream = server.client().stream("demo/a")?.with_content_type("application/octet-stream");
    stream.create()?;
    let messages = [1, 2, 3].map(|byte| Message(vec![byte; 11 << 20]));
    for message in &messages {
        stream.append(message.clone())?;
    }
    assert!(stream.read("-1").next().unwrap()?.messages[0] == messages[0]);
    let mut bootstrap = stream.bootstrap()?;
    assert_eq!(bootstrap.snapshot, None);
    assert!(bootstrap.next().unwrap()? == messages[0]);
    server.restart();
    stream.append("later")?;
    assert!(bootstrap.collect::<Result<Vec<_>>>()? == messages[1..]);

    let bootstrap = stream.bootstrap()?;
    server.restart();
    stream.delete()?;
    stream.create()?;
    assert_eq!(bootstrap.last().unwrap().unwrap_err().code(), Some("STREAM_REPLACED"));
    Ok(())
}

#[test]
fn retries_end_with_a_network_error_after_their_time_limit() -> Result<()> {
    let mut server = Server::new();
    server.kill();
    let stream = server.client().retry_for(Duration::from_millis(100)).stream("demo/a")?;
    assert!(matches!(stream.append("1"), Err(HeadwaterError::Network(_))));
    Ok(())
}

#[test]
fn each_request_gets_a_new_token() -> Result<()> {
    let (server, is_valid) = (Server::new(), alternate());
    let source = move || if is_valid() { ROOT_KEY } else { "wrong" }.to_owned();
    let stream = server.client().with_token_source(source).stream("demo/a")?;
    stream.create()?;
    assert_eq!(stream.head().unwrap_err().status(), Some(401));
    let writer = server.client().with_token_source(|| panic!("none")).stream("demo/a")?.writer();
    writer.append("1")?;
    assert!(writer.flush().is_err());
    Ok(())
}

#[test]
fn bad_arguments_are_refused() -> Result<()> {
    let server = Server::new();
    let client = server.client();
    for name in ["", ".", "..", "a/attrs", "../other/a", "streams"] {
        assert!(client.bucket("demo")?.stream(name).is_err(), "{name}");
    }
    for path in ["demo", "ds/demo", "-/keys", "v1/stream", "v1/stream/a/~/x", "v1/stream/__ds/a"] {
        assert!(client.stream(path).is_err(), "{path}");
    }
    assert!(client.bucket("demo/a").is_err());
    let binary = client.stream("demo/a")?.with_content_type("application/octet-stream");
    for result in [
        client.stream("demo/a")?.append("1,2"),
        binary.append(""),
        binary.append_with(["a", "b"], AppendOptions::default()),
        Headwater::new(&server.address.to_string(), None).stream("demo/a")?.append("1"),
    ] {
        assert!(matches!(result, Err(HeadwaterError::Invalid(_))), "{result:?}");
    }
    let followed = client.stream("demo/a")?.follow_from(Start::last(1).before(2)).next();
    assert!(matches!(followed, Some(Err(HeadwaterError::Invalid(_)))), "{followed:?}");
    Ok(())
}
