//! Concurrent appends to one stream, which the client joins and keeps in order.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use headwater_client::{AppendOptions, Appended, AsyncHeadwater, AsyncStream, Result};
use serde_json::Value;
use tokio::runtime::Builder;
use tokio::sync::{Notify, watch};

use crate::server::{ROOT_KEY, Server, texts};
use crate::support::{Log, until};

async fn new_stream(client: &AsyncHeadwater) -> Result<AsyncStream> {
    let stream = client.stream("demo/a")?;
    stream.create().await?;
    Ok(stream)
}

/// Selects the second append request. The first call goes alone, and the others wait for it.
fn joined_request() -> impl Fn(&str) -> bool {
    let posts = AtomicUsize::new(0);
    move |line| line.starts_with("POST") && posts.fetch_add(1, Ordering::Relaxed) == 1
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
    let stream = new_stream(&client).await?;
    let mut sent = numbers(40);
    sent.extend(["[1, [2]]", "{\r\n\"é\": \"\\u00e9\"}"].map(str::to_owned));
    sent.rotate_right(10);
    let mut results = append_all(&stream, &sent).await;
    let padded = ["8", " 7 \n", "9"].map(str::to_owned);
    results.extend(append_all(&stream, &padded).await);
    sent.extend(padded);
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
    let stream = new_stream(&server.async_client()).await?;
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
    let (server, lossy) = (Server::new(), Log::default().agent(joined_request()));
    let stream = new_stream(&server.async_client().with_http_client(lossy)).await?;
    let sent = numbers(20);
    let results = append_all(&stream, &sent).await.into_iter().collect::<Result<Vec<_>>>()?;
    assert!(results.iter().filter(|appended| appended.duplicate).count() > 1);
    let stored: Vec<_> = stored(&server)?.into_iter().map(|(text, _)| text).collect();
    assert_eq!(stored, sent);
    Ok(())
}

#[test]
fn a_joined_append_whose_runtime_ends_is_stored_once() -> Result<()> {
    let (server, is_stored) = (Server::new(), Arc::new(Notify::new()));
    let (is_armed, stored_signal) = (Arc::new(AtomicBool::new(true)), Arc::clone(&is_stored));
    let (holds, is_joined) = (Arc::clone(&is_armed), joined_request());
    // Holds back the response to the joined append.
    let slow = Log::default().agent(move |line| {
        if is_joined(line) {
            stored_signal.notify_one();
            until(|| !holds.load(Ordering::Relaxed));
        }
        false
    });
    let runtime = || Builder::new_current_thread().enable_all().build().unwrap();
    let (first, client) = (runtime(), server.async_client().with_http_client(slow));
    let stream = first.block_on(new_stream(&client))?;

    let sent = numbers(20);
    let mut calls = pin!(append_all(&stream, &sent));
    first.block_on(async {
        tokio::select! {
            () = is_stored.notified() => {}
            _ = &mut calls => panic!("the response is held back"),
        }
        // The first call ends, and leaves the others to the task.
        assert!(calls.as_mut().now_or_never().is_none());
    });
    drop(first);
    is_armed.store(false, Ordering::Relaxed);
    for appended in runtime().block_on(calls).into_iter().skip(1) {
        assert!(appended?.duplicate);
    }
    assert_eq!(texts(server.client().stream("demo/a")?.read("-1")), sent);
    Ok(())
}

#[tokio::test]
async fn a_retry_leaves_out_the_cancelled_calls() -> Result<()> {
    let (server, is_joined) = (Server::new(), Arc::new(Notify::new()));
    let (outage, is_away) = watch::channel(true);
    let (joined, is_refused) = (Arc::clone(&is_joined), joined_request());
    // Holds the joined append during the outage, and refuses it at the end.
    let proxy = Log::default().proxy(move |line| {
        if !is_refused(line) {
            return None;
        }
        joined.notify_one();
        let mut is_away = is_away.clone();
        let runtime = Builder::new_current_thread().build().unwrap();
        runtime.block_on(is_away.wait_for(|is_away| !is_away)).ok().map(|_| 503)
    });
    let stream = new_stream(&server.async_client().with_http_client(proxy)).await?;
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
    assert_eq!(stored(&server)?, expected);
    Ok(())
}

#[tokio::test]
async fn a_call_that_is_no_longer_polled_holds_up_no_later_one() -> Result<()> {
    let server = Server::new();
    let stream = new_stream(&server.async_client()).await?;
    let (mut first, mut second) = (pin!(stream.append("1")), pin!(stream.append("2")));
    assert!(first.as_mut().now_or_never().is_none() && second.as_mut().now_or_never().is_none());
    stream.append("3").await?;
    stream.close().await?;
    assert_eq!(texts(server.client().stream("demo/a")?.read("-1")), ["1", "2", "3"]);
    assert!(first.await?.offset < second.await?.offset);
    Ok(())
}

#[tokio::test]
async fn a_retry_takes_a_new_token_from_the_task_of_a_caller() -> Result<()> {
    tokio::task_local!(static TOKEN: &str);
    let (server, is_refused) = (Server::new(), joined_request());
    let proxy = Log::default().proxy(move |line| is_refused(line).then_some(503));
    let calls = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&calls);
    let client = server.async_client().with_http_client(proxy).with_token_function(move || {
        count.fetch_add(1, Ordering::Relaxed);
        async { Ok(TOKEN.get().to_owned()) }
    });
    let stream = TOKEN.scope(ROOT_KEY, new_stream(&client.cache_token(false))).await?;
    let sent = numbers(5);
    TOKEN
        .scope(ROOT_KEY, append_all(&stream, &sent))
        .await
        .into_iter()
        .collect::<Result<Vec<_>>>()?;
    assert_eq!(texts(server.client().stream("demo/a")?.read("-1")), sent);
    // One call is for the create, and one for the retry.
    assert_eq!(calls.load(Ordering::Relaxed), sent.len() + 2);
    Ok(())
}
