//! Following all streams of a bucket.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use headwater_client::{
    Bucket, BucketBatch, BucketFollowOptions, BucketItem, HttpClient, Items, Position,
    ResponseFuture, Result,
};
use http::{Request, Response};
use serde_json::json;
use ureq::SendBody;
use ureq::middleware::MiddlewareNext;

use crate::agent::Agent;
use crate::server::Server;
use crate::support::{GUARD, Log, until};

const DELETIONS: BucketFollowOptions<'_> =
    BucketFollowOptions { prefix: "s", deletions: true, bootstrap: false, skip_gaps: false };

/// Creates the streams `s0`, `s1` and so on, each with `messages` times its number.
fn fill(server: &Server, count: usize, messages: usize) -> Result<Bucket> {
    let append =
        |n| json!({ "stream": format!("s{n}"), "create": true, "messages": vec![n; messages] });
    let appends: Vec<_> = (0..count).map(append).collect();
    let headers = [("Content-Type", "application/json")];
    for part in appends.chunks(1000) {
        let body = json!({ "appends": part }).to_string();
        server.client().request("POST", "/-/append/demo", &headers, body.as_bytes())?;
    }
    server.client().bucket("demo")
}

fn summary(batch: Result<BucketBatch>) -> String {
    let batch = batch.expect("a batch");
    let mut words = vec![batch.stream_id];
    words.extend(batch.deleted.then(|| "deleted".to_owned()));
    words.extend(batch.replaced.then(|| "replaced".to_owned()));
    words.extend(batch.gap.map(|_| "gap".to_owned()));
    let texts = batch.snapshot.into_iter().chain(batch.messages.into_iter().map(|it| it.0));
    words.extend(texts.map(|text| String::from_utf8(text).expect("text")));
    words.join(" ")
}

fn take(batches: impl Iterator<Item = Result<BucketBatch>>, count: usize) -> Vec<String> {
    batches.take(count).map(summary).collect()
}

fn at_offset_2(id: &str) -> (String, Position) {
    (id.to_owned(), Position { offset: "2".to_owned(), incarnation: None })
}

/// A client for which three streams are a long listing, whose requests go to `listing`.
fn with_short_listings(server: &Server, listing: &'static str) -> Result<Bucket> {
    let rewrite = move |mut request: Request<SendBody<'_>>, next: MiddlewareNext<'_>| {
        let url = request.uri().to_string().replace("max_listing=10000", "max_listing=2");
        *request.uri_mut() = url.replace("streams?", listing).parse().expect("a URL");
        next.handle(request)
    };
    let agent = Agent::with(rewrite);
    server.client().with_http_client(agent).bucket("demo")
}

#[test]
fn streams_share_requests_and_come_whole_from_small_pages() -> Result<()> {
    let server = Server::new();
    fill(&server, 1002, 20)?;
    let log = Log::default();
    let bucket = server.client().with_http_client(log.agent(|_| false)).bucket("demo")?;
    let mut expected: Vec<_> =
        (0..1002).map(|n| format!("s{n}{}", format!(" {n}").repeat(20))).collect();
    expected.sort();
    assert_eq!(take(bucket.follow([], DELETIONS), 1002), expected);
    assert_eq!((log.count("/-/read"), log.count("/demo/s")), (3, 0));
    Ok(())
}

#[test]
fn snapshots_and_gaps_are_the_same_without_shared_requests() -> Result<()> {
    let server = Server::new();
    let bucket = fill(&server, 3, 2)?;
    let client = server.client();
    client.request("PUT", "/demo/s0/snapshot/2", &[], b"state")?;
    bucket.stream("s0")?.retain("2")?;
    client.request("PUT", "/demo/s3", &[("Content-Type", "text/plain")], b"text")?;
    let unshared = client.with_http_client(Log::default().agent(|line| line.contains("/-/read")));
    for bucket in [bucket, unshared.bucket("demo")?] {
        let error = bucket.follow([], DELETIONS).next().unwrap().unwrap_err();
        assert_eq!(error.code(), Some("OFFSET_TRIMMED"));
        assert!(error.to_string().contains(&format!("stream s0 at offset {:020}", 0)), "{error}");
        let skipping = bucket.follow([], BucketFollowOptions { skip_gaps: true, ..DELETIONS });
        assert_eq!(take(skipping, 4), ["s0 gap 0", "s1 1 1", "s2 2 2", "s3 text"]);
        let discarded = ("s0".to_owned(), Position { offset: "0".to_owned(), incarnation: None });
        for saved in [None, Some(discarded)] {
            let options = BucketFollowOptions { bootstrap: true, ..DELETIONS };
            assert_eq!(take(bucket.follow(saved, options), 3), ["s0 state", "s0 0", "s1 1 1"]);
        }
    }
    Ok(())
}

#[test]
fn a_stream_that_is_only_a_snapshot_comes_once_and_an_empty_one_never() -> Result<()> {
    let server = Server::new();
    let bucket = fill(&server, 1, 1)?;
    let publish = |id, state| bucket.stream(id)?.publish_snapshot("0", state, "text/plain");
    for id in ["empty", "empty-snapshot", "imported"] {
        bucket.stream(id)?.create()?;
    }
    publish("empty-snapshot", b"".as_slice())?;
    publish("imported", b"state")?;
    let plain = BucketFollowOptions { prefix: "", ..DELETIONS };
    let bootstrap = BucketFollowOptions { bootstrap: true, ..plain };
    let mut batches = bucket.follow([], bootstrap);
    assert_eq!(take(&mut batches, 2), ["imported state", "s0 0"]);
    assert_eq!(take(bucket.follow([], plain), 1), ["s0 0"]);
    let saved = ("imported".to_owned(), Position { offset: "0".to_owned(), incarnation: None });
    assert_eq!(take(bucket.follow([saved], bootstrap), 1), ["s0 0"]);

    publish("empty", b"later")?;
    assert_eq!(take(&mut batches, 1), ["empty later"]);
    bucket.stream("imported")?.append("1")?;
    assert_eq!(take(batches, 1), ["imported 1"]);
    Ok(())
}

#[test]
fn the_later_snapshot_of_a_recreated_stream_comes() -> Result<()> {
    let server = Server::new();
    let bucket = fill(&server, 1, 1)?;
    let stream = bucket.stream("s0")?;
    let mut batches = bucket.follow([], BucketFollowOptions { bootstrap: true, ..DELETIONS });
    assert_eq!(take(&mut batches, 1), ["s0 0"]);
    stream.delete()?;
    assert_eq!(take(&mut batches, 1), ["s0 deleted"]);
    stream.create()?;
    assert_eq!(take(&mut batches, 1), ["s0 replaced"]);
    stream.publish_snapshot("0", b"state".as_slice(), "text/plain")?;
    stream.append("5")?;
    assert_eq!(take(batches, 2), ["s0 state", "s0 5"]);
    Ok(())
}

/// Gives each of `count` streams this snapshot, and one message after it.
fn fill_with_snapshots(server: &Server, count: usize, snapshot: &[u8]) -> Result<Bucket> {
    let bucket = server.client().bucket("demo")?;
    for n in 10..10 + count {
        let stream = bucket.stream(&format!("s{n}"))?;
        stream.create()?;
        stream.append(json!(0))?;
        stream.append(json!(n))?;
        server.client().request("PUT", &format!("/demo/s{n}/snapshot/2"), &[], snapshot)?;
    }
    Ok(bucket)
}

#[test]
fn snapshots_are_read_at_the_same_time_and_come_in_order() -> Result<()> {
    let (server, log) = (Server::new(), Log::default());
    let bucket = fill_with_snapshots(&server, 20, b"state")?;
    let seen = log.clone();
    let agent = log.proxy(move |line| {
        if line.contains("/bootstrap") && !line.contains("/s10/") {
            until(|| seen.count("/bootstrap") >= 17);
        }
        None
    });
    let options = BucketFollowOptions { bootstrap: true, ..DELETIONS };
    let saved = [("s13".to_owned(), Position { offset: "-1".to_owned(), incarnation: None })];
    let mut batches =
        server.client().with_http_client(agent).bucket("demo")?.follow(saved, options);
    assert_eq!(take(&mut batches, 2), ["s10 state", "s10 10"]);
    bucket.stream("s13")?.delete()?;
    assert_eq!(
        take(&mut batches, 5),
        ["s11 state", "s11 11", "s12 state", "s12 12", "s13 deleted"]
    );
    assert_eq!(log.count("/bootstrap"), 17);
    let rest: Vec<_> =
        (14..30).flat_map(|n| [format!("s{n} state"), format!("s{n} {n}")]).collect();
    assert_eq!(take(batches, 32), rest);
    Ok(())
}

#[test]
fn snapshots_for_discarded_positions_are_read_ahead_too() -> Result<()> {
    let (server, log) = (Server::new(), Log::default());
    let bucket = fill_with_snapshots(&server, 3, b"state")?;
    let ids = ["s10", "s11", "s12"];
    for id in ids {
        bucket.stream(id)?.retain("2")?;
    }
    let saved = ids.map(|id| (id.to_owned(), Position { offset: "0".into(), incarnation: None }));
    let bucket = server.client().with_http_client(log.agent(|_| false)).bucket("demo")?;
    let batches = bucket.follow(saved, BucketFollowOptions { bootstrap: true, ..DELETIONS });
    assert_eq!(take(batches, 3), ["s10 state", "s10 10", "s11 state"]);
    assert_eq!(log.count("/bootstrap"), 3);
    Ok(())
}

#[test]
fn fewer_large_snapshots_are_read_at_once() -> Result<()> {
    let (server, log) = (Server::new(), Log::default());
    fill_with_snapshots(&server, 4, &vec![b'a'; 6 << 20])?;
    let bucket = server.client().with_http_client(log.agent(|_| false)).bucket("demo")?;
    take(bucket.follow([], BucketFollowOptions { bootstrap: true, ..DELETIONS }), 3);
    assert_eq!(log.count("/bootstrap"), 3);
    Ok(())
}

/// Counts the bytes of bootstraps that the client has taken. It cuts each one at `cut_at`.
struct Metered {
    log: Log,
    bytes: Arc<AtomicUsize>,
    cut_at: usize,
}

impl HttpClient for Metered {
    fn send(&self, request: Request<Bytes>) -> ResponseFuture {
        let is_bootstrap = request.uri().path().ends_with("/bootstrap");
        let response = self.log.stalling("no such path").send(request);
        if !is_bootstrap {
            return response;
        }
        let bytes = Arc::clone(&self.bytes);
        let cut_at = self.cut_at;
        Box::pin(async move {
            let (head, body) = response.await?.into_parts();
            let mut whole = body.try_collect::<Vec<_>>().await?.concat();
            whole.truncate(cut_at);
            let chunks: Vec<_> = whole.chunks(64 << 10).map(Bytes::copy_from_slice).collect();
            let counted = stream::iter(chunks).map(move |chunk| {
                bytes.fetch_add(chunk.len(), Ordering::Relaxed);
                Ok(chunk)
            });
            Ok(Response::from_parts(head, counted.boxed()))
        })
    }
}

fn follow_metered(server: &Server, http: Metered) -> Result<Items<BucketBatch>> {
    let bucket = server.async_client().with_http_client(http).bucket("demo")?;
    Ok(bucket.follow([], BucketFollowOptions { bootstrap: true, ..DELETIONS }))
}

#[tokio::test]
async fn a_stream_with_a_snapshot_takes_one_request_and_another_after_a_cut() -> Result<()> {
    let server = Server::new();
    fill_with_snapshots(&server, 3, b"state")?;
    for (cut_at, requests) in [(usize::MAX, 3), (4 + "state".len(), 6)] {
        let log = Log::default();
        let http = Metered { log: log.clone(), bytes: Arc::default(), cut_at };
        let seen: Vec<_> = follow_metered(&server, http)?.take(6).map(summary).collect().await;
        assert_eq!(seen, ["s10 state", "s10 10", "s11 state", "s11 11", "s12 state", "s12 12"]);
        assert_eq!(log.count("/demo/s1"), requests);
    }
    Ok(())
}

#[tokio::test]
async fn only_the_beginning_of_a_large_snapshot_is_read_before_its_turn() -> Result<()> {
    let server = Server::new();
    let bucket = fill_with_snapshots(&server, 4, &vec![b'a'; 3 << 20])?;
    bucket.stream("s0")?.create()?;
    bucket.stream("s0")?.append(json!(0))?;
    server.client().request("PUT", "/demo/s0/snapshot/2", &[], b"small")?;
    let log = Log::default();
    let bytes = Arc::<AtomicUsize>::default();
    let http = Metered { log: log.clone(), bytes: Arc::clone(&bytes), cut_at: usize::MAX };
    let mut batches = follow_metered(&server, http)?;
    let first: Vec<_> = batches.by_ref().take(2).try_collect().await?;
    assert_eq!(first[1].stream_id, "s10");
    assert_eq!(bytes.load(Ordering::Relaxed) >> 20, 3 + 3);
    let rest: Vec<_> = batches.take(7).try_collect().await?;
    let sizes: Vec<_> =
        rest.iter().filter_map(|batch| batch.snapshot.as_ref()).map(Vec::len).collect();
    assert_eq!(sizes, [3 << 20; 3]);
    assert_eq!(log.count("/demo/s1"), 4);
    Ok(())
}

#[tokio::test]
async fn deleted_and_replaced_streams_are_reported_after_a_restart_and_live() -> Result<()> {
    let server = Server::new();
    let bucket = server.async_client().bucket("demo")?;
    let stream = bucket.stream("s0")?;
    stream.create().await?;
    stream.append("1").await?;
    let first =
        bucket.follow([at_offset_2("s9")], BucketFollowOptions::default()).next().await.unwrap()?;
    assert_eq!(first.stream_id, "s0");
    stream.delete().await?;
    stream.create().await?;
    stream.append("2").await?;
    let saved = [("s0".to_owned(), first.position()), at_offset_2("s9"), at_offset_2("other")];
    let mut batches = bucket.follow(saved, DELETIONS);
    assert_eq!(summary(batches.next().await.unwrap()), "s9 deleted");
    assert_eq!(summary(batches.next().await.unwrap()), "s0 replaced 2");
    stream.delete().await?;
    assert_eq!(summary(batches.next().await.unwrap()), "s0 deleted");
    stream.create().await?;
    assert_eq!(summary(batches.next().await.unwrap()), "s0 replaced");
    Ok(())
}

#[test]
fn a_long_listing_comes_in_pages_if_it_can_and_misses_no_change() -> Result<()> {
    let mut server = Server::new();
    let bucket = fill(&server, 4, 1)?;
    let saved = [at_offset_2("s3"), at_offset_2("s9")];
    let whole = with_short_listings(&server, "missing?")?.follow(saved.clone(), DELETIONS);
    assert_eq!(take(whole, 4), ["s9 deleted", "s0 0", "s1 1", "s2 2"]);
    let mut paged = with_short_listings(&server, "streams?limit=2&")?.follow(saved, DELETIONS);
    assert_eq!(take(&mut paged, 2), ["s0 0", "s1 1"]);
    bucket.stream("s0")?.delete()?;
    bucket.stream("s1")?.append("9")?;
    server.restart();
    assert_eq!(take(paged, 4), ["s9 deleted", "s2 2", "s0 deleted", "s1 9"]);
    Ok(())
}

/// The number of batches before the reader has caught up.
fn until_caught_up(items: impl Iterator<Item = Result<BucketItem>>) -> usize {
    items.take_while(|item| matches!(item.as_ref().expect("an item"), BucketItem::Batch(_))).count()
}

#[test]
fn a_reader_learns_each_time_that_it_has_caught_up() -> Result<()> {
    let server = Server::new();
    let bucket = server.client().bucket("demo")?;
    assert_eq!(until_caught_up(bucket.follow_with_progress([], DELETIONS)), 0);
    fill(&server, 4, 1)?;
    let saved = ["s0", "s1", "s2", "s3"].map(at_offset_2);
    assert_eq!(until_caught_up(bucket.follow_with_progress(saved, DELETIONS)), 0);
    let paged = with_short_listings(&server, "streams?limit=2&")?;
    let mut items = paged.follow_with_progress([at_offset_2("s9")], DELETIONS);
    assert_eq!(until_caught_up(&mut items), 5);
    bucket.stream("s0")?.append("1")?;
    assert_eq!(until_caught_up(items), 1);
    Ok(())
}

#[test]
fn changes_that_wait_for_a_slow_reader_are_read_together() -> Result<()> {
    let (server, log) = (Server::new(), Log::default());
    let bucket = fill(&server, 30, 1)?;
    let slow = server.client().with_http_client(log.agent(|_| false)).bucket("demo")?;
    let (mut batches, mut feed) = (slow.follow([], DELETIONS), bucket.changes(None, ""));
    take(&mut batches, 30);
    let replaced = bucket.stream("s0")?;
    feed.next();
    replaced.delete()?;
    feed.next();
    replaced.create()?;
    for n in 0..30 {
        feed.next();
        bucket.stream(&format!("s{n}"))?.append("7")?;
    }
    let seen: Vec<_> = batches.map(summary).filter(|it| it.ends_with(" 7")).take(30).collect();
    assert!(seen.contains(&"s0 replaced 7".to_owned()), "{seen:?}");
    assert!(log.count("") < 10, "{}", log.count(""));
    Ok(())
}

#[test]
fn a_group_outlasts_one_failure_and_dissolves_after_a_408() -> Result<()> {
    let server = Server::new();
    fill(&server, 20, 1)?;
    for (failures, status, requests) in [(1, 502, (2, 1)), (99, 502, (4, 20)), (99, 408, (1, 20))] {
        let log = Log::default();
        let client = server.client().with_http_client(log.failing("/-/read", failures, status));
        assert_eq!(until_caught_up(client.bucket("demo")?.follow_with_progress([], DELETIONS)), 20);
        assert_eq!((log.count("/-/read"), log.count("/demo/s")), requests);
    }
    Ok(())
}

#[test]
fn after_a_success_one_silence_does_not_end_the_groups() -> Result<()> {
    let (server, log) = (Server::new(), Log::default());
    let client = server.client().with_timeout(Duration::from_secs(5));
    let client = client.with_http_client(log.stalling_once("/-/read", 2));
    let mut batches = client.bucket("demo")?.follow([], DELETIONS);
    for _ in 0..2 {
        fill(&server, 5, 1)?;
        assert_eq!(take(&mut batches, 5).len(), 5);
    }
    assert_eq!(log.count("/-/read"), 3);
    Ok(())
}

#[test]
fn only_one_group_waits_for_a_proxy_that_keeps_its_body() -> Result<()> {
    let (server, log) = (Server::new(), Log::default());
    let client = server.client().with_timeout(GUARD * 2).with_http_client(log.stalling("/-/read"));
    let (mut batches, began) = (client.bucket("demo")?.follow([], DELETIONS), Instant::now());
    for _ in 0..2 {
        fill(&server, 3, 1)?;
        assert_eq!(take(&mut batches, 3).len(), 3);
    }
    assert!(began.elapsed() < GUARD && log.count("/-/read") == 1);
    Ok(())
}
