//! usage: `pool-worker SIDE URL`
//!
//! Answers each line of JSON, which names a queue to drain, with the seconds that this has taken.

use std::io::stdin;
use std::time::Instant;

use futures_util::TryFutureExt as _;
use futures_util::future::{ready, try_join, try_join_all};
use headwater_client::{AsyncHeadwater, BoxError, Cancellation, Delivery, WorkOptions};
use redis::aio::MultiplexedConnection;
use serde::Deserialize;
use serde_json::Value;

/// The name of the pool, and of the consumer group.
const WORKERS: &str = "workers";

#[derive(Deserialize)]
struct Job {
    queue: String,
    /// The messages of all streams.
    count: usize,
    slots: usize,
    /// The messages that a slot takes at a time.
    size: usize,
}

/// For each stream, its entries with their ids and fields.
type RedisRead = Option<Vec<(String, Vec<(String, (String, Vec<u8>))>)>>;

/// Returns the time at which all messages were acknowledged, before the stop.
async fn drain_pool(client: &AsyncHeadwater, job: &Job) -> Result<Instant, BoxError> {
    let (finished, stop, mut left) = (Cancellation::new(), Cancellation::new(), job.count);
    let options = WorkOptions::default().concurrency(job.slots).until(stop.cancelled());
    let handle = |Delivery { batch, .. }| {
        left -= batch.messages.len();
        if left == 0 {
            finished.cancel();
        }
        ready(batch.messages.iter().try_for_each(|message| parse(&message.0)))
    };
    let pool = client.bucket(&job.queue)?.subscription(WORKERS)?;
    let work = pool.work_with("bench", options, handle, |_, error| panic!("{error}"));
    let watch = async {
        finished.cancelled().await;
        let path = format!("/-/subscriptions/{}/{WORKERS}?limit=1", job.queue);
        loop {
            let shown = client.request("GET", &path, &[], &[]).await?;
            if serde_json::from_slice::<Value>(shown.body())?["pending_streams"] == 0 {
                stop.cancel();
                return Ok::<_, BoxError>(Instant::now());
            }
        }
    };
    Ok(try_join(work.err_into(), watch).await?.1)
}

async fn consume(
    mut connection: MultiplexedConnection,
    queue: &str,
    reader: usize,
    size: usize,
) -> Result<(), BoxError> {
    let mut read = redis::cmd("XREADGROUP");
    read.arg(("GROUP", WORKERS, format!("reader-{reader}"), "COUNT", size, "STREAMS", queue, ">"));
    while let Some(streams) = read.query_async::<RedisRead>(&mut connection).await? {
        let mut ack = redis::cmd("XACK");
        ack.arg((queue, WORKERS));
        for (id, (_, message)) in streams.iter().flat_map(|(_, entries)| entries) {
            parse(message)?;
            ack.arg(id);
        }
        ack.exec_async(&mut connection).await?;
    }
    Ok(())
}

/// The handlers of the other languages get parsed messages too.
fn parse(message: &[u8]) -> Result<(), BoxError> {
    Ok(serde_json::from_slice::<Value>(message).map(drop)?)
}

async fn answer(drain: impl AsyncFn(&Job) -> Result<Instant, BoxError>) -> Result<(), BoxError> {
    for line in stdin().lines() {
        let job = serde_json::from_str(&line?)?;
        let began = Instant::now();
        println!("[{}]", (drain(&job).await? - began).as_secs_f64());
    }
    Ok(())
}

async fn run(side: &str, url: &str) -> Result<(), BoxError> {
    if side == "headwater" {
        let client = AsyncHeadwater::new(url, None);
        return answer(async |job| drain_pool(&client, job).await).await;
    }
    // The default of half a second is too short for a busy machine.
    let config = redis::AsyncConnectionConfig::new().set_response_timeout(None);
    let client = redis::Client::open(url)?;
    let connection = client.get_multiplexed_async_connection_with_config(&config).await?;
    answer(async |Job { queue, slots, size: batch, .. }| {
        let (readers, count) = if side == "redis" { (*slots, *batch) } else { (1, slots * batch) };
        let readers = (0..readers).map(|reader| consume(connection.clone(), queue, reader, count));
        try_join_all(readers).await.map(|_| Instant::now())
    })
    .await
}

fn main() -> Result<(), BoxError> {
    let arguments: Vec<_> = std::env::args().collect();
    let [_, side, url] = &arguments[..] else { return Err("usage: pool-worker SIDE URL".into()) };
    tokio::runtime::Runtime::new()?.block_on(run(side, url))
}
