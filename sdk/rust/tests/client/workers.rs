//! Workers with options: several streams at a time, and an orderly stop.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use headwater_client::{
    BoxError, Cancellation, Delivery, Fault, HeadwaterError, Result, Subscription,
    SubscriptionConfig, WorkOptions,
};
use parking_lot::Mutex;
use tokio::sync::Barrier;
use tokio::time::timeout;

use crate::server::Server;
use crate::support::{GUARD, Log, until};

/// The subscription `jobs`, whose streams each have one message.
fn subscribe(server: &Server, streams: usize) -> Result<Subscription> {
    let bucket = server.client().bucket("demo")?;
    bucket.stream("wakes")?.create()?;
    let subscription = bucket.subscription("jobs")?;
    let config = SubscriptionConfig::pull("wakes").pattern("job-*").lease(Duration::from_mins(10));
    subscription.create(&config)?;
    for number in 0..streams {
        let stream = bucket.stream(&format!("job-{number}"))?;
        stream.create()?;
        stream.append("1")?;
    }
    Ok(subscription)
}

/// The holder of the lease, and the number of pending streams.
fn status(subscription: &Subscription) -> Result<(Option<String>, u64)> {
    subscription.info().map(|info| (info.holder, info.pending_streams))
}

#[tokio::test]
async fn a_stop_lets_the_running_handlers_finish_and_releases_the_lease() -> Result<(), BoxError> {
    let server = Server::new();
    let subscription = subscribe(&server, 5)?;
    let worker = server.async_client().bucket("demo")?.subscription("jobs")?;
    let work = async move {
        let stop = Cancellation::new();
        let all_running = Barrier::new(3);
        let finished = AtomicUsize::new(0);
        let handler = async |_: Delivery| {
            all_running.wait().await;
            stop.cancel();
            // The handler goes on after the stop.
            worker.info().await?;
            finished.fetch_add(1, Ordering::Relaxed);
            Ok(())
        };
        let options = WorkOptions::default().concurrency(3).until(stop.cancelled());
        let result = worker.work_with("test", options, handler, |_, error| panic!("{error}")).await;
        result.map(|()| finished.into_inner())
    };
    assert_eq!(timeout(GUARD, tokio::spawn(work)).await???, 3);
    assert_eq!(status(&subscription)?, (None, 2));
    Ok(())
}

#[test]
fn blocking_handlers_run_side_by_side_and_a_failed_one_acknowledges_nothing() -> Result<()> {
    let server = Server::new();
    let subscription = subscribe(&server, 4)?;
    let stop = Cancellation::new();
    let started = Mutex::new(Vec::new());
    let handler = |delivery: Delivery| {
        started.lock().push(delivery.stream.clone());
        until(|| started.lock().len() >= 4);
        stop.cancel();
        if delivery.stream == "job-2" { Err("no".into()) } else { Ok(()) }
    };
    let mut failed = Vec::new();
    let options = WorkOptions::default().concurrency(16).until(stop.cancelled());
    subscription.work_with("test", options, handler, |stream, _| failed.push(stream.to_owned()))?;
    assert_eq!((failed, started.lock().len()), (vec!["job-2".to_owned()], 4));
    assert_eq!(status(&subscription)?, (None, 1));
    Ok(())
}

#[test]
fn the_panic_of_a_blocking_handler_reaches_the_caller() -> Result<()> {
    let server = Server::new();
    let subscription = subscribe(&server, 1)?;
    let work =
        || subscription.work_with("test", WorkOptions::default(), |_| panic!("a bug"), |_, _| {});
    let panic = catch_unwind(AssertUnwindSafe(work)).expect_err("a panic");
    assert_eq!(panic.downcast_ref(), Some(&"a bug"));
    assert_eq!(status(&subscription)?.1, 1);
    Ok(())
}

#[test]
fn a_worker_without_a_lease_stops_in_an_outage() -> Result<()> {
    let server = Server::new();
    subscribe(&server, 1)?;
    let log = Log::default();
    let client = server.client().with_http_client(log.failing("/claim", usize::MAX, 503));
    let stop = Cancellation::new();
    let worker = client.bucket("demo")?.subscription("jobs")?;
    let options = WorkOptions::default().until(stop.cancelled());
    let worker =
        std::thread::spawn(move || worker.work_with("test", options, |_| Ok(()), |_, _| {}));
    until(|| log.count("/claim") >= 2);
    stop.cancel();
    worker.join().expect("no panic")
}

#[test]
fn a_stop_fails_if_the_lease_cannot_be_released() -> Result<()> {
    let server = Server::new();
    subscribe(&server, 1)?;
    let client = server.client().with_http_client(Log::default().stalling("/ack"));
    let stop = Cancellation::new();
    let handler = |_| {
        stop.cancel();
        Err("no".into())
    };
    let options = WorkOptions::default().until(stop.cancelled());
    let worker = client.bucket("demo")?.subscription("jobs")?;
    let error = worker.work_with("test", options, handler, |_, _| {}).expect_err("no release");
    assert_eq!(error.fault(), Some(Fault::Connection));
    Ok(())
}

#[tokio::test]
async fn a_handler_that_returns_at_the_stop_acknowledges_nothing() -> Result<()> {
    let server = Server::new();
    let subscription = subscribe(&server, 1)?;
    let stop_and_return = |stop: &Cancellation| -> Result<(), BoxError> {
        stop.cancel();
        assert!(stop.is_cancelled());
        Ok(())
    };
    let options = |stop: &Cancellation| WorkOptions::default().until(stop.cancelled());

    let stop = Cancellation::new();
    subscription.work_with("test", options(&stop), |_| stop_and_return(&stop), |_, _| {})?;
    assert_eq!(status(&subscription)?, (None, 1));

    let stop = Cancellation::new();
    let handler = async |_: Delivery| {
        stop.cancel();
        stop.cancelled().await;
        Ok(())
    };
    let worker = server.async_client().bucket("demo")?.subscription("jobs")?;
    worker.work_with("test", options(&stop), handler, |_, _| {}).await?;
    assert_eq!(status(&subscription)?, (None, 1));

    let stop = Cancellation::new();
    let ended =
        subscription.with_cancellation(&stop).work("test", |_| stop_and_return(&stop), |_, _| {});
    assert_eq!(ended, Err(HeadwaterError::Cancelled));
    until(|| status(&subscription).unwrap().0.is_none());
    assert_eq!(status(&subscription)?.1, 1);
    Ok(())
}

#[test]
fn a_cancellation_that_is_not_the_stop_holds_no_batch_back() -> Result<()> {
    let server = Server::new();
    let subscription = subscribe(&server, 1)?;
    let (stop, other) = (Cancellation::new(), Cancellation::new());
    other.cancel();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            until(|| status(&subscription).unwrap().1 == 0);
            stop.cancel();
        });
        let handler = |_| other.is_cancelled().then_some(()).ok_or("not cancelled".into());
        let options = WorkOptions::default().until(stop.cancelled());
        subscription.work_with("test", options, handler, |_, error| panic!("{error}"))
    })
}
