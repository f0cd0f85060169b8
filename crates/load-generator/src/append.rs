//! `headwater bench append`: maximum append throughput.

use std::rc::Rc;

use bytes::Bytes;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::checker::Checker;
use crate::connection::SMALL_BUFFER;
use crate::failure::{Exit, Failure};
use crate::http2::Http2Connection;
use crate::load::{Load, at_least_one};
use crate::progress::Progress;
use crate::report::Report;
use crate::request_counts::SharedTally;
use crate::session::{RESPONSE_TIMEOUT, Session};
use crate::window::Window;
use crate::{Common, Timing};

/// Measure appends in a closed loop.
///
/// Each connection sends the next append after the response to the last one. This measures the
/// maximum throughput. Latencies are those at full load.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    #[command(flatten)]
    load: Load,

    /// Send N messages in each request (append-batch, an extension of Headwater).
    #[arg(long, value_name = "N", value_parser = at_least_one)]
    batch: Option<usize>,

    /// Also check that appends are in order and complete at the end.
    #[arg(long, conflicts_with = "batch")]
    check: bool,

    /// Use HTTP/2, with one request in flight on each connection.
    #[arg(long, conflicts_with_all = ["batch", "check"])]
    http2: bool,

    #[command(flatten)]
    timing: Timing,

    #[command(flatten)]
    pub(crate) common: Common,
}

const EXAMPLES: &str = "\
Examples:
  headwater bench append
  headwater bench append --connections 1 --streams 1
  headwater bench append --batch 100 --url http://127.0.0.1:4437/demo --json";

pub(crate) async fn run(args: Args, session: &Session) -> Result<Report, Failure> {
    let requests = args.load.prepare(session, args.batch).await?;
    if args.batch.is_some() {
        refuse_without_batches(session, &requests[0]).await?;
    }
    let tally = SharedTally::default();
    let checker = args.check.then(|| Rc::new(Checker::new(requests.len(), args.load.unit())));
    let checker = checker.as_ref();
    let (workers, window) = if args.http2 {
        start_http2(session, &args.load, args.timing, &tally).await?
    } else {
        start(session, args.load.connections, &requests, args.timing, &tally, checker).await?
    };
    let _bar = Progress::timed("append", window, &tally);

    let meter = session.measure(window).await?;
    let elapsed = window.elapsed();
    let messages = tally.borrow().done() * args.batch.unwrap_or(1) as u64;
    let bytes = messages * args.load.size.bytes();
    let usage = meter.report(messages, bytes);
    session.finish(workers, Some(window.until + RESPONSE_TIMEOUT)).await;
    if let Some(checker) = checker {
        for stream in 0..requests.len() {
            args.load.read_back(session, stream, checker).await?;
        }
    }

    let tally = tally.borrow();
    tally.any_succeeded("append")?;
    let mut report = Report::new("append");
    args.load.add_to(&mut report);
    report.add("batch", args.batch);
    report.appends(messages, bytes, elapsed);
    report.latency(&tally.latency);
    tally.add_to(&mut report);
    report.extend(usage);
    if let Some(checker) = checker {
        checker.verify(&mut report)?;
    }
    Ok(report)
}

/// Starts a task per connection, which runs until the end of the window. The warm-up begins when
/// all are open, since TLS handshakes take long.
async fn start(
    session: &Session,
    connections: usize,
    requests: &Rc<[Vec<u8>]>,
    timing: Timing,
    tally: &SharedTally,
    checker: Option<&Rc<Checker>>,
) -> Result<(JoinSet<()>, Window), Failure> {
    let mut opened = Vec::new();
    for _ in 0..connections {
        opened.push(session.worker(tally).await?);
    }
    let (mut workers, window) = (JoinSet::new(), timing.window());
    for (first, mut worker) in opened.into_iter().enumerate() {
        let (requests, checker) = (Rc::clone(requests), checker.cloned());
        workers.spawn_local(async move {
            let mut n = first;
            loop {
                let sent = Instant::now();
                if sent >= window.until || worker.is_broken() {
                    return;
                }
                let stream = n % requests.len();
                let noted = checker.as_ref().map(|checker| checker.append(stream, n as u64));
                let answer = worker.exchange(&requests[stream]).await;
                if let Some((checker, noted)) = checker.as_ref().zip(noted)
                    && let Some((head, _)) = &answer
                {
                    checker.appended(&noted, head);
                }
                n += connections;
                let now = Instant::now();
                if let Some((head, _)) = answer
                    && sent >= window.from
                    && now <= window.until
                {
                    worker.answered(&head, now - sent, 0);
                }
            }
        });
    }
    Ok((workers, window))
}

/// Like [`start`], over HTTP/2. A task ends with its connection.
async fn start_http2(
    session: &Session,
    load: &Load,
    timing: Timing,
    tally: &SharedTally,
) -> Result<(JoinSet<()>, Window), Failure> {
    let (target, media_type) = (&session.target, load.content_type.media_type());
    let message = Bytes::from(load.content_type.message(load.size.0));
    let requests: Rc<[_]> = (0..load.streams)
        .map(|n| target.post(&target.stream(n), media_type, message.clone()))
        .collect::<Result<_, _>>()
        .map_err(|error| Failure::because(Exit::Usage, "cannot make a request", &error))?;
    let failed = |error| Failure::because(Exit::Unavailable, "cannot connect with HTTP/2", &error);
    let mut opened = Vec::new();
    for _ in 0..load.connections {
        opened.push(Http2Connection::open(&target.endpoint).await.map_err(failed)?);
    }
    let (mut workers, window) = (JoinSet::new(), timing.window());
    for (first, mut connection) in opened.into_iter().enumerate() {
        let (requests, tally, step) = (Rc::clone(&requests), Rc::clone(tally), load.connections);
        workers.spawn_local(async move {
            for n in (first..).step_by(step) {
                let sent = Instant::now();
                if sent >= window.until {
                    return;
                }
                let status = connection.exchange(requests[n % requests.len()].clone()).await;
                let (now, mut tally) = (Instant::now(), tally.borrow_mut());
                match status {
                    Err(error) => return tally.failed(error),
                    Ok(_) if sent < window.from || now > window.until => {}
                    Ok(200..300) => tally.succeeded(now - sent, 0),
                    Ok(status) => tally.refused(status),
                }
            }
        });
    }
    Ok((workers, window))
}

/// Sends one batch, to distinguish a server without batches from a failing one.
async fn refuse_without_batches(session: &Session, request: &[u8]) -> Result<(), Failure> {
    match session.connect(SMALL_BUFFER).await?.exchange(request).await {
        Ok((head, _)) => crate::refuse_unsupported(head.status, "append-batch"),
        Err(_) => {
            Err(Failure::new(Exit::Unavailable, "cannot append a batch: the connection broke"))
        }
    }
}
