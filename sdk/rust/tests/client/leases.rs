//! Writes that require a lease.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use futures_util::future::{join_all, try_join_all};
use futures_util::stream;
use headwater_client::{
    BoxError, Cancellation, CreateOptions, Delivery, Fault, Lease, Result, WorkOptions,
    update_all_blocking,
};
use serde_json::json;
use tokio::time::timeout;

use crate::pools::{LONG_LEASE, claim, pool, status, work};
use crate::server::{Server, code, texts};
use crate::state::{Balance, book};
use crate::support::{GUARD, Log};

#[test]
fn each_write_fails_after_the_end_of_its_lease() -> Result<()> {
    let server = Server::new();
    let jobs = pool(&server, LONG_LEASE, 1)?;
    let bucket = server.client().bucket("demo")?;
    let mine = bucket.with_lease(&claim(&server.client())?)?;
    let (out, other) = (mine.stream("out")?, bucket.stream("other")?);
    other.create()?;
    let fork = out.fork("demo/fork", None)?;
    let offset = out.append("1")?.offset;
    out.publish_snapshot(&offset, b"1", "application/json")?;
    let end = out.append("2")?.offset;
    jobs.seek(&[("job-0", "now")])?;

    let writer = out.writer_as("writer", 1);
    let handles = [other.state::<Balance>(), fork.state()];
    let created = mine.stream("new")?.state::<Balance>().create_on_update(CreateOptions::default());
    let codes = [
        code(out.append("2")),
        code(fork.append("2")),
        code(out.close()),
        code(out.delete()),
        code(out.set_attrs(&json!({ "a": 1 }))),
        code(out.publish_snapshot(&end, b"3", "application/json")),
        code(out.retain(&offset)),
        code(out.set_retention_rule("max-age=7d")),
        code(out.fork("demo/new", None)),
        code(mine.stream("new")?.create()),
        code(writer.append("2").and_then(|()| writer.append("3")).and_then(|()| writer.flush())),
        code(fork.state::<Balance>().update(None, book(1))),
        code(created.update(None, book(1))),
        code(update_all_blocking(handles, None, |_| Ok([vec![1], vec![1]]))),
    ];
    assert_eq!(codes, ["FENCED"; 14]);
    assert_eq!(texts(out.read("-1")), ["1", "2"]);
    // Only writes to streams require the lease.
    mine.create()?;
    mine.subscription("jobs")?.pause()
}

#[test]
fn a_missing_lease_and_two_leases_are_refused() -> Result<()> {
    let bucket = headwater_client::Headwater::new("http://127.0.0.1", None).bucket("demo")?;
    for lease in [None, Some(Lease::from(""))] {
        assert_eq!(bucket.with_lease(&lease).unwrap_err().fault(), Some(Fault::Argument));
    }
    let handle = |name| bucket.with_lease(&Lease::from(name))?.stream(name).map(|it| it.state());
    let decide = |_: [std::sync::Arc<Balance>; 2]| Ok([vec![1], vec![1]]);
    let updated: Result<_> = update_all_blocking([handle("a")?, handle("b")?], None, decide);
    assert_eq!(updated.unwrap_err().to_string(), "update_all takes at most one lease");
    Ok(())
}

#[tokio::test]
async fn appends_share_requests_only_within_their_lease() -> Result<(), BoxError> {
    let (server, log) = (Server::new(), Log::default());
    let jobs = pool(&server, LONG_LEASE, 2)?;
    let (ended, valid) = (claim(&server.client())?, claim(&server.client())?);
    let release = json!({ "lease": ended.as_str() }).to_string();
    let json = [("content-type", "application/json")];
    let path = "/-/subscriptions/demo/jobs/release";
    server.client().request("POST", path, &json, release.as_bytes())?;
    assert_eq!(status(&jobs), (1, 2));

    let client = server.async_client().with_http_client(log.stalling("nothing")).multiplex(true);
    let bucket = client.bucket("demo")?;
    let (stale, mine) = (bucket.with_lease(&ended)?.stream("out")?, bucket.with_lease(&valid)?);
    let streams = [stale, mine.stream("out")?, bucket.stream("out")?];
    let appends = (0..120).map(|number| streams[number % 3].append(json!(number % 3)));
    for (number, result) in join_all(appends).await.into_iter().enumerate() {
        assert_eq!(code(result), if number % 3 == 0 { "FENCED" } else { "" });
    }
    let stored = texts(server.client().stream("demo/out")?.read("-1"));
    assert!(stored.len() == 80 && !stored.contains(&"0".to_owned()));

    let before = log.count("POST");
    try_join_all((0..100).map(|_| streams[1].append("1"))).await?;
    assert!(log.count("POST") - before < 50);
    bucket.stream("answer")?.create().await?;
    let answer = bucket.with_lease(&ended)?.stream("answer")?;
    let answered = answer.write_answer(stream::iter([Ok::<_, BoxError>("a")])).await;
    assert!(answered.unwrap_err().to_string().starts_with("FENCED"));
    Ok(())
}

#[tokio::test]
async fn writers_are_flushed_before_the_ack() -> Result<(), BoxError> {
    let (server, log) = (Server::new(), Log::default());
    let jobs = pool(&server, LONG_LEASE, 1)?;
    // The writer needs a retry, and so takes longer than the ack would.
    let slow = server.async_client().with_http_client(log.failing("/demo/out", 2, 503));
    let (stop, bucket) = (Cancellation::new(), slow.bucket("demo")?);
    let handler = async |delivery: Delivery| {
        bucket.with_lease(&delivery.lease)?.stream("out")?.writer().append("1").await?;
        stop.cancel();
        Ok(())
    };
    let options = WorkOptions::default().until(stop.cancelled());
    let worker = server.async_client().bucket("demo")?.subscription("jobs")?;
    timeout(GUARD, worker.work_with("test", options, handler, |_, error| panic!("{error}")))
        .await??;
    assert_eq!(status(&jobs), (0, 0));
    assert_eq!(texts(server.client().stream("demo/out")?.read("-1")), ["1"]);
    Ok(())
}

#[test]
fn a_writer_that_loses_messages_fails_the_batch_unless_the_handler_knows() -> Result<()> {
    let server = Server::new();
    let jobs = pool(&server, LONG_LEASE, 1)?;
    let (bucket, calls) = (server.client().bucket("demo")?, AtomicUsize::new(0));
    bucket.stream("out")?.close()?;
    let errors = work(&jobs, 1, |delivery| {
        let writer = bucket.with_lease(&delivery.lease)?.stream("out")?.writer();
        writer.append("1")?;
        if calls.fetch_add(1, Relaxed) > 0 {
            assert_eq!(code(writer.flush()), "STREAM_CLOSED");
        }
        Ok(())
    })?;
    assert!(
        matches!(&errors[..], [only] if only.starts_with("job-0: STREAM_CLOSED")),
        "{errors:?}"
    );
    assert_eq!(calls.into_inner(), 2);
    Ok(())
}
