//! Reads the new messages of many streams in one request, `POST /-/read`.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::sleep;

use super::unread::Unread;
use crate::bucket::AsyncBucket;
use crate::follow::MAX_STREAMS;
use crate::read_many::{BODY_DEADLINE, Cursor, ReadMany};
use crate::response::silence;
use crate::retry::{Attempt, FIRST_DELAY};

const MAX_GROUP_BYTES: u64 = 1 << 20;
/// With small pages or slow storage, a group needs several requests.
const MAX_GROUP_REQUESTS: usize = 32;
/// So many streams add a second to the first deadline, for the upload of their positions.
const STREAMS_PER_SECOND: usize = 200;
/// After so many temporary failures in a row, all streams of a failed group are read alone.
const MAX_FAILURES: u32 = 3;

pub(super) struct GroupReader {
    route: ReadMany,
    has_succeeded: bool,
    failures: u32,
}

impl GroupReader {
    pub(super) fn new(bucket: &AsyncBucket, has_times: bool) -> Self {
        let route = ReadMany::new(&bucket.session, &bucket.path, has_times);
        Self { route, has_succeeded: false, failures: 0 }
    }

    /// Takes the next group from `waiting`, and fills `batch` where it can. A stream's own request
    /// then gets the rest, or the error.
    pub(super) async fn read_next(&mut self, waiting: &mut VecDeque<Unread>) -> VecDeque<Unread> {
        let mut group = take_group(waiting);
        if group.len() <= 1 || !self.route.is_available() {
            return group;
        }
        match self.read(&mut group).await {
            Ok(()) => self.failures = 0,
            // After a success, one silence is more likely a frozen server than a proxy.
            Err(failure)
                if failure.rules_out_endpoint()
                    || (failure.error == silence() && !std::mem::take(&mut self.has_succeeded)) =>
            {
                self.route.pause();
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

    async fn read(&mut self, group: &mut VecDeque<Unread>) -> Attempt<()> {
        let mut wanted: Vec<_> = group.iter_mut().filter(|stream| stream.start.is_some()).collect();
        for _ in 0..MAX_GROUP_REQUESTS {
            if wanted.len() <= 1 {
                break;
            }
            let cursors = wanted.iter().filter_map(|stream| cursor(stream)).collect();
            let mut batches = self.route.attempt(cursors, self.deadline(wanted.len())).await?;
            self.has_succeeded = true;
            for stream in &mut wanted {
                let batch = batches.remove(&stream.entry.stream_id);
                stream.receive(batch);
            }
            wanted.retain(|stream| stream.missing_bytes() > 0);
        }
        Ok(())
    }

    /// Once a body has reached the server, only the client's timeout applies.
    fn deadline(&self, streams: usize) -> Duration {
        let upload = Duration::from_secs((streams / STREAMS_PER_SECOND) as u64);
        if self.has_succeeded { Duration::MAX } else { BODY_DEADLINE + upload }
    }
}

fn cursor(Unread { entry, start, .. }: &Unread) -> Option<Cursor<'_>> {
    let incarnation = entry.incarnation.as_deref();
    Some(Cursor { stream: &entry.stream_id, offset: start.as_deref()?, incarnation })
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
