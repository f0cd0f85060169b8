//! `headwater bench open-loop`: append latency at a fixed rate.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::failure::{Exit, Failure};
use crate::load::Load;
use crate::platform::Timer;
use crate::progress::Progress;
use crate::report::{Report, per_second};
use crate::request_counts::SharedTally;
use crate::session::{RESPONSE_TIMEOUT, Session};
use crate::window::Window;
use crate::{Common, Timing, positive};

/// Measure the latency of appends at a fixed rate.
///
/// Appends are scheduled at even intervals, independent of the server. Latency starts at the
/// scheduled time, not at the send time. So it includes the delay that a stalled server causes (no
/// coordinated omission).
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    #[command(flatten)]
    load: Load,

    /// Appends per second.
    #[arg(long, value_name = "N", default_value_t = 5000.0, value_parser = positive)]
    rate: f64,

    #[command(flatten)]
    timing: Timing,

    #[command(flatten)]
    pub(crate) common: Common,
}

const EXAMPLES: &str = "\
Examples:
  headwater bench open-loop
  headwater bench open-loop --rate 20000 --connections 256 --json";

/// The scheduled times of appends.
#[derive(Debug)]
struct Schedule {
    begin: Instant,
    interval: Duration,
    next: Cell<u32>,
    end: Instant,
}

pub(crate) async fn run(args: Args, session: &Session) -> Result<Report, Failure> {
    let requests = args.load.prepare(session, None).await?;
    // Each connection also has a timer.
    Session::make_room(args.load.connections * 2)?;
    let tally = SharedTally::default();
    let window = args.timing.window();
    let schedule = Rc::new(Schedule::new(args.rate, window));
    let workers = start(session, &args.load, &requests, &schedule, &tally, window.from).await?;
    let _bar = Progress::timed("open-loop", window, &tally);

    let meter = session.measure(window).await?;
    let elapsed = window.elapsed();
    let done = tally.borrow().done();
    let usage = meter.report(done, done * args.load.size.bytes());
    // Late responses count, too, since this benchmark measures delays.
    session.finish(workers, Some(window.until + RESPONSE_TIMEOUT)).await;
    let drained = Instant::now().saturating_duration_since(window.until);

    let tally = tally.borrow();
    tally.any_succeeded("append")?;
    let mut report = Report::new("open-loop");
    args.load.add_to(&mut report);
    report.number("rate", Some(args.rate), 1);
    report.number("seconds", Some(elapsed.as_secs_f64()), 3);
    report.add("appends", tally.done());
    report.number("appends_per_s", per_second(tally.done() as f64, elapsed + drained), 1);
    report.latency(&tally.latency);
    tally.add_to(&mut report);
    report.extend(usage);
    Ok(report)
}

/// Starts a task per connection. Each takes the next scheduled time and waits for it.
async fn start(
    session: &Session,
    load: &Load,
    requests: &Rc<[Vec<u8>]>,
    schedule: &Rc<Schedule>,
    tally: &SharedTally,
    from: Instant,
) -> Result<JoinSet<()>, Failure> {
    let mut workers = JoinSet::new();
    for first in 0..load.connections {
        let mut worker = session.worker(tally).await?;
        let pace = Timer::new()
            .map_err(|error| Failure::because(Exit::Failed, "cannot make a timer", &error))?;
        let (requests, schedule) = (Rc::clone(requests), Rc::clone(schedule));
        let step = load.connections;
        workers.spawn_local(async move {
            let mut n = first;
            while let Some(due) = schedule.take() {
                if let Err(error) = pace.until(due).await {
                    worker.tally.borrow_mut().failed(error);
                    return;
                }
                let answer = worker.exchange(&requests[n % requests.len()]).await;
                n += step;
                match answer {
                    Some((head, _)) if due >= from => worker.answered(&head, due.elapsed(), 0),
                    None if worker.is_broken() => return,
                    Some(_) | None => {}
                }
            }
        });
    }
    Ok(workers)
}

impl Schedule {
    /// Creates a schedule from now to the end of the window.
    fn new(rate: f64, window: Window) -> Self {
        Self {
            begin: Instant::now(),
            interval: Duration::from_secs_f64(1.0 / rate),
            next: Cell::new(0),
            end: window.until,
        }
    }

    fn take(&self) -> Option<Instant> {
        let n = self.next.get();
        let due = self.begin + self.interval * n;
        self.next.set(n.checked_add(1)?);
        (due < self.end).then_some(due)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_schedule_is_evenly_spaced_and_ends_with_the_window() {
        let window = Window::after(Duration::from_secs(1), Duration::from_secs(1));
        let schedule = Schedule::new(10.0, window);
        let due: Vec<Instant> = std::iter::from_fn(|| schedule.take()).collect();
        // One more or less, since the schedule begins a little after the window was made.
        assert!((19..=20).contains(&due.len()), "{}", due.len());
        assert!(due.is_sorted() && due[1] - due[0] == Duration::from_millis(100));
    }
}
