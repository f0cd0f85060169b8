//! State of one benchmark run: server, streams and workers.
//!
//! Everything runs on one thread. Workers are tasks that share a [`Tally`]. A phase ends early by
//! dropping them, so that Ctrl-C keeps the results so far.

use std::cell::Cell;
use std::future::Future;
use std::io;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::Common;
use crate::connection::{Connection, SMALL_BUFFER};
use crate::descriptors;
use crate::failure::{Exit, Failure};
use crate::meter::Meter;
use crate::progress::Progress;
use crate::redis;
use crate::request_counts::SharedTally;
use crate::target::Target;
use crate::window::Window;
use crate::wire::Head;

/// State that all benchmarks need.
#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) target: Rc<Target>,
    pub(crate) common: Common,
    interrupted: watch::Receiver<bool>,
    /// Streams 0 up to this number were created by this session and are deleted at the end.
    streams: Cell<usize>,
}

/// A number of requests, generated one by one and sent over several connections.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Job {
    /// Completes "cannot …".
    pub(crate) what: &'static str,
    pub(crate) count: usize,
    pub(crate) connections: usize,
    /// No request is sent after this time.
    pub(crate) until: Option<Instant>,
}

/// One connection of a phase. It counts failures and reconnects.
#[derive(Debug)]
pub(crate) struct Worker {
    connection: Connection,
    pub(crate) tally: SharedTally,
    broken_in_a_row: u32,
}

/// Maximum wait for a response.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// Connections for preparation and cleanup.
pub(crate) const SIDE_CONNECTIONS: usize = 16;
/// A worker stops after this many consecutive failures.
const BROKEN_MAX: u32 = 10;

impl Session {
    /// Opens a session, and checks that the server accepts connections.
    pub(crate) async fn open(
        common: Common,
        interrupted: watch::Receiver<bool>,
    ) -> Result<Self, Failure> {
        let target = Rc::new(Target::new(&common.url, common.auth.clone(), common.ca.as_deref())?);
        Connection::open(&target.endpoint, SMALL_BUFFER).await.map_err(|error| {
            let what = format!("cannot connect to {}", common.url);
            let hint = match error.kind() {
                io::ErrorKind::InvalidData => "--ca or STREAM_CA sets the CA to trust",
                _ => "start a server, for example with `headwater dev`, or set --url",
            };
            Failure::because(Exit::Unavailable, what, &error).hint(hint.to_owned())
        })?;
        Ok(Self { target, common, interrupted, streams: Cell::new(0) })
    }

    pub(crate) fn is_interrupted(&self) -> bool {
        *self.interrupted.borrow()
    }

    pub(crate) fn meter(&self) -> Result<Meter, Failure> {
        Meter::start(self.common.pid.iter().chain(&self.common.proxy_pid).copied().collect())
    }

    /// Reserves names for `count` streams.
    pub(crate) fn reserve(&self, count: usize) -> Range<usize> {
        let first = self.streams.get();
        self.streams.set(first + count);
        first..first + count
    }

    /// Returns the unused names from `first` on.
    pub(crate) fn release(&self, first: usize) {
        self.streams.set(self.streams.get().min(first));
    }

    /// Creates `count` streams. Redis creates a stream with its first entry.
    pub(crate) async fn create(
        &self,
        count: usize,
        content_type: &'static str,
    ) -> Result<Range<usize>, Failure> {
        let names = self.reserve(count);
        if self.target.is_redis() {
            return Ok(names);
        }
        let job = Job::preparing("create streams", count);
        let tally = self.put_streams(job, names.start, content_type, b"").await?;
        tally.borrow().all_succeeded(job.what)?;
        Ok(names)
    }

    /// Creates the reserved streams from `first` on, each with `body`.
    pub(crate) async fn put_streams(
        &self,
        job: Job,
        first: usize,
        content_type: &'static str,
        body: &[u8],
    ) -> Result<SharedTally, Failure> {
        let (target, body) = (Rc::clone(&self.target), body.to_vec());
        let put = move |n| target.with_body("PUT", &target.stream(first + n), content_type, &body);
        self.each(job, put).await
    }

    /// Deletes the streams of this session. Failed deletions are ignored.
    pub(crate) async fn clean_up(mut self) -> Result<(), Failure> {
        if self.common.keep || self.streams.get() == 0 {
            return Ok(());
        }
        if self.target.is_redis() {
            let mut connection = self.connect(SMALL_BUFFER).await?;
            for name in (0..self.streams.get()).map(|n| self.target.name(n)) {
                drop(connection.command(&redis::command(&[b"DEL", name.as_bytes()])).await);
            }
            return Ok(());
        }
        let target = Rc::clone(&self.target);
        let job = Job::preparing("delete streams", self.streams.get());
        // An earlier interrupt must not end the deletions.
        self.interrupted = watch::channel(false).1;
        self.each(job, move |n| target.request("DELETE", &target.stream(n))).await.map(drop)
    }

    /// Sends the requests `make(0)`, `make(1)`, … Ends when all have responses, at the end time of
    /// the job, or on interrupt.
    pub(crate) async fn each(
        &self,
        job: Job,
        make: impl Fn(usize) -> Vec<u8> + 'static,
    ) -> Result<SharedTally, Failure> {
        let (tally, make) = (SharedTally::default(), Rc::new(make));
        let next = Rc::new(Cell::new(0));
        let mut workers = JoinSet::new();
        for _ in 0..job.connections.min(job.count) {
            let mut worker = self.worker(&tally).await?;
            let (make, next) = (Rc::clone(&make), Rc::clone(&next));
            workers.spawn_local(async move {
                while let Some(n) = job.take(&next) {
                    let request = make(n);
                    let sent = Instant::now();
                    match worker.exchange(&request).await {
                        Some((head, _)) if is_foreign_create(&request, &head) => {
                            worker.tally.borrow_mut().unexpected(&head);
                        }
                        Some((head, bytes)) => worker.answered(&head, sent.elapsed(), bytes),
                        None if worker.is_broken() => return,
                        None => {}
                    }
                }
            });
        }
        let _bar = Progress::counting(job.what, job.count as u64, &tally);
        self.finish(workers, job.until.map(|until| until + RESPONSE_TIMEOUT)).await;
        Ok(tally)
    }

    /// Waits for all `workers`, at most until `limit` or an interrupt.
    pub(crate) async fn finish(&self, mut workers: JoinSet<()>, limit: Option<Instant>) {
        let all = async { while workers.join_next().await.is_some() {} };
        self.wait_for(async {
            match limit {
                // Late requests are dropped with their workers.
                Some(limit) => drop(timeout_at(limit, all).await),
                None => all.await,
            }
        })
        .await;
    }

    /// Waits for `work` or an interrupt.
    pub(crate) async fn wait_for(&self, work: impl Future<Output = ()>) {
        let mut interrupted = self.interrupted.clone();
        tokio::select! {
            // The sender exists as long as the process handles signals.
            Ok(_) = interrupted.wait_for(|interrupted| *interrupted) => {}
            () = work => {}
        }
    }

    /// Waits for the end of `window` or an interrupt. Returns a meter that began with the window.
    pub(crate) async fn measure(&self, window: Window) -> Result<Meter, Failure> {
        self.wait_for(sleep_until(window.from)).await;
        let meter = self.meter()?;
        self.wait_for(sleep_until(window.until)).await;
        Ok(meter)
    }

    pub(crate) async fn worker(&self, tally: &SharedTally) -> Result<Worker, Failure> {
        let connection = self.connect(SMALL_BUFFER).await?;
        Ok(Worker { connection, tally: Rc::clone(tally), broken_in_a_row: 0 })
    }

    /// Opens a connection that reads up to `buffer` bytes at a time.
    pub(crate) async fn connect(&self, buffer: usize) -> Result<Connection, Failure> {
        Connection::open(&self.target.endpoint, buffer).await.map_err(|error| {
            let what = format!("cannot open another connection to {}", self.common.url);
            Failure::because(Exit::Unavailable, what, &error)
        })
    }

    /// Allows `connections` open connections in addition to those for preparation.
    pub(crate) fn make_room(connections: usize) -> Result<(), Failure> {
        descriptors::make_room(connections + SIDE_CONNECTIONS)
    }
}

/// Each benchmark begins by creating streams, so this finds an application that accepts all paths.
fn is_foreign_create(request: &[u8], head: &Head) -> bool {
    request.starts_with(b"PUT ") && head.status == 200 && head.next_offset.is_none()
}

impl Job {
    /// A job before or after the measurement.
    pub(crate) fn preparing(what: &'static str, count: usize) -> Self {
        Self { what, count, connections: SIDE_CONNECTIONS, until: None }
    }

    /// Takes the number of the next request, if there is one.
    fn take(&self, next: &Cell<usize>) -> Option<usize> {
        let is_over = self.until.is_some_and(|until| Instant::now() >= until);
        (next.get() < self.count && !is_over).then(|| next.replace(next.get() + 1))
    }
}

impl Worker {
    /// Sends a request. Returns the head and the body length of its response, or `None` if the
    /// connection failed, which is counted.
    pub(crate) async fn exchange(&mut self, request: &[u8]) -> Option<(Head, u64)> {
        match self.connection.exchange(request).await {
            Ok(answer) => {
                self.broken_in_a_row = 0;
                Some(answer)
            }
            Err(error) => {
                self.tally.borrow_mut().failed(&error);
                self.broken_in_a_row += 1;
                if self.connection.reopen().await.is_err() {
                    self.broken_in_a_row = BROKEN_MAX;
                }
                None
            }
        }
    }

    /// Whether this worker should stop.
    pub(crate) fn is_broken(&self) -> bool {
        self.broken_in_a_row >= BROKEN_MAX
    }

    pub(crate) fn answered(&self, head: &Head, took: Duration, bytes: u64) {
        self.tally.borrow_mut().answered(head, took, bytes);
    }
}
