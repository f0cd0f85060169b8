//! Shared requests beyond their limits, and with several runtimes.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use futures_util::future::try_join_all;
use headwater_client::{AsyncStream, Batch, Items, Message, Result, Writer};
use serde_json::{Value, json};
use tokio::runtime::Builder;
use tokio::time::timeout;

use crate::server::{Server, texts};
use crate::support::{GUARD, Log};

async fn next_messages(live: &mut Items<Batch>) -> Result<Vec<Message>> {
    loop {
        let batch = live.next().await.expect("an open stream")?;
        if !batch.messages.is_empty() {
            return Ok(batch.messages);
        }
    }
}

#[tokio::test]
async fn followers_and_appends_of_more_streams_than_one_request_takes_are_complete() -> Result<()> {
    let server = Server::new();
    let client = server.async_client();
    let names: Vec<_> = (0..1100).map(|number| number.to_string()).collect();
    for part in names.chunks(1000) {
        let appends: Value =
            part.iter().map(|it| json!({ "stream": it, "create": true })).collect();
        let body = json!({ "appends": appends }).to_string();
        let json = [("content-type", "application/json")];
        client.request("POST", "/-/append/demo", &json, body.as_bytes()).await?;
    }
    let bucket = client.bucket("demo")?;
    let (mut streams, mut followers) = (Vec::new(), Vec::new());
    for name in &names {
        let stream = bucket.stream(name)?;
        let mut live = stream.follow("-1");
        live.next().await.unwrap()?;
        followers.push(tokio::spawn(async move { next_messages(&mut live).await }));
        streams.push(stream);
    }
    let appends = streams.iter().zip(&names).map(|(stream, name)| stream.append(name.as_str()));
    try_join_all(appends).await?;
    for (follower, name) in followers.into_iter().zip(names) {
        assert_eq!(timeout(GUARD, follower).await.unwrap().unwrap()?, [name.into()]);
    }
    Ok(())
}

#[test]
fn a_follower_goes_on_after_the_runtime_of_its_connection_has_ended() -> Result<()> {
    async fn deliver(stream: &AsyncStream, live: &mut Items<Batch>, text: &str) -> Result<()> {
        stream.append(text).await?;
        assert_eq!(timeout(GUARD, next_messages(live)).await.expect("messages")?, [text.into()]);
        Ok(())
    }
    let server = Server::new();
    server.client().stream("demo/a")?.create()?;
    let stream = server.async_client().stream("demo/a")?;
    let mut live = stream.follow("-1");
    for _ in 0..2 {
        Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
            deliver(&stream, &mut live, "1").await?;
            deliver(&stream, &mut live, "2").await
        })?;
    }
    Ok(())
}

#[test]
fn concurrent_appends_under_both_paths_of_a_stream_do_not_fence_each_other() -> Result<()> {
    let server = Server::new();
    let client = server.client();
    client.stream("demo/a")?.create()?;
    thread::scope(|scope| {
        for path in ["demo/a", "ds/demo/a"].repeat(4) {
            let stream = client.stream(path).unwrap();
            scope.spawn(move || (0..20).try_for_each(|_| stream.append("1").map(drop)).unwrap());
        }
    });
    assert_eq!(texts(client.stream("demo/a")?.read("-1")).len(), 160);
    Ok(())
}

#[test]
fn named_and_pooled_writers_of_text_are_exact_through_lost_responses() -> Result<()> {
    let (server, log, posts) = (Server::new(), Log::default(), AtomicUsize::new(0));
    let is_lost = move |line: &str| {
        line.starts_with("POST") && posts.fetch_add(1, Ordering::Relaxed).is_multiple_of(3)
    };
    let bucket = server.client().with_http_client(log.agent(is_lost)).bucket("demo")?;
    let mut writers = Vec::new();
    for number in 0..12 {
        let stream = bucket.stream(&number.to_string())?.with_content_type("text/plain");
        stream.create()?;
        writers.push(if number % 3 == 0 { stream.writer_as("named", 0) } else { stream.writer() });
    }
    let sent: Vec<_> = (0..12).map(|number| number.to_string()).collect();
    // One message, and several, in a request.
    for part in [&sent[..1], &sent[1..5], &sent[5..6], &sent[6..]] {
        for writer in &writers {
            part.iter().try_for_each(|text| writer.append(text.as_str()))?;
        }
        writers.iter().try_for_each(Writer::flush)?;
    }
    for name in &sent {
        assert_eq!(texts(bucket.stream(name)?.read("-1")), sent);
    }
    assert!(log.count("/-/append") > 0);
    Ok(())
}

#[test]
fn a_follower_reads_alone_if_the_body_of_the_shared_request_does_not_arrive() -> Result<()> {
    let (server, log) = (Server::new(), Log::default());
    let stream =
        server.client().with_http_client(log.failing("/-/read", 3, 408)).stream("demo/a")?;
    stream.create()?;
    let mut batches = stream.follow("-1");
    batches.next();
    stream.append("1")?;
    assert!(batches.any(|batch| !batch.unwrap().messages.is_empty()));
    assert_eq!(log.count("/-/read"), 1);
    Ok(())
}
