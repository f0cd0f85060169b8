//! `headwater bench append`: maximum append throughput.

use std::rc::Rc;

use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::checker::Checker;
use crate::failure::{Exit, Failure};
use crate::load::{Load, at_least_one};
use crate::progress::Progress;
use crate::report::{Report, mb_per_second, per_second};
use crate::request_counts::{RequestCounts, SharedTally};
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
        refuse_without_batches(session, &requests).await?;
    }
    let tally = RequestCounts::shared();
    let window = Window::after(args.timing.warm_up(), args.timing.length());
    let checker = args.check.then(|| Rc::new(Checker::new(requests.len(), args.load.unit())));
    let checker = checker.as_ref();
    let workers = start(session, args.load.connections, &requests, window, &tally, checker).await?;
    let _bar = Progress::timed("append", window, &tally);

    session.wait_until(window.from).await;
    let meter = session.meter()?;
    session.wait_until(window.until).await;
    let elapsed = window.elapsed();
    let messages = tally.borrow().done() * args.batch.unwrap_or(1) as u64;
    let bytes = messages * args.load.size.bytes();
    let mut usage = Report::default();
    meter.add_to(&mut usage, messages, bytes);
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
    report.number("seconds", Some(elapsed.as_secs_f64()), 3);
    report.add("appends", messages);
    report.number("appends_per_s", per_second(messages as f64, elapsed), 1);
    report.number("mb_per_s", mb_per_second(bytes, elapsed), 2);
    report.latency(&tally.latency);
    tally.add_to(&mut report);
    report.extend(usage);
    if let Some(checker) = checker {
        checker.verify(&mut report)?;
    }
    Ok(report)
}

/// Starts a task per connection, which runs until the end of the window.
async fn start(
    session: &Session,
    connections: usize,
    requests: &Rc<[Vec<u8>]>,
    window: Window,
    tally: &SharedTally,
    checker: Option<&Rc<Checker>>,
) -> Result<JoinSet<()>, Failure> {
    let mut workers = JoinSet::new();
    for first in 0..connections {
        let mut worker = session.worker(tally).await?;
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
    Ok(workers)
}

/// Sends one batch, to distinguish a server without batches from a failing one.
async fn refuse_without_batches(
    session: &Session,
    requests: &Rc<[Vec<u8>]>,
) -> Result<(), Failure> {
    let mut worker = session.worker(&RequestCounts::shared()).await?;
    match worker.exchange(&requests[0]).await {
        Some((head, _)) => crate::refuse_unsupported(head.status, "append-batch"),
        None => Err(Failure::new(Exit::Unavailable, "cannot append a batch: the connection broke")),
    }
}
