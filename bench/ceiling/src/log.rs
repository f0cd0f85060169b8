//! A log that is as simple as can be: no index, no reads, no names. One thread commits in groups.

use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::path::Path;
use std::sync::mpsc;
use std::thread;

use bytes::Bytes;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender};
use tokio::sync::oneshot;

/// A group is not made larger than this.
const GROUP_BYTES_MAX: usize = 8 << 20;
/// More waiting bodies than connections never happen.
const WAITING_MAX: usize = 65_536;
/// How much of the file is written before it is used, if that is wanted; a measurement of some
/// seconds needs less. What the file system has to note of a file that grows makes syncs longer.
const PREPARED_BYTES: usize = 512 << 20;
/// Zeroes are written by the page, since later syncs write what was written at once.
const PAGE_BYTES: usize = 4 << 10;

/// Where the bodies of one worker go.
#[derive(Clone)]
pub(crate) struct Log {
    commits: mpsc::SyncSender<Commit>,
    worker: usize,
}

/// A body that waits to be on disk, and how its request learns of it.
struct Commit {
    body: Bytes,
    done: oneshot::Sender<()>,
    worker: usize,
}

/// Requests of one worker whose bodies are on disk.
pub(crate) type Due = Vec<oneshot::Sender<()>>;

impl Log {
    /// Starts a log for each of `notifiers`, all in one file. Each gets one message for each group,
    /// and its worker runs [`complete_requests`]. Without notifiers there is one log, whose
    /// requests are completed one by one.
    pub(crate) fn start(
        path: &Path,
        notifiers: Vec<UnboundedSender<Due>>,
    ) -> io::Result<Vec<Self>> {
        let mut file = OpenOptions::new().create(true).write(true).truncate(true).open(path)?;
        let workers = notifiers.len().max(1);
        if !notifiers.is_empty() {
            for _ in 0..PREPARED_BYTES / PAGE_BYTES {
                file.write_all(&[0; PAGE_BYTES])?;
            }
            file.sync_all()?;
            io::Seek::rewind(&mut file)?;
        }
        let (commits, groups) = mpsc::sync_channel(WAITING_MAX);
        thread::spawn(move || commit_groups(file, &groups, &notifiers));
        Ok((0..workers).map(|worker| Self { commits: commits.clone(), worker }).collect())
    }

    /// Whether the body is on disk.
    pub(crate) async fn commit(&self, body: Bytes) -> bool {
        let (done, on_disk) = oneshot::channel();
        let commit = Commit { body, done, worker: self.worker };
        self.commits.try_send(commit).is_ok() && on_disk.await.is_ok()
    }
}

/// Ends with the last sender, or at the first error: then no request is answered any more.
fn commit_groups(
    mut file: File,
    commits: &mpsc::Receiver<Commit>,
    notifiers: &[UnboundedSender<Due>],
) {
    let mut bytes = Vec::new();
    let mut due = Vec::new();
    due.resize_with(notifiers.len().max(1), Due::new);
    while let Ok(first) = commits.recv() {
        bytes.clear();
        let mut next = Some(first);
        while let Some(Commit { body, done, worker }) = next {
            bytes.extend_from_slice(&body);
            due[worker].push(done);
            let has_room = bytes.len() < GROUP_BYTES_MAX;
            next = has_room.then(|| commits.try_recv().ok()).flatten();
        }
        if file.write_all(&bytes).and_then(|()| file.sync_data()).is_err() {
            return;
        }
        if notifiers.is_empty() {
            due[0].drain(..).for_each(complete_one);
        }
        for (notifier, due) in notifiers.iter().zip(&mut due).filter(|(_, due)| !due.is_empty()) {
            // An error at the end of the process.
            let _ended = notifier.send(std::mem::take(due)).is_err();
        }
    }
}

/// Completes the requests of one worker, on its own thread.
pub(crate) async fn complete_requests(mut batches: UnboundedReceiver<Due>) {
    while let Some(due) = batches.recv().await {
        due.into_iter().for_each(complete_one);
    }
}

fn complete_one(done: oneshot::Sender<()>) {
    // An error if the client went away, which is its own affair.
    let _went_away = done.send(()).is_err();
}
