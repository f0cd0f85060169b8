//! Reads the new messages of many streams in one request, `POST /-/read`.

use std::collections::{HashMap, VecDeque};

use http::Method;
use serde_json::{Map, json};
use tokio::time::Instant;

use super::unread::Unread;
use crate::bucket::AsyncBucket;
use crate::follow::{Entry, MAX_STREAMS};
use crate::retry::{Attempt, Kind};

const MAX_GROUP_BYTES: u64 = 1 << 20;
/// With small pages or slow storage, a group needs several requests.
const MAX_GROUP_REQUESTS: usize = 32;

/// Takes the next group from `waiting`, and fills `batch` where it can. A stream's own request then
/// gets the rest, or the error.
pub(super) async fn read_next(
    bucket: &AsyncBucket,
    waiting: &mut VecDeque<Unread>,
) -> VecDeque<Unread> {
    let mut group = take_group(waiting);
    let session = &bucket.session;
    // A proxy can refuse these long bodies, and still pass on those of live readers.
    let pause = format!("/-/read{} for groups", bucket.path);
    if session.settings.groups_reads() && !session.pauses.has(&pause) {
        let began = Instant::now();
        if let Err(failure) = read(bucket, &mut group).await
            && (matches!(failure.kind, Kind::Final | Kind::Lasting)
                || began.elapsed() >= session.settings.timeout)
        {
            session.pauses.add(&pause);
        }
    }
    group
}

fn take_group(waiting: &mut VecDeque<Unread>) -> VecDeque<Unread> {
    let mut bytes: u64 = 0;
    let fitting = waiting.iter().take(MAX_STREAMS).take_while(|stream| {
        bytes = bytes.saturating_add(stream.missing_bytes());
        bytes <= MAX_GROUP_BYTES
    });
    let count = fitting.count().max(1).min(waiting.len());
    waiting.drain(..count).collect()
}

async fn read(bucket: &AsyncBucket, group: &mut VecDeque<Unread>) -> Attempt<()> {
    let route = format!("/-/read{}", bucket.path);
    let mut wanted: Vec<_> = group.iter_mut().filter(|stream| stream.start.is_some()).collect();
    for _ in 0..MAX_GROUP_REQUESTS {
        if wanted.len() <= 1 {
            break;
        }
        let mut positions = Map::new();
        for Unread { entry, start, .. } in &wanted {
            let position = json!({ "offset": start, "incarnation": entry.incarnation });
            positions.insert(entry.stream_id.clone(), position);
        }
        let request = bucket
            .session
            .request(Method::POST, &route)
            .json_body(&json!({ "streams": positions }));
        let entries = Entry::parse_all(request.attempt().await?.body())?;
        let mut batches: HashMap<_, _> =
            entries.into_iter().map(|entry| (entry.stream, entry.batch)).collect();
        for stream in &mut wanted {
            let batch = batches.remove(&stream.entry.stream_id).flatten();
            stream.receive(batch);
        }
        wanted.retain(|stream| stream.missing_bytes() > 0);
    }
    Ok(())
}
