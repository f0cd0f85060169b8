//! The works of the row `extras` with the Rust package. It answers each line with its seconds.

use std::time::{Duration, Instant};
use std::{env, io};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use headwater_client::{
    AsyncBucket, AsyncHeadwater, BoxError, BucketItem, ProjectionOptions, State, VersionedState,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

type Result<T> = std::result::Result<T, BoxError>;

#[derive(Deserialize, Default)]
#[serde(default)]
struct Job {
    work: String,
    bucket: String,
    streams: usize,
    events: u64,
    way: String,
    writers: usize,
    times: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "type", content = "data", rename_all = "lowercase")]
enum Event {
    Deposited { cents: u64 },
}

#[derive(Default, Clone, PartialEq, Serialize, Deserialize)]
struct Balance<const HAS_ATTRS: bool>(u64);

impl<const HAS_ATTRS: bool> State for Balance<HAS_ATTRS> {
    type Event = Event;

    fn fold(&mut self, Event::Deposited { cents }: Event) {
        self.0 += cents;
    }
}

impl<const HAS_ATTRS: bool> VersionedState for Balance<HAS_ATTRS> {
    const STATE_NAME: &str = "balance";
    const VERSION: u64 = 1;
    const ATTRS: Option<fn(&Self) -> Value> =
        if HAS_ATTRS { Some(|balance| json!({ "cents": balance.0 })) } else { None };
}

fn main() -> Result<()> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [url, token] = arguments.as_slice() else {
        return Err("expected a URL and a token".into());
    };
    let (runtime, client) = (Runtime::new()?, AsyncHeadwater::new(url, Some(token)));
    for line in io::stdin().lines() {
        let job: Job = serde_json::from_str(&line?)?;
        let bucket = client.bucket(&job.bucket)?;
        let time = match (job.work.as_str(), job.way.as_str()) {
            ("commands", "kept") => runtime.block_on(commands::<false>(&bucket, &job)),
            ("commands", "attrs") => runtime.block_on(commands::<true>(&bucket, &job)),
            ("rebuild", _) => runtime.block_on(rebuild(&bucket, &job)),
            _ => Err(format!("this side has no work {}", job.work).into()),
        };
        println!("{}", time?.as_secs_f64());
    }
    Ok(())
}

async fn commands<const HAS_ATTRS: bool>(bucket: &AsyncBucket, job: &Job) -> Result<Duration> {
    let mut handles = Vec::new();
    for account in 0..job.streams {
        let stream = bucket.stream(&format!("account-{account}"))?;
        let handle = stream.state::<Balance<HAS_ATTRS>>().with_snapshots();
        handle.load().await?;
        handles.push(handle);
    }
    let began = Instant::now();
    let deposits =
        stream::iter(&handles).map(Ok).try_for_each_concurrent(job.writers, async |it| {
            let updated = it.update::<BoxError>(None, |_| Ok(vec![Event::Deposited { cents: 1 }]));
            check(updated.await?.state.0, job)
        });
    deposits.await.map(|()| began.elapsed())
}

async fn rebuild(bucket: &AsyncBucket, job: &Job) -> Result<Duration> {
    let (began, mut sum) = (Instant::now(), Balance::<false>(0));
    let options = ProjectionOptions::default();
    let mut items = bucket.follow_with([], if job.times { options.with_times() } else { options });
    while sum.0 < job.events
        && let Some(BucketItem::Batch(batch)) = items.next().await.transpose()?
    {
        for message in batch.messages {
            sum.fold(message.parse()?);
        }
    }
    check(sum.0, job).map(|()| began.elapsed())
}

fn check(cents: u64, job: &Job) -> Result<()> {
    if cents == job.events {
        Ok(())
    } else {
        Err(format!("{cents} cents, not {}", job.events).into())
    }
}
