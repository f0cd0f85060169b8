//! The blocking `Headwater` of some version, at its defaults.

use std::thread::{self, ScopedJoinHandle};

use headwater_client::{Bucket, HeadwaterError, Message, Stream};

use crate::job::{Job, Result, SumOfIds, start_clock, stop_clock};

pub fn run(bucket: &Bucket, job: &Job) -> Result<()> {
    let first = bucket.stream(&job.streams[0])?;
    match job.action.as_str() {
        "follow" => return follow_all(bucket, job),
        "update" => return update(&first, job),
        _ => start_clock()?,
    }
    match job.action.as_str() {
        "append" => append(bucket, job)?,
        "write" => {
            let writer = first.writer();
            for message in &job.messages {
                writer.append(Message::json(message)?)?;
            }
            writer.flush()?;
        }
        "create" => {
            for name in &job.streams {
                bucket.stream(name)?.create()?;
            }
        }
        "read" => {
            for name in &job.streams {
                for batch in bucket.stream(name)?.read("-1") {
                    job.tally.take_batch(&batch?.messages)?;
                }
            }
        }
        "bootstrap" => {
            let bootstrap = first.bootstrap()?;
            job.tally.take_snapshot(bootstrap.snapshot.as_deref())?;
            job.tally.take_batch(&bootstrap.collect::<headwater_client::Result<Vec<_>>>()?)?;
        }
        _ => return Err(job.unknown()),
    }
    stop_clock()
}

fn append(bucket: &Bucket, job: &Job) -> Result<()> {
    thread::scope(|scope| {
        let callers = job.shares().map(|(name, messages)| {
            scope.spawn(move || {
                let stream = bucket.stream(name)?;
                for message in messages {
                    stream.append(Message::json(message)?)?;
                }
                Ok(())
            })
        });
        join(callers.collect())
    })
}

fn update(stream: &Stream, job: &Job) -> Result<()> {
    let handle = stream.state::<SumOfIds>();
    handle.load()?;
    start_clock()?;
    for event in &job.messages {
        handle.update::<HeadwaterError>(None, |_| Ok(vec![event.clone()]))?;
    }
    stop_clock()
}

fn follow_all(bucket: &Bucket, job: &Job) -> Result<()> {
    let follow = |name: &str| {
        let mut batches = bucket.stream(name)?.follow("-1");
        let mut left = job.messages_to_follow();
        while left > 0 {
            left -=
                job.tally.take_batch(&batches.next().ok_or("the stream has ended")??.messages)?;
        }
        Ok(())
    };
    thread::scope(|scope| {
        let followers = job.streams.iter().map(|name| scope.spawn(move || follow(name))).collect();
        job.time_followers()?;
        join(followers)
    })
}

fn join(threads: Vec<ScopedJoinHandle<'_, Result<()>>>) -> Result<()> {
    threads.into_iter().try_for_each(|it| it.join().unwrap_or_else(|_| Err("a panic".into())))
}
