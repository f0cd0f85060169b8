//! One scenario on each runtime that the README names, and the end of a runtime.

use std::process::Command;
use std::time::Duration;
use std::{env, thread};

use futures_util::{TryStreamExt as _, stream};
use headwater_client::{AsyncHeadwater, EndReason, Headwater, HeadwaterError, Result};
use serde_json::json;
use tokio::task::spawn_blocking;

use crate::server::{ROOT_KEY, Server, texts};
use crate::support::until;

const ANSWER: [&str; 3] = [
    r#"{"type":"start"}"#,
    r#"{"type":"token","text":"a"}"#,
    r#"{"type":"end","reason":"complete"}"#,
];

async fn answer_and_follow(client: AsyncHeadwater, name: usize) -> Result<()> {
    let stream = client.stream(&format!("demo/{name}"))?;
    stream.create().await?;
    let follower = tokio::spawn(stream.follow("-1").try_collect::<Vec<_>>());
    let model = stream::iter([Ok::<_, HeadwaterError>("a")]);
    assert_eq!(stream.write_answer(model).await?, EndReason::Complete);
    assert_eq!(texts(follower.await.expect("no panic")?.into_iter().map(Ok)), ANSWER);
    Ok(())
}

async fn in_four_tasks() -> Result<()> {
    let server = Server::new();
    let client = server.async_client();
    for task in [0, 1, 2, 3].map(|name| tokio::spawn(answer_and_follow(client.clone(), name))) {
        task.await.expect("no panic")?;
    }
    Ok(())
}

fn answer_and_follow_blocking(client: &Headwater, name: usize) -> Result<()> {
    let stream = client.stream(&format!("demo/{name}"))?;
    stream.create()?;
    thread::scope(|scope| {
        let follower = scope.spawn(|| texts(stream.follow("-1")));
        assert_eq!(stream.write_answer([Ok::<_, HeadwaterError>("a")])?, EndReason::Complete);
        assert_eq!(follower.join().expect("no panic"), ANSWER);
        Ok(())
    })
}

#[tokio::test(flavor = "current_thread")]
async fn the_asynchronous_client_works_on_a_current_thread_runtime() -> Result<()> {
    in_four_tasks().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_asynchronous_client_works_on_a_multi_thread_runtime() -> Result<()> {
    in_four_tasks().await
}

#[test]
fn the_blocking_client_works_on_plain_threads() -> Result<()> {
    let server = Server::new();
    let client = &server.client();
    thread::scope(|scope| {
        let spawn = |name| scope.spawn(move || answer_and_follow_blocking(client, name));
        [0, 1, 2, 3].map(spawn).into_iter().try_for_each(|thread| thread.join().unwrap())
    })
}

#[tokio::test]
async fn the_blocking_client_works_on_the_threads_of_tokio() -> Result<()> {
    let server = Server::new();
    let client = server.client();
    answer_and_follow_blocking(&client, 0)?;
    spawn_blocking(move || answer_and_follow_blocking(&client, 1)).await.unwrap()
}

/// The test runs itself in a child process, to get what that writes to stderr.
#[test]
fn a_writer_reports_lost_messages_unless_a_call_is_waiting_for_the_error() -> Result<()> {
    if let Ok(url) = env::var("WRITERS_URL") {
        return drop_writers(&url);
    }
    let server = Server::new();
    let mut child = Command::new(env::current_exe().unwrap());
    child.args(["--exact", thread::current().name().unwrap()]).env("WRITERS_URL", server.url());
    let output = child.output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{stderr}");
    let reports: Vec<_> = stderr.lines().filter_map(|line| line.split(": ").nth(1)).collect();
    let expected = [
        "1 queued messages may be missing in /demo/missing",
        "1 queued messages may be missing in /demo/kept",
        "2 queued messages may be missing in /demo/stored",
    ];
    assert_eq!(reports, expected);
    assert_eq!(texts(server.client().stream("demo/stored")?.read("-1")), ["1"]);
    Ok(())
}

fn drop_writers(url: &str) -> Result<()> {
    let client = Headwater::new(url, Some(ROOT_KEY)).retry_for(Duration::ZERO);
    client.stream("demo/stored")?.create()?;
    client.stream("demo/stored")?.writer().append(json!(1))?;
    client.stream("demo/missing")?.writer().append(json!(1))?;
    let kept = client.stream("demo/kept")?.writer();
    kept.append(json!(1))?;
    // Unlike a drop, this only waits for the end of the request.
    until(|| format!("{kept:?}").contains("report: Done"));
    std::mem::forget(kept);

    let bucket = AsyncHeadwater::new(url, Some(ROOT_KEY)).bucket("demo")?;
    let (flushed, writer) = (bucket.stream("flushed")?.writer(), bucket.stream("stored")?.writer());
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async move {
        flushed.append(json!(1)).await?;
        assert!(flushed.flush().await.is_err());
        writer.append(json!(2)).await?;
        writer.append(json!(3)).await
    })
}
