//! The messages that wait for one follower.

use std::mem;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::error::HeadwaterError;
use crate::message::Message;
use crate::page::Batch;

/// With so much waiting, the follower leaves the connection and reads pages.
const MAX_WAITING_BYTES: usize = 1 << 20;

pub(crate) enum News {
    Batch(Batch),
    Quiet,
    /// The follower is off the connection. Its own request gets the messages, or the error.
    Released,
    Failed(HeadwaterError),
}

#[derive(Default)]
pub(super) struct Inbox {
    content: Mutex<Content>,
    filled: Notify,
}

#[derive(Default)]
struct Content {
    batch: Option<Batch>,
    bytes: usize,
    /// What follows the batch.
    end: Option<News>,
}

impl Inbox {
    /// Joins a batch to the one that waits. Returns false if there is no room.
    pub(super) fn put(&self, mut batch: Batch) -> bool {
        let mut content = self.content.lock();
        if content.bytes >= MAX_WAITING_BYTES {
            return false;
        }
        let sizes = batch.messages.iter().map(|message| message.0.len() + size_of::<Message>());
        content.bytes += sizes.sum::<usize>() + size_of_val(&batch.times[..]);
        if let Some(earlier) = content.batch.take() {
            batch.prepend(earlier);
        }
        content.batch = Some(batch);
        drop(content);
        self.filled.notify_one();
        true
    }

    pub(super) fn end(&self, end: News) {
        self.content.lock().end = Some(end);
        self.filled.notify_one();
    }

    pub(super) async fn take(&self) -> News {
        loop {
            {
                let mut content = self.content.lock();
                content.bytes = 0;
                let batch = mem::take(&mut content.batch).map(News::Batch);
                if let Some(news) = batch.or_else(|| content.end.take()) {
                    return news;
                }
            }
            self.filled.notified().await;
        }
    }
}
