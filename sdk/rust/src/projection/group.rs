//! Reads the new messages of many streams in one request, `POST /-/read`.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use http::Method;
use serde_json::{Map, json};
use tokio::time::{sleep, timeout};

use super::unread::Unread;
use crate::bucket::AsyncBucket;
use crate::follow::{Entry, MAX_STREAMS};
use crate::response::silence;
use crate::retry::{Attempt, FIRST_DELAY};

const MAX_GROUP_BYTES: u64 = 1 << 20;
/// With small pages or slow storage, a group needs several requests.
const MAX_GROUP_REQUESTS: usize = 32;
/// A proxy that has consumed the body of a request leaves the server waiting for it.
const FIRST_DEADLINE: Duration = Duration::from_secs(5);
/// So many streams add a second to that deadline, for the upload of their positions.
const STREAMS_PER_SECOND: usize = 200;
/// After so many temporary failures in a row, all streams of a failed group are read alone.
const MAX_FAILURES: u32 = 3;

#[derive(Default)]
pub(super) struct GroupReader {
    has_succeeded: bool,
    failures: u32,
}

impl GroupReader {
    /// Takes the next group from `waiting`, and fills `batch` where it can. A stream's own request
    /// then gets the rest, or the error.
    pub(super) async fn read_next(
        &mut self,
        bucket: &AsyncBucket,
        waiting: &mut VecDeque<Unread>,
    ) -> VecDeque<Unread> {
        let mut group = take_group(waiting);
        let session = &bucket.session;
        // A proxy can refuse these long bodies, and still pass on those of live readers.
        let pause = format!("/-/read{} for groups", bucket.path);
        if group.len() <= 1 || !session.settings.groups_reads() || session.pauses.has(&pause) {
            return group;
        }
        match self.read(bucket, &mut group).await {
            Ok(()) => self.failures = 0,
            // After a success, one silence is more likely a frozen server than a proxy.
            Err(failure)
                if failure.rules_out_endpoint()
                    || (failure.error == silence() && !std::mem::take(&mut self.has_succeeded)) =>
            {
                session.pauses.add(&pause);
            }
            // The first stream's own request waits out an outage. The others then try again.
            Err(_) if self.failures < MAX_FAILURES => {
                self.failures += 1;
                for stream in group.drain(1..).rev() {
                    waiting.push_front(stream);
                }
                sleep(FIRST_DELAY).await;
            }
            Err(_) => {}
        }
        group
    }

    async fn read(&mut self, bucket: &AsyncBucket, group: &mut VecDeque<Unread>) -> Attempt<()> {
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
            let token = request.authorize().await?;
            let response = timeout(self.deadline(wanted.len()), request.open_with(token)).await;
            let body = response.map_err(|_elapsed| silence())??.into_body();
            let entries = Entry::parse_all(&body.collect().await?)?;
            self.has_succeeded = true;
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

    /// Once a body has reached the server, only the client's timeout applies.
    fn deadline(&self, streams: usize) -> Duration {
        let upload = Duration::from_secs((streams / STREAMS_PER_SECOND) as u64);
        if self.has_succeeded { Duration::MAX } else { FIRST_DEADLINE + upload }
    }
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
