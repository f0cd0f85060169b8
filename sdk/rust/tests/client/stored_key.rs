//! Updates whose idempotency key is already stored.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use headwater_client::{AppendOptions, AsyncHeadwater, HeadwaterError, Result};
use http::Response;

use crate::server::{Server, code, on_each_surface, texts};
use crate::state::{Balance, book, create, no_funds};
use crate::support::Log;

const KEY: Option<&str> = Some("für 80%+&");

#[test]
fn a_repeated_command_succeeds_although_decide_now_refuses() -> Result<()> {
    on_each_surface(|_, stream| {
        stream.append("100")?;
        stream.state().update(KEY, book(-80))?;
        stream.state().update(Some("für 80%+&1"), book(1))?;
        assert_eq!(stream.state().update(KEY, book(-80))?.state.0, 21);

        let handle = stream.state();
        let refused = handle.update(KEY, book(-80))?;
        let empty = handle.update::<HeadwaterError>(KEY, |_| Ok(vec![]))?;
        let accepted = handle.update(KEY, book(5))?;
        stream.close()?;
        for updated in [refused, empty, accepted, handle.update(KEY, book(5))?] {
            assert_eq!((updated.state.0, updated.events, updated.duplicate), (21, vec![-80], true));
        }
        assert_eq!(code(handle.update(Some("new"), book(5))), "STREAM_CLOSED");
        assert_eq!(texts(stream.read("-1")), ["100", "-80", "1"]);
        Ok(())
    })
}

#[test]
fn the_prefix_of_a_stored_key_is_refused_and_stays_usable() -> Result<()> {
    let server = Server::new();
    let stream = create(&server)?;
    stream.state().update(Some("payment-10"), book(1))?;
    let mut refusal = Some(no_funds());
    let once = |_: &Balance| Err(refusal.take().unwrap());
    assert_eq!(stream.state().update(Some("payment-1"), once).err(), Some(no_funds()));
    assert_eq!(stream.state().update(Some("payment-1"), book(-2)).err(), Some(no_funds()));
    assert_eq!(stream.state().update(Some("payment-1"), book(-1))?.state.0, 0);
    Ok(())
}

#[test]
fn a_key_that_is_stored_during_decide_is_found_despite_a_lost_response() -> Result<()> {
    let server = Server::new();
    let stream = create(&server)?;
    let is_first = AtomicBool::new(true);
    let agent = Log::default()
        .agent(move |line| line.contains("producers") && is_first.swap(false, Ordering::Relaxed));
    let overtaken = |_: &Balance| {
        stream.append_with(["7"], AppendOptions { key: KEY, ..Default::default() })?;
        Err(no_funds())
    };
    assert_eq!(
        server
            .client()
            .with_http_client(agent)
            .stream("demo/a")?
            .state()
            .update(KEY, overtaken)?
            .state
            .0,
        7
    );
    Ok(())
}

#[tokio::test]
async fn a_refusal_is_not_reported_if_a_route_hides_whether_its_key_is_stored() -> Result<()> {
    for status in [200, 401, 403, 404, 500, 502] {
        let log = Log::default();
        let route = log.mock(move |line| {
            if !line.contains("bootstrap") {
                return Response::builder().status(status).body(&b"no"[..]);
            }
            Response::builder()
                .header("content-type", "application/vnd.headwater.frames")
                .header("stream-next-offset", "0")
                .body(&[0; 4][..])
        });
        let client = AsyncHeadwater::new("http://127.0.0.1", None).with_http_client(route);
        let stream = client.stream("demo/a")?;
        let error = stream.state().update(KEY, book(-1)).await.unwrap_err();
        assert!(error.to_string().contains("may be a duplicate"), "{error}");
        assert_eq!(log.count("producers"), if status < 500 { 1 } else { 3 });
    }
    Ok(())
}

#[test]
fn a_stored_key_is_found_although_the_listing_fails() -> Result<()> {
    let server = Server::new();
    let stream = create(&server)?;
    stream.append("100")?;
    stream.state().update(KEY, book(-80))?;
    for (failures, status, events) in [(2, 502, vec![-80]), (99, 502, vec![]), (99, 404, vec![])] {
        let proxy = Log::default().failing("producers", failures, status);
        let handle = server.client().with_http_client(proxy).stream("demo/a")?.state();
        let repeated = handle.update(KEY, book(-80))?;
        assert_eq!((repeated.duplicate, repeated.events), (true, events));
        assert_eq!(handle.update(Some("new"), book(-80)).err(), Some(no_funds()));
    }
    Ok(())
}

#[test]
fn an_outage_during_the_lookup_is_no_refusal() -> Result<()> {
    let server = Server::new();
    create(&server)?;
    let log = Log::default();
    let proxy = log.clone().proxy(move |_| (log.count("producers") > 0).then_some(502));
    let client = server.client().with_http_client(proxy).retry_for(Duration::from_secs(1));
    let error = client.stream("demo/a")?.state().update(KEY, book(-1)).unwrap_err();
    assert_eq!(error.status(), Some(502));
    Ok(())
}

#[tokio::test]
async fn a_refusing_decide_runs_once() -> Result<()> {
    let server = Server::new();
    create(&server)?;
    let mut refusal = Some(no_funds());
    let once = |_: &Balance| Err(refusal.take().unwrap());
    assert_eq!(
        server.async_client().stream("demo/a")?.state().update(KEY, once).await.err(),
        Some(no_funds())
    );
    Ok(())
}
