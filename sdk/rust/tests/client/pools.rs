//! The workers of a pool.

use std::collections::HashMap;
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use headwater_client::{
    BoxError, Bucket, Cancellation, Delivery, Headwater, KeyOptions, Lease, Result, Subscription,
    SubscriptionConfig, WorkOptions,
};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::{Barrier, oneshot};
use tokio::time::timeout;

use crate::server::{Server, code, texts};
use crate::support::{GUARD, Log, until};

pub(crate) const LONG_LEASE: Duration = Duration::from_mins(10);
const SHORTEST_LEASE: Duration = Duration::from_secs(1);

/// The pool `jobs` of the streams `job-*`, which each have one message, and the stream `out`.
pub(crate) fn pool(server: &Server, lease: Duration, streams: usize) -> Result<Subscription> {
    let client = server.client();
    let job =
        |number| json!({ "stream": format!("job-{number}"), "messages": [1], "create": true });
    let body = json!({ "appends": (0..streams).map(job).collect::<Value>() });
    post(&client, "/-/append/demo", &body)?;
    client.stream("demo/out")?.create()?;
    let jobs = jobs_of(&client)?;
    jobs.create(&SubscriptionConfig::pool().pattern("job-*").lease(lease))?;
    Ok(jobs)
}

pub(crate) fn jobs_of(client: &Headwater) -> Result<Subscription> {
    client.bucket("demo")?.subscription("jobs")
}

fn post(client: &Headwater, path: &str, body: &Value) -> Result<Value> {
    let json = [("content-type", "application/json")];
    let response = client.request("POST", path, &json, body.to_string().as_bytes())?;
    Ok(serde_json::from_slice(response.body()).expect("JSON"))
}

/// Claims one stream, and does nothing with it.
pub(crate) fn claim(client: &Headwater) -> Result<Lease> {
    let body = json!({ "worker": "gone", "limit": 1 });
    let claimed = post(client, "/-/subscriptions/demo/jobs/claim", &body)?;
    Ok(claimed["wakes"][0]["lease"].as_str().expect("a lease").into())
}

/// The numbers of leased and of pending streams.
pub(crate) fn status(jobs: &Subscription) -> (u64, u64) {
    let info = jobs.info().expect("its state");
    (info.leased_streams.expect("a pool"), info.pending_streams)
}

/// Runs a worker until nothing is leased or pending. Returns the reported errors.
pub(crate) fn work(
    jobs: &Subscription,
    slots: usize,
    handler: impl Fn(Delivery) -> Result<(), BoxError> + Sync,
) -> Result<Vec<String>> {
    let (stop, mut errors) = (Cancellation::new(), Vec::new());
    let options = WorkOptions::default().concurrency(slots).until(stop.cancelled());
    thread::scope(|scope| {
        scope.spawn(|| {
            let idle = || until(|| status(jobs) == (0, 0));
            let idle = thread::scope(|scope| scope.spawn(idle).join());
            stop.cancel();
            assert!(idle.is_ok());
        });
        jobs.work_with("test", options, handler, |name, error| {
            errors.push(format!("{name}: {error}"));
        })
    })?;
    Ok(errors)
}

fn write(bucket: &Bucket, delivery: &Delivery) -> Result<()> {
    bucket.with_lease(&delivery.lease)?.stream("out")?.append("1").map(drop)
}

#[test]
fn two_workers_have_one_stream_each_and_the_pool_shows_them() -> Result<()> {
    let server = Server::new();
    let jobs = pool(&server, LONG_LEASE, 2)?;
    let (stop, running) = (Cancellation::new(), Mutex::new(HashMap::new()));
    thread::scope(|scope| {
        for name in ["first", "second"] {
            let (jobs, stop, running) = (&jobs, &stop, &running);
            let handler = move |delivery: Delivery| {
                running.lock().insert(delivery.stream, name.to_owned());
                stop.wait_timeout(GUARD);
                Ok(())
            };
            let options = WorkOptions::default().until(stop.cancelled());
            scope.spawn(move || jobs.work_with(name, options, handler, |_, _| {}).expect("a stop"));
        }
        until(|| running.lock().len() == 2);
        let (info, shown) = (jobs.info(), jobs.streams().collect::<Result<Vec<_>>>());
        stop.cancel();
        assert!(info.is_ok_and(|info| info.is_pool && info.leased_streams == Some(2)));
        for linked in shown.expect("the streams") {
            assert_eq!(linked.holder.as_ref(), running.lock().get(&linked.stream));
            assert!(linked.leased_since.is_some() && linked.attempt == Some(1));
        }
    });
    // The handlers have returned at the stop, so their streams are released without a stall.
    assert_eq!(status(&jobs), (0, 2));
    assert!(jobs.streams().all(|linked| linked.unwrap().attempt == Some(1)));
    Ok(())
}

#[tokio::test]
async fn the_slots_share_their_requests() -> Result<(), BoxError> {
    const TURNS: usize = 640;
    let (server, log) = (Server::new(), Log::default());
    let jobs = pool(&server, LONG_LEASE, TURNS)?;
    let client = server.async_client().with_http_client(log.stalling("nothing"));
    let (stop, seen) = (Cancellation::new(), Mutex::new(Vec::new()));
    let handler = async |delivery: Delivery| {
        assert_eq!((delivery.batch.record(), delivery.batch.messages), (Some(0), vec!["1".into()]));
        seen.lock().push(delivery.stream);
        if seen.lock().len() == TURNS {
            stop.cancel();
        }
        Ok(())
    };
    let options = WorkOptions::default().concurrency(64).until(stop.cancelled());
    let worker = client.bucket("demo")?.subscription("jobs")?;
    timeout(GUARD, worker.work_with("test", options, handler, |_, error| panic!("{error}")))
        .await??;
    assert_eq!((status(&jobs), seen.lock().len()), ((0, 0), TURNS));
    assert!(log.count("") < TURNS / 4, "{} requests", log.count(""));
    Ok(())
}

#[test]
fn cut_batches_have_their_own_records_and_offsets() -> Result<()> {
    let server = Server::new();
    let (jobs, outlines) = (pool(&server, LONG_LEASE, 1)?, Mutex::new(Vec::new()));
    let appends = json!({ "appends": [{ "stream": "job-0", "messages": vec![2; 249] }] });
    post(&server.client(), "/-/append/demo", &appends)?;
    work(&jobs, 1, |Delivery { batch, .. }| {
        outlines.lock().push((batch.record(), batch.offset.parse::<u64>()?, batch.up_to_date));
        Ok(())
    })?;
    let expected = [(Some(0), 200, false), (Some(100), 400, false), (Some(200), 500, true)];
    assert_eq!(outlines.into_inner(), expected);
    Ok(())
}

#[test]
fn a_lone_turn_has_one_read_and_one_ack() -> Result<()> {
    let (server, log) = (Server::new(), Log::default());
    pool(&server, LONG_LEASE, 1)?;
    let jobs = jobs_of(&server.client().with_http_client(log.agent(|_| false)))?;
    work(&jobs, 4, |_| Ok(()))?;
    let counts = ["/demo/job-0", "/-/read", "/ack", "/release"].map(|part| log.count(part));
    assert_eq!(counts, [1, 0, 1, 0]);
    Ok(())
}

#[test]
fn streams_are_read_alone_if_a_proxy_refuses_shared_reads() -> Result<()> {
    let (server, log) = (Server::new(), Log::default());
    pool(&server, LONG_LEASE, 8)?;
    let jobs = jobs_of(&server.client().with_http_client(log.failing("/-/read", usize::MAX, 404)))?;
    assert!(work(&jobs, 8, |_| Ok(()))?.is_empty());
    assert!(log.count("/-/read") > 0 && log.count("/demo/job-") == 8);
    Ok(())
}

#[test]
fn a_poison_stream_counts_its_attempts_while_the_others_go_on() -> Result<()> {
    let server = Server::new();
    let jobs = pool(&server, LONG_LEASE, 3)?;
    let large = format!("\"{}\"", "x".repeat(70_000));
    for _ in 0..2 {
        server.client().stream("demo/job-0")?.append(&*large)?;
    }
    let attempts = Mutex::new(Vec::new());
    let errors = work(&jobs, 2, |delivery| {
        if delivery.stream != "job-0" {
            return Ok(());
        }
        let mut attempts = attempts.lock();
        attempts.push(delivery.attempt);
        if attempts.len() < 3 {
            return Err("poison".into());
        }
        until(|| status(&jobs).1 == 1);
        Ok(())
    })?;
    assert_eq!(errors, ["job-0: poison"; 2]);
    // The count begins again after the first ack.
    assert_eq!(attempts.lock()[..4], [1, 2, 3, 1]);
    Ok(())
}

#[test]
fn an_abandoned_stream_goes_to_another_worker() -> Result<()> {
    let server = Server::new();
    let jobs = pool(&server, SHORTEST_LEASE, 1)?;
    let bucket = server.client().bucket("demo")?;
    let abandoned = bucket.with_lease(&claim(&server.client())?)?.stream("out")?;
    let errors = work(&jobs, 1, |delivery| {
        assert!(delivery.attempt >= 2);
        assert_eq!(code(abandoned.append("0")), "FENCED");
        Ok(())
    })?;
    assert!(errors.is_empty() && texts(bucket.stream("out")?.read("-1")).is_empty());
    Ok(())
}

#[tokio::test]
async fn a_worker_without_heartbeats_drops_its_handler() -> Result<(), BoxError> {
    let server = Server::new();
    let jobs = pool(&server, SHORTEST_LEASE, 1)?;
    server.client().stream("demo/wakes")?.create()?;
    let pull = SubscriptionConfig::pull("wakes").streams(&["out"]).lease(SHORTEST_LEASE);
    server.client().bucket("demo")?.subscription("pull")?.create(&pull)?;
    server.client().stream("demo/out")?.append("1")?;
    let frozen = server.async_client().with_http_client(Log::default().stalling("/ack"));
    let workers = ["jobs", "pull"].map(async |id| {
        let (alive, dropped) = oneshot::channel::<()>();
        let mut alive = Some(alive);
        let handler = |_| {
            let alive = alive.take();
            async move {
                let _alive = alive;
                pending().await
            }
        };
        let options = WorkOptions::default().until(async { drop(dropped.await) });
        let worker = frozen.bucket("demo")?.subscription(id)?;
        worker.work_with("frozen", options, handler, |_, error| panic!("{error}")).await
    });
    timeout(GUARD, try_join_all(workers)).await??;
    until(|| status(&jobs) == (0, 1));
    Ok(())
}

#[test]
fn a_blocking_handler_is_cancelled_by_a_fenced_write_and_keeps_its_slot() -> Result<()> {
    let server = Server::new();
    let jobs = pool(&server, LONG_LEASE, 1)?;
    let (bucket, calls) = (server.client().bucket("demo")?, Mutex::new(Vec::new()));
    let errors = work(&jobs, 1, |delivery| {
        if calls.lock().is_empty() {
            jobs.seek(&[("job-0", "-1")])?;
            assert_eq!(code(write(&bucket, &delivery)), "FENCED");
            assert_eq!(status(&jobs), (0, 1));
        }
        calls.lock().push(delivery.cancellation.is_cancelled());
        Ok(())
    })?;
    assert_eq!((errors.len(), calls.into_inner()), (0, vec![true, false]));
    Ok(())
}

#[tokio::test]
async fn a_stop_keeps_the_leases_until_their_handlers_finish() -> Result<(), BoxError> {
    // The second heartbeat has a third of it to succeed.
    const LEASE: Duration = Duration::from_secs(9);
    let (server, log) = (Server::new(), Log::default());
    let jobs = pool(&server, LEASE, 5)?;
    // The first heartbeat never gets a response.
    let client = server.async_client().with_http_client(log.stalling_once("/ack", 1));
    let (stop, all_running) = (Cancellation::new(), Barrier::new(3));
    let bucket = client.bucket("demo")?;
    let handler = async |delivery: Delivery| {
        all_running.wait().await;
        stop.cancel();
        let (log, began) = (log.clone(), Instant::now());
        let outlast = move || until(|| log.count("/ack") > 1 && began.elapsed() > LEASE);
        tokio::task::spawn_blocking(outlast).await?;
        bucket.with_lease(&delivery.lease)?.stream("out")?.append("1").await?;
        Ok(())
    };
    let options = WorkOptions::default().concurrency(3).until(stop.cancelled());
    let (worker, began) = (bucket.subscription("jobs")?, Instant::now());
    timeout(GUARD, worker.work_with("test", options, handler, |_, error| panic!("{error}")))
        .await??;
    assert_eq!(status(&jobs), (0, 2));
    // Every three seconds one request has all heartbeats, and each slot has one ack.
    assert!(log.count("/ack") <= usize::try_from(began.elapsed().as_secs())? / 3 + 3);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_dropped_worker_releases_its_streams_and_a_panic_counts_as_a_failure() -> Result<()> {
    let server = Server::new();
    let jobs = pool(&server, LONG_LEASE, 1)?;
    for (panics, attempt) in [(false, 1), (true, 2)] {
        let worker = server.async_client().bucket("demo")?.subscription("jobs")?;
        let is_running = Cancellation::new();
        let signal = is_running.clone();
        let handler = move |_| {
            signal.cancel();
            assert!(!panics, "a bug");
            pending()
        };
        let task = tokio::spawn(async move { worker.work("test", handler, |_, _| {}).await });
        assert!(is_running.wait_timeout(GUARD));
        task.abort();
        until(|| status(&jobs) == (0, 1));
        assert_eq!(jobs.streams().next().unwrap()?.attempt, Some(attempt));
    }
    Ok(())
}

#[test]
fn a_handler_survives_a_restart_of_the_server() -> Result<()> {
    let server = Server::new();
    let jobs = pool(&server, LONG_LEASE, 1)?;
    let (bucket, server) = (server.client().bucket("demo")?, Mutex::new(server));
    let calls = AtomicUsize::new(0);
    let errors = work(&jobs, 2, |delivery| {
        calls.fetch_add(1, Relaxed);
        server.lock().restart();
        Ok(write(&bucket, &delivery)?)
    })?;
    assert_eq!((errors.len(), calls.into_inner()), (0, 1));
    assert_eq!(texts(bucket.stream("out")?.read("-1")), ["1"]);
    Ok(())
}

#[test]
fn a_handler_outlives_the_credential_of_its_claim() -> Result<()> {
    let server = Server::new();
    pool(&server, LONG_LEASE, 1)?;
    let (root, scopes) = (server.client(), ["demo:read", "demo:subscribe"]);
    let lasting = root.create_key(&scopes, KeyOptions::default())?.token;
    let options = KeyOptions { expires_in: Some(Duration::from_secs(2)), ..Default::default() };
    let brief = root.create_key(&scopes, options)?.token;
    let (with_brief, first) = (root.with_token(&brief), Arc::new(Mutex::new(Some(brief))));
    let client =
        root.with_token_function(move || Ok(first.lock().take().unwrap_or(lasting.clone())));
    let (stop, calls) = (Cancellation::new(), AtomicUsize::new(0));
    let handler = |_| {
        calls.fetch_add(1, Relaxed);
        until(|| jobs_of(&with_brief).unwrap().info().is_err());
        stop.cancel();
        Ok(())
    };
    let options = WorkOptions::default().until(stop.cancelled());
    jobs_of(&client)?.work_with("test", options, handler, |_, error| panic!("{error}"))?;
    assert_eq!((calls.into_inner(), status(&jobs_of(&client)?)), (1, (0, 0)));
    Ok(())
}

#[test]
fn the_deletion_of_its_pool_ends_a_worker() -> Result<()> {
    let server = Server::new();
    let jobs = pool(&server, LONG_LEASE, 1)?;
    let ended = jobs.work("test", |_| Ok(jobs.delete()?), |_, error| panic!("{error}"));
    assert_eq!(code(ended), "SUBSCRIPTION_NOT_FOUND");
    Ok(())
}
