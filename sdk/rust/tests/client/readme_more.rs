//! The examples of the README that are marked `rs`.

#![expect(clippy::print_stderr, reason = "an example reports errors")]

use futures_util::{TryStreamExt as _, stream};
use headwater_client::{
    AnswerEvent, AsyncBucket, AsyncHeadwater, BoxError, Cancellation, Delivery, EndReason,
    HeadwaterError, Result, Stream, SubscriptionConfig, WorkOptions,
};
use serde_json::json;
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::support::GUARD;

async fn append_and_follow(url: &str) -> Result<()> {
    let chat = AsyncHeadwater::new(url, None).bucket("chat")?;
    chat.create().await?;
    let room = chat.stream("room-1")?;
    room.create().await?;
    room.append(json!("hello")).await?;
    room.close().await?;
    let mut batches = room.follow("-1");
    while let Some(batch) = batches.next().await {
        assert_eq!(batch?.messages[0].parse::<String>()?, "hello");
    }
    Ok(())
}

async fn answer(chat: &AsyncBucket) -> Result<EndReason, BoxError> {
    let model = stream::iter([Ok("Your order "), Ok("is paid.")]);
    let answer = chat.stream("answer-1")?;
    answer.create().await?;
    answer.write_answer(model).await
}

async fn send_mails(chat: &AsyncBucket, outbox: mpsc::Sender<String>) -> Result<()> {
    let mailer = chat.subscription("mailer")?;
    mailer.create(&SubscriptionConfig::pool().pattern("mail-*")).await?;
    let handler = async |delivery: Delivery| {
        let sent = chat.with_lease(&delivery.lease)?.stream("sent")?;
        for message in delivery.batch.messages {
            outbox.send(message.parse()?).await?;
            sent.append(message).await?;
        }
        Ok(())
    };
    let options = WorkOptions::default().concurrency(20);
    mailer.work_with("worker-1", options, handler, |name, error| eprintln!("{name}: {error}")).await
}

fn follow_until_cancelled(room: &Stream) {
    let cancellation = Cancellation::new();
    let batches = room.with_cancellation(&cancellation).follow("-1");
    let follower = std::thread::spawn(|| batches.last());
    cancellation.cancel();
    assert!(matches!(follower.join(), Ok(Some(Err(HeadwaterError::Cancelled)))));
}

#[tokio::test]
async fn the_examples_run() -> Result<(), BoxError> {
    let server = crate::server::Server::with_flags(&[]);
    append_and_follow(&server.url()).await?;
    let chat = AsyncHeadwater::new(&server.url(), None).bucket("chat")?;
    assert_eq!(answer(&chat).await?, EndReason::Complete);
    let batches: Vec<_> = chat.stream("answer-1")?.read("-1").try_collect().await?;
    assert_eq!(batches[0].messages[0].parse::<AnswerEvent>()?, AnswerEvent::Start);

    let ((outbox, mut sent), own) = (mpsc::channel(1), chat.clone());
    chat.stream("sent")?.create().await?;
    tokio::spawn(async move { send_mails(&own, outbox).await });
    let mail = chat.stream("mail-1")?;
    mail.create().await?;
    mail.append(json!("Ada")).await?;
    assert_eq!(timeout(GUARD, sent.recv()).await?.as_deref(), Some("Ada"));
    let recorded = timeout(GUARD, async {
        let batches = chat.stream("sent")?.follow("-1");
        batches.try_any(async |batch| batch.messages == [json!("Ada").into()]).await
    });
    assert!(recorded.await??);

    follow_until_cancelled(
        &headwater_client::Headwater::new(&server.url(), None).stream("chat/mail-1")?,
    );
    Ok(())
}

#[test]
fn the_readme_shows_these_examples() {
    let blocks: Vec<_> = include_str!("../../README.md").split("```rs\n").skip(1).collect();
    assert_eq!(blocks.len(), 4);
    for block in blocks {
        let (code, _) = block.split_once("```").unwrap();
        assert!(include_str!("readme_more.rs").contains(code), "{code}");
    }
}
