//! What an error says about its cause.

use std::error::Error as _;
use std::time::Duration;

use headwater_client::{Fault, Headwater, HeadwaterError, Result};
use http::Response;

use crate::server::Server;
use crate::state::{Balance, create};
use crate::support::Log;

/// The fault, and whether a retry can help.
fn judged<T>(result: Result<T>) -> (Option<Fault>, bool) {
    let Err(error) = result else { panic!("no error") };
    (error.fault(), error.is_retryable())
}

#[test]
fn a_refusal_names_its_stream_once() -> Result<()> {
    let server = Server::new();
    let names = [("demo/a ü", "demo/a ü"), ("ds/demo/b", "demo/b"), ("v1/stream/c/d", "/c/d")];
    for (path, name) in names {
        let stream = server.client().stream(path)?;
        for result in [stream.head().map(drop), stream.attrs().map(drop), stream.close().map(drop)]
        {
            let text = result.unwrap_err().to_string();
            assert!(text.ends_with(&format!(" (stream {name})")), "{text}");
            assert_eq!(text.matches("(stream ").count(), 1, "{text}");
        }
    }
    Ok(())
}

#[test]
fn arguments_data_and_connections_are_told_apart() -> Result<()> {
    let mut server = Server::new();
    let stream = create(&server)?;
    let client = server.client().retry_for(Duration::ZERO);

    let argument = (Some(Fault::Argument), false);
    assert_eq!(judged(client.bucket("connection: ")), argument);
    assert_eq!(judged(stream.append("{")), argument);
    assert_eq!(judged(stream.set_retention_rule("soon")), argument);

    stream.append("true")?;
    assert_eq!(judged(stream.state::<Balance>().load()), (Some(Fault::Data), false));
    assert_eq!(judged(client.stream("demo/missing")?.head()), (None, false));

    let without_tls = Headwater::new(&format!("https://{}", server.address), None);
    assert_eq!(judged(without_tls.stream("demo/a")?.head()), (Some(Fault::Connection), false));
    server.kill();
    assert_eq!(judged(client.stream("demo/a")?.head()), (Some(Fault::Connection), true));
    Ok(())
}

#[test]
fn responses_of_other_programs_are_judged_by_their_status() -> Result<()> {
    let connection = Some(Fault::Connection);
    for (status, expected) in
        [(200, (connection, false)), (502, (connection, true)), (429, (None, true))]
    {
        let mock =
            Log::default().mock(move |_| Response::builder().status(status).body(&b"<p>"[..]));
        let client = Headwater::new("http://127.0.0.1", None).with_http_client(mock);
        let stream = client.retry_for(Duration::ZERO).stream("demo/a")?;
        assert_eq!(judged(stream.bootstrap()), expected, "{status}");
    }
    Ok(())
}

#[test]
fn a_malformed_argument_keeps_its_variant_and_its_message() {
    let error = Headwater::new("http://127.0.0.1", None).subscription("..").expect_err("no id");
    assert!(matches!(error, HeadwaterError::Invalid(_)));
    assert_eq!(error.to_string(), "\"..\" is not an id");
}

#[test]
fn a_state_that_cannot_be_loaded_has_the_refusal_of_the_server_as_its_source() -> Result<()> {
    let server = Server::new();
    let stream = create(&server)?;
    let offset = stream.append("1")?.offset;
    stream.publish_snapshot(&offset, b"?", "text/plain")?;
    stream.retain(&offset)?;
    let error = stream.state::<Balance>().load().expect_err("no state");
    let refusal = stream.read("-1").next().expect("an item").expect_err("discarded");
    assert_eq!(error.fault(), Some(Fault::Data));
    assert_eq!(error.source().and_then(|source| source.downcast_ref()), Some(&refusal));
    Ok(())
}
