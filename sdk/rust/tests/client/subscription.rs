//! Subscriptions and their workers.

use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use headwater_client::{
    BoxError, Cancellation, Delivery, HeadwaterError, Result, Stream, Subscription,
    SubscriptionConfig,
};

use crate::server::{Server, code};
use crate::support::{GUARD, until};

/// A subscription of the streams `job-*`, with the streams `job-a` and `job-b`.
fn subscribe(server: &Server) -> Result<(Subscription, Stream, Stream)> {
    let bucket = server.client().bucket("demo")?;
    let subscription = bucket.subscription("jobs")?;
    let config = SubscriptionConfig::pull("wakes").pattern("job-*");
    subscription.create(&config.lease(Duration::from_mins(10)))?;
    let streams = [bucket.stream("wakes")?, bucket.stream("job-a")?, bucket.stream("job-b")?];
    streams.iter().try_for_each(Stream::create)?;
    let [_, first, second] = streams;
    Ok((subscription, first, second))
}

/// Runs a worker until nothing is pending. Returns the reported errors.
fn work(
    subscription: &Subscription,
    handler: impl FnMut(Delivery) -> Result<(), BoxError> + Send,
) -> Vec<String> {
    let (cancellation, mut errors) = (Cancellation::new(), Vec::new());
    let on_error = |stream: &str, error| errors.push(format!("{stream}: {error}"));
    let worker = subscription.with_cancellation(&cancellation);
    thread::scope(|scope| {
        let worker = scope.spawn(move || worker.work("test", handler, on_error));
        let idle = || until(|| subscription.info().expect("its state").pending_streams == 0);
        let idle = scope.spawn(idle).join();
        cancellation.cancel();
        assert_eq!(worker.join().expect("no panic"), Err(HeadwaterError::Cancelled));
        assert!(idle.is_ok());
    });
    errors
}

#[test]
fn a_subscription_of_each_surface_is_managed_and_worked_on() -> Result<()> {
    let server = Server::new();
    let client = server.client();
    let (bucket, id) = (client.bucket("demo")?, "ü ?1");
    for (subscription, scope, name) in
        [(bucket.subscription(id)?, "demo", "a ü"), (client.subscription(id)?, "v1/stream", "a/ü")]
    {
        let stream = client.stream(&format!("{scope}/{name}"))?;
        stream.create()?;
        stream.append("1")?;
        subscription
            .create(&SubscriptionConfig::pull("missing").streams(&["x"]).description("d"))?;
        subscription.link(&[name])?;
        subscription.pause()?;
        subscription.seek(&[(name, "-1")])?;
        let info = subscription.info()?;
        assert_eq!((&*info.status, info.pending_streams, info.webhook_url), ("paused", 1, None));
        subscription.resume()?;
        let mut seen = Vec::new();
        work(&subscription, |delivery| {
            seen.push((delivery.stream, delivery.batch.messages));
            Ok(())
        });
        assert_eq!(seen, [(name.to_owned(), vec!["1".into()])]);
        subscription.unlink(name)?;
        assert!(subscription.streams().map(|linked| linked.unwrap().stream).eq(["x"]));
    }
    let listed = bucket.subscriptions().chain(client.subscriptions());
    assert!(listed.map(|info| info.unwrap().id).eq([id, id]));
    bucket.subscription(id)?.delete()?;
    let worker = bucket.subscription(id)?.work("test", |_| Ok(()), |_, _| {});
    assert_eq!(code(worker), "SUBSCRIPTION_NOT_FOUND");
    Ok(())
}

#[test]
fn a_failing_stream_is_reported_and_comes_again_after_the_other_ones() -> Result<()> {
    let server = Server::new();
    let (subscription, first, second) = subscribe(&server)?;
    first.append("1")?;
    second.append("2")?;
    let mut calls = Vec::new();
    let errors = work(&subscription, |Delivery { stream, .. }| {
        calls.push(stream);
        if calls.len() == 1 { Err("busy".into()) } else { Ok(()) }
    });
    assert_eq!(errors, [format!("{}: busy", calls[0])]);
    assert!(calls.len() == 3 && calls[0] != calls[1] && calls[0] == calls[2], "{calls:?}");
    Ok(())
}

#[test]
fn a_wake_continues_with_the_next_page() -> Result<()> {
    let server = Server::new();
    let (subscription, first, _) = subscribe(&server)?;
    let large = format!("\"{}\"", "x".repeat(60_000));
    let offsets = [first.append(&*large)?.offset, first.append(&*large)?.offset];
    let mut ends = Vec::new();
    work(&subscription, |Delivery { batch, .. }| {
        ends.push(batch.offset);
        Ok(())
    });
    assert_eq!(ends, offsets);
    assert!(subscription.streams().flatten().any(|linked| linked.acked_offset == offsets[1]));
    Ok(())
}

#[test]
fn the_handler_gets_a_gap_even_if_no_message_is_left() -> Result<()> {
    let server = Server::new();
    let (subscription, first, _) = subscribe(&server)?;
    let offset = first.append("1")?.offset;
    first.publish_snapshot(&offset, b"1", "application/json")?;
    first.retain(&offset)?;
    let mut seen = Vec::new();
    work(&subscription, |Delivery { batch, .. }| {
        seen.push((batch.messages.len(), batch.gap.map(|gap| gap.to_offset)));
        Ok(())
    });
    assert_eq!(seen, [(0, Some(offset))]);
    Ok(())
}

#[test]
fn a_fenced_worker_leaves_its_wake_and_claims_again() -> Result<()> {
    let server = Server::new();
    let (subscription, first, second) = subscribe(&server)?;
    first.append("1")?;
    second.append("2")?;
    let mut calls = Vec::new();
    let errors = work(&subscription, |Delivery { stream, .. }| {
        if calls.is_empty() {
            let other = if stream == "job-a" { "job-b" } else { "job-a" };
            subscription.seek(&[(other, "now")])?;
        }
        calls.push(stream);
        Ok(())
    });
    assert!(errors.is_empty() && calls.len() == 2 && calls[0] == calls[1], "{errors:?} {calls:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_dropped_worker_releases_its_lease() -> Result<()> {
    let server = Server::new();
    let (subscription, first, _) = subscribe(&server)?;
    first.append("1")?;
    let (called, calls) = mpsc::channel();
    let jobs = server.async_client().bucket("demo")?.subscription("jobs")?;
    let handler = move |_| {
        called.send(()).unwrap();
        std::future::pending()
    };
    let worker = tokio::spawn(async move { jobs.work("test", handler, |_, _| {}).await });
    calls.recv_timeout(GUARD).unwrap();
    assert_eq!(subscription.info()?.holder.as_deref(), Some("test"));
    worker.abort();
    until(|| subscription.info().unwrap().holder.is_none());
    Ok(())
}
