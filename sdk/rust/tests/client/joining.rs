//! Concurrent appends to one stream, which the client joins.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::future::join_all;
use headwater_client::{AppendOptions, Appended, AsyncHeadwater, AsyncStream, Result};
use serde_json::Value;
use tokio::runtime::Builder;
use tokio::sync::{Notify, watch};

use crate::server::{Server, texts};
use crate::support::{Log, until};

/// `demo/a`, of a client that has had a response to a shared request.
async fn shared_stream(client: &AsyncHeadwater) -> Result<AsyncStream> {
    let (other, stream) = (client.stream("demo/other")?, client.stream("demo/a")?);
    other.create().await?;
    stream.create().await?;
    append_all(&other, &numbers(8)).await.into_iter().collect::<Result<Vec<_>>>()?;
    Ok(stream)
}

fn numbers(count: u64) -> Vec<String> {
    (0..count).map(|number| (number * number).to_string()).collect()
}

async fn append_all(stream: &AsyncStream, texts: &[String]) -> Vec<Result<Appended>> {
    join_all(texts.iter().map(|text| stream.append(text.as_str()))).await
}

/// Each stored message, with the offset after it.
fn stored(server: &Server) -> Result<Vec<(String, String)>> {
    let mut end = 0;
    let with_end = |text: String| {
        end += text.len() + 1;
        (text, format!("{end:020}"))
    };
    Ok(texts(server.client().stream("demo/a")?.read("-1")).into_iter().map(with_end).collect())
}

#[tokio::test]
async fn each_joined_append_gets_the_offset_after_its_own_message() -> Result<()> {
    let server = Server::new();
    let client = server.async_client();
    let stream = shared_stream(&client).await?;
    let mut sent = numbers(40);
    sent.extend(["[1, [2]]", "{\r\n\"é\": \"\\u00e9\"}", " 7 \n"].map(str::to_owned));
    sent.rotate_right(10);
    let results = append_all(&stream, &sent).await;
    let stored = stored(&server)?;
    assert_eq!(stored.len(), sent.len());
    let value = |text: &str| serde_json::from_str::<Value>(text).unwrap();
    for (text, appended) in sent.iter().zip(results) {
        let Appended { offset, duplicate, .. } = appended?;
        let found = stored.iter().find(|(_, end)| *end == offset).expect("the end of a message");
        assert_eq!((value(&found.0), duplicate), (value(text), false));
    }
    let listing = client.request("GET", "/demo/a/producers", &[], b"").await?;
    let listing: Value = serde_json::from_slice(listing.body()).unwrap();
    assert!(listing["producers"].as_array().unwrap().len() < 10, "{listing}");
    Ok(())
}

#[tokio::test]
async fn a_refused_message_or_condition_fails_only_its_own_append() -> Result<()> {
    let server = Server::new();
    let stream = shared_stream(&server.async_client()).await?;
    let mut sent = numbers(20);
    sent[10] = "[".repeat(200) + &"]".repeat(200);
    let options =
        AppendOptions { expect_offset: Some("99999999999999999999"), ..Default::default() };
    let (results, conditional) =
        tokio::join!(append_all(&stream, &sent), stream.append_with(["1"], options));
    assert!(conditional.is_err());
    for (index, result) in results.iter().enumerate() {
        let code = result.as_ref().err().and_then(|error| error.code());
        assert_eq!(code, (index == 10).then_some("JSON_TOO_DEEP"), "{result:?}");
    }
    assert_eq!(stored(&server)?.len(), 19);
    Ok(())
}

#[tokio::test]
async fn a_joined_append_whose_response_is_lost_is_stored_once() -> Result<()> {
    let (server, is_armed) = (Server::new(), Arc::new(AtomicBool::new(false)));
    let loses = Arc::clone(&is_armed);
    let lossy = Log::default()
        .agent(move |line| line.contains("/-/append") && loses.swap(false, Ordering::Relaxed));
    let stream = shared_stream(&server.async_client().with_http_client(lossy)).await?;
    is_armed.store(true, Ordering::Relaxed);
    let mut sent = numbers(20);
    let results = append_all(&stream, &sent).await.into_iter().collect::<Result<Vec<_>>>()?;
    assert!(results.iter().filter(|appended| appended.duplicate).count() > 1);
    let mut stored: Vec<_> = stored(&server)?.into_iter().map(|(text, _)| text).collect();
    stored.sort();
    sent.sort();
    assert_eq!(stored, sent);
    Ok(())
}

#[test]
fn a_joined_append_whose_runtime_ends_is_stored_once() -> Result<()> {
    let (server, is_stored) = (Server::new(), Arc::new(Notify::new()));
    let (is_armed, stored_signal) = (Arc::new(AtomicBool::new(false)), Arc::clone(&is_stored));
    let holds = Arc::clone(&is_armed);
    // Holds back the response to a shared request.
    let slow = Log::default().agent(move |line| {
        if line.contains("/-/append") && holds.load(Ordering::Relaxed) {
            stored_signal.notify_one();
            until(|| !holds.load(Ordering::Relaxed));
        }
        false
    });
    let runtime = || Builder::new_current_thread().enable_all().build().unwrap();
    let (first, client) = (runtime(), server.async_client().with_http_client(slow));
    let stream = first.block_on(shared_stream(&client))?;
    is_armed.store(true, Ordering::Relaxed);

    let (other, sent) = (client.stream("demo/other")?, numbers(20));
    let mut calls = pin!(append_all(&stream, &sent));
    first.block_on(async {
        // Two requests begin at once, so that the calls have to wait.
        let ahead = async {
            append_all(&other, &numbers(2)).await;
            is_stored.notified().await;
        };
        tokio::select! {
            biased;
            () = ahead => {}
            _ = &mut calls => panic!("the response is held back"),
        }
    });
    drop(first);
    is_armed.store(false, Ordering::Relaxed);
    for appended in runtime().block_on(calls) {
        assert!(appended?.duplicate);
    }
    assert_eq!(texts(server.client().stream("demo/a")?.read("-1")), sent);
    Ok(())
}

#[tokio::test]
async fn a_retry_leaves_out_the_cancelled_calls() -> Result<()> {
    let (server, is_joined) = (Server::new(), Arc::new(Notify::new()));
    let (outage, is_away) = watch::channel(false);
    let joined = Arc::clone(&is_joined);
    // Holds each request that arrives during the outage, and refuses it at the end.
    let proxy = Log::default().proxy(move |line| {
        let mut is_away = is_away.clone();
        if !*is_away.borrow() {
            return None;
        }
        if line.contains("/-/append") {
            joined.notify_one();
        }
        let runtime = Builder::new_current_thread().build().unwrap();
        runtime.block_on(is_away.wait_for(|is_away| !is_away)).ok().map(|_| 503)
    });
    let stream = shared_stream(&server.async_client().with_http_client(proxy)).await?;
    outage.send_replace(true);
    let calls = numbers(20).into_iter().map(|text| {
        let stream = stream.clone();
        tokio::spawn(async move { (stream.append(text.as_str()).await, text) })
    });
    let mut calls: Vec<_> = calls.collect();
    is_joined.notified().await;
    for cancelled in calls.drain(10..15) {
        cancelled.abort();
        assert!(cancelled.await.is_err());
    }
    outage.send_replace(false);
    let mut expected = Vec::new();
    for call in calls {
        let (appended, text) = call.await.unwrap();
        expected.push((text, appended?.offset));
    }
    expected.sort_by(|a, b| a.1.cmp(&b.1));
    assert_eq!(stored(&server)?, expected);
    Ok(())
}
