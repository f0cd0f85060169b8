//! `AsyncHeadwater` of some version, at its defaults.

use std::sync::Arc;

use futures_util::TryStreamExt;
use futures_util::future::try_join_all;
use headwater_client::{AsyncBucket, AsyncStream, HeadwaterError, Message};

use crate::job::{Job, Result, SumOfIds, Tally, start_clock, stop_clock};

pub async fn run(bucket: &AsyncBucket, job: &Job) -> Result<()> {
    let first = bucket.stream(&job.streams[0])?;
    match job.action.as_str() {
        "follow" => return follow_all(bucket, job).await,
        "update" => return update(&first, job).await,
        _ => start_clock()?,
    }
    match job.action.as_str() {
        "append" => {
            let callers = job.shares().map(async |(name, messages)| -> Result<()> {
                let stream = bucket.stream(name)?;
                for message in messages {
                    stream.append(Message::json(message)?).await?;
                }
                Ok(())
            });
            try_join_all(callers).await?;
        }
        "write" => {
            let writer = first.writer();
            for message in &job.messages {
                writer.append(Message::json(message)?).await?;
            }
            writer.flush().await?;
        }
        "create" => {
            for name in &job.streams {
                bucket.stream(name)?.create().await?;
            }
        }
        "read" => {
            for name in &job.streams {
                let mut batches = bucket.stream(name)?.read("-1");
                while let Some(batch) = batches.next().await {
                    job.tally.take_batch(&batch?.messages)?;
                }
            }
        }
        "bootstrap" => {
            let bootstrap = first.bootstrap().await?;
            job.tally.take_snapshot(bootstrap.snapshot.as_deref())?;
            job.tally.take_batch(&bootstrap.try_collect::<Vec<_>>().await?)?;
        }
        _ => return Err(job.unknown()),
    }
    stop_clock()
}

async fn update(stream: &AsyncStream, job: &Job) -> Result<()> {
    let handle = stream.state::<SumOfIds>();
    handle.load().await?;
    start_clock()?;
    for event in &job.messages {
        handle.update::<HeadwaterError>(None, |_| Ok(vec![event.clone()])).await?;
    }
    stop_clock()
}

async fn follow_all(bucket: &AsyncBucket, job: &Job) -> Result<()> {
    let mut followers = Vec::new();
    for name in &job.streams {
        let follower = follow(bucket.stream(name)?, job.messages_to_follow(), job.tally.clone());
        followers.push(tokio::spawn(follower));
    }
    job.time_followers()?;
    try_join_all(followers).await?.into_iter().collect()
}

async fn follow(stream: AsyncStream, mut left: usize, tally: Arc<Tally>) -> Result<()> {
    let mut batches = stream.follow("-1");
    while left > 0 {
        left -= tally.take_batch(&batches.next().await.ok_or("the stream has ended")??.messages)?;
    }
    Ok(())
}
