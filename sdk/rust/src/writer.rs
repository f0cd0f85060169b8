//! Appends in the background, in batches.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{mem, thread};

use parking_lot::{Condvar, Mutex, MutexGuard};
use serde::Deserialize;

use crate::error::{HeadwaterError, Result};
use crate::message::{Message, encode, frame};
use crate::producer::Producer;
use crate::stream::Stream;

const MAX_QUEUED_MESSAGES: u64 = 4096;
const MAX_QUEUED_BYTES: usize = 1 << 20;

/// Stores messages in order and once. Dropping it flushes, but hides an error.
///
/// After a failed request, queued messages are dropped and each call returns the error.
#[derive(Debug)]
pub struct Writer(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    stream: Stream,
    producer: Mutex<Option<Producer>>,
    queue: Mutex<Queue>,
    changed: Condvar,
    has_started: AtomicBool,
}

#[derive(Debug, Default)]
struct Queue {
    frames: Vec<u8>,
    count: u64,
    is_sending: bool,
    error: Option<HeadwaterError>,
}

#[derive(Deserialize)]
struct FrameResult {
    status: u16,
    code: Option<String>,
    error: Option<String>,
}

impl Stream {
    /// A writer that sends in the background.
    pub fn writer(&self) -> Writer {
        Writer::new(self.with_incarnation(None), None)
    }

    /// A writer that fences those with the same id and a lower epoch. Use each epoch only once.
    pub fn writer_as(&self, producer_id: &str, epoch: u64) -> Writer {
        Writer::new(self.with_incarnation(None), Some(Producer::new(producer_id, epoch)))
    }
}

impl Writer {
    fn new(stream: Stream, producer: Option<Producer>) -> Self {
        let (queue, changed, has_started) = Default::default();
        let producer = Mutex::new(producer);
        Self(Arc::new(Shared { stream, producer, queue, changed, has_started }))
    }

    /// Queues a message. Blocks while 4,096 messages or 1 MiB are queued.
    pub fn append(&self, message: impl Into<Message>) -> Result<()> {
        let frame = frame(&encode(vec![message.into()], &self.0.stream.content_type)?)?;
        let mut queue = self.wait_until(|queue| {
            let fits = queue.frames.len() + frame.len() <= MAX_QUEUED_BYTES;
            queue.count == 0 || (fits && queue.count < MAX_QUEUED_MESSAGES)
        })?;
        if !queue.is_sending {
            let shared = Arc::clone(&self.0);
            thread::spawn(move || shared.drain());
            queue.is_sending = true;
        }
        queue.frames.extend(frame);
        queue.count += 1;
        Ok(())
    }

    /// Waits until all queued messages are on the server's disk.
    pub fn flush(&self) -> Result<()> {
        self.wait_until(|queue| !queue.is_sending).map(drop)
    }

    fn wait_until(&self, is_ready: impl Fn(&Queue) -> bool) -> Result<MutexGuard<'_, Queue>> {
        let mut queue = self.0.queue.lock();
        self.0.changed.wait_while(&mut queue, |queue| queue.error.is_none() && !is_ready(queue));
        queue.error.clone().map_or(Ok(queue), Err)
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        drop(self.flush());
    }
}

impl Shared {
    fn drain(&self) {
        let mut queue = self.queue.lock();
        while queue.count > 0 && queue.error.is_none() {
            let (frames, count) = (mem::take(&mut queue.frames), mem::take(&mut queue.count));
            self.changed.notify_all();
            // A panic of the application's token source must not leave `flush` waiting.
            let send = || catch_unwind(AssertUnwindSafe(|| self.send(&frames, count)));
            queue.error = match MutexGuard::unlocked(&mut queue, send) {
                Ok(result) => result.err(),
                Err(_) => Some(HeadwaterError::network("the sending thread panicked")),
            };
        }
        queue.is_sending = false;
        self.changed.notify_all();
    }

    fn send(&self, frames: &[u8], count: u64) -> Result<()> {
        // The retries of the first append are pinned too.
        if !self.has_started.swap(true, Ordering::Relaxed) {
            self.stream.fetch_incarnation()?;
        }
        let mut producer = self.producer.lock();
        let request = self.stream.resource("POST", "append-batch");
        let response =
            request.body(&self.stream.content_type, frames).send_as(producer.as_ref())?;
        let results: Vec<FrameResult> = Message(response.into_body()).parse()?;
        for FrameResult { status, code, error } in results {
            if let Some(detail) = error {
                return Err(HeadwaterError::Refused { status, code, detail, retry_after: None });
            }
        }
        if let Some(producer) = producer.as_mut() {
            producer.seq += count;
        }
        Ok(())
    }
}
