//! `headwater bench fan-out`: delivery latency from writers to live readers.

use std::cell::{Cell, Ref, RefCell};
use std::io;
use std::rc::Rc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use crate::checker::Checker;
use crate::connection::{Connection, SMALL_BUFFER};
use crate::deliveries::{Deliveries, MARK_BYTES, Mark, Page};
use crate::failure::{Exit, Failure};
use crate::latency::Latency;
use crate::load::{Content, MessageSize, at_least_one};
use crate::platform::Timer;
use crate::progress::Progress;
use crate::redis;
use crate::report::{Report, per_second};
use crate::request_counts::SharedTally;
use crate::session::{RESPONSE_TIMEOUT, Session};
use crate::target::Target;
use crate::window::Window;
use crate::{Common, Timing, positive};

/// Measure live delivery to many readers.
///
/// Each JSON stream has one writer, and readers that follow it with server-sent events. With a
/// redis:// URL they use XADD and XREAD BLOCK. Messages contain their number and scheduled time.
/// Lost and duplicate messages are counted.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// Streams, each with its own writer and readers.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = at_least_one)]
    streams: usize,

    /// Readers of each stream, each with one connection.
    #[arg(long, value_name = "N", default_value_t = 1000, value_parser = at_least_one)]
    readers: usize,

    /// Appends per second to each stream.
    #[arg(long, value_name = "N", default_value_t = 10.0, value_parser = positive)]
    rate: f64,

    /// Size of a message.
    #[arg(long, value_name = "SIZE", default_value_t = MessageSize(256))]
    size: MessageSize,

    /// Also check the results of writer and readers against offsets.
    #[arg(long)]
    check: bool,

    #[command(flatten)]
    timing: Timing,

    #[command(flatten)]
    pub(crate) common: Common,
}

const EXAMPLES: &str = "\
Examples:
  headwater bench fan-out
  headwater bench fan-out --readers 100 --rate 50 --json
  headwater bench fan-out --streams 1000 --readers 1 --rate 5";

/// State shared by the readers and the writers.
#[derive(Debug)]
struct SharedState {
    target: Rc<Target>,
    /// Time zero of the marks.
    epoch: Instant,
    /// Latencies are recorded only for messages scheduled after this.
    from: Cell<Instant>,
    ready: Cell<usize>,
    reconnects: Cell<u64>,
    /// What each reader has received. Readers follow the streams in turn.
    deliveries: Vec<RefCell<Deliveries>>,
    /// The number of acknowledged messages of each stream.
    written: Vec<Cell<u64>>,
    append_latency: RefCell<Latency>,
    tally: SharedTally,
    checker: Option<Checker>,
}

/// Small, since there are many readers.
const READER_BUFFER: usize = 4 * 1024;
/// Wait before a reader reconnects.
const RECONNECT_DELAY: Duration = Duration::from_millis(5);
/// Writers close this long after the measurement. Earlier, that would delay the last messages.
const CLOSE_DELAY: Duration = Duration::from_millis(100);
/// Interval of checks whether all readers have all messages.
const CHECK_INTERVAL: Duration = Duration::from_millis(5);
/// Bytes after each message of a JSON stream, counted in offsets.
const JSON_SEPARATOR: u64 = 1;
/// Bytes around the mark: `{"m":"` and `"}`.
const AROUND_BYTES: usize = 8;

pub(crate) async fn run(args: Args, session: &Session) -> Result<Report, Failure> {
    if args.check && session.target.is_redis() {
        return Err(Failure::new(Exit::Usage, "--check needs offsets, which Redis does not have"));
    }
    // A writer has a connection and a timer.
    Session::make_room(args.streams * (args.readers + 2))?;
    let padding = args.padding()?;
    let streams = session.create(args.streams, Content::Json.media_type()).await?;
    let tally = SharedTally::default();
    let far = Instant::now() + Duration::from_hours(24);
    let shared = Rc::new(SharedState {
        target: Rc::clone(&session.target),
        epoch: Instant::now(),
        from: Cell::new(far),
        ready: Cell::new(0),
        reconnects: Cell::new(0),
        deliveries: (0..args.streams * args.readers).map(|_| args.deliveries()).collect(),
        written: vec![Cell::new(0); args.streams],
        append_latency: RefCell::default(),
        tally: Rc::clone(&tally),
        checker: args.check.then(|| Checker::new(args.streams, args.size.bytes() + JSON_SEPARATOR)),
    });
    let readers = start_readers(session, &shared).await?;
    let mut connections = Vec::new();
    for _ in streams {
        connections.push(session.connect(SMALL_BUFFER).await?);
    }
    let window = args.timing.window();
    shared.from.set(window.from);
    let mut writers = JoinSet::new();
    for (connection, writing) in connections.into_iter().zip(args.writings(padding, window)) {
        writers.spawn_local(Rc::clone(&shared).write(connection, writing));
    }
    let _bar = Progress::timed("fan-out", window, &tally);

    let meter = session.measure(window).await?;
    let elapsed = window.elapsed();
    session.finish(writers, Some(window.until + RESPONSE_TIMEOUT)).await;
    poll_until(session, || shared.readers().all(|(reader, all)| reader.distinct >= all)).await;
    let usage = meter.report(tally.borrow().done(), 0);
    drop(readers);

    let tally = tally.borrow();
    tally.any_succeeded("deliver")?;
    let mut report = Report::new("fan-out");
    report.add("streams", args.streams);
    report.add("readers", args.readers);
    report.number("rate", Some(args.rate), 1);
    report.add("size", args.size.bytes());
    report.number("seconds", Some(elapsed.as_secs_f64()), 3);
    shared.add_to(&mut report, elapsed);
    tally.add_to(&mut report);
    report.extend(usage);
    if let Some(checker) = &shared.checker {
        checker.verify(&mut report)?;
    }
    Ok(report)
}

/// Starts all readers and waits until each has received response headers. It is live from then on.
async fn start_readers(
    session: &Session,
    shared: &Rc<SharedState>,
) -> Result<JoinSet<()>, Failure> {
    let mut readers = JoinSet::new();
    for reader in 0..shared.deliveries.len() {
        readers.spawn_local(Rc::clone(shared).read(reader));
    }
    poll_until(session, || shared.ready.get() >= shared.deliveries.len()).await;
    if shared.ready.get() < shared.deliveries.len() && !session.is_interrupted() {
        let tally = shared.tally.borrow();
        tally.all_succeeded("open the readers")?;
        let (ready, all) = (shared.ready.get(), shared.deliveries.len());
        let what = format!("cannot open the readers: after 30 s only {ready} of {all} are live");
        return Err(Failure::new(Exit::Unavailable, what));
    }
    Ok(readers)
}

/// Waits until `is_done`, a timeout or an interrupt.
async fn poll_until(session: &Session, is_done: impl Fn() -> bool) {
    let limit = Instant::now() + RESPONSE_TIMEOUT;
    while !is_done() && Instant::now() < limit && !session.is_interrupted() {
        sleep(CHECK_INTERVAL).await;
    }
}

impl Args {
    /// Number of padding bytes in a message.
    fn padding(&self) -> Result<usize, Failure> {
        let smallest = MARK_BYTES + AROUND_BYTES;
        let MessageSize(size) = self.size;
        size.checked_sub(smallest).ok_or_else(|| {
            let what =
                format!("--size {size} is too small: a message contains its number and time");
            let hint = format!("messages have at least {smallest} bytes");
            Failure::new(Exit::Usage, what).hint(hint)
        })
    }

    fn deliveries(&self) -> RefCell<Deliveries> {
        RefCell::new(if self.check { Deliveries::in_pages() } else { Deliveries::default() })
    }

    /// The writers begin one after another, so that appends are spread evenly over time.
    fn writings(&self, padding: usize, window: Window) -> impl Iterator<Item = Writing> {
        let (now, interval) = (Instant::now(), Duration::from_secs_f64(1.0 / self.rate));
        (0..self.streams).map(move |stream| {
            let first = now + interval.mul_f64(stream as f64 / self.streams as f64);
            Writing { stream, first, interval, padding, until: window.until }
        })
    }
}

/// Settings of a writer.
#[derive(Debug, Clone, Copy)]
struct Writing {
    stream: usize,
    first: Instant,
    interval: Duration,
    padding: usize,
    until: Instant,
}

impl SharedState {
    /// Appends messages on schedule. Only acknowledged messages must be delivered. So a writer
    /// stops at its first failure, whose outcome is unknown.
    async fn write(self: Rc<Self>, mut connection: Connection, writing: Writing) {
        if let Err(error) = self.append_all(&mut connection, writing).await {
            self.tally.borrow_mut().failed(format_args!("the writer failed: {error}"));
        }
    }

    async fn append_all(&self, connection: &mut Connection, writing: Writing) -> io::Result<()> {
        let (pace, written) = (Timer::new()?, &self.written[writing.stream]);
        let mut due = writing.first;
        let padding = "x".repeat(writing.padding);
        while due < writing.until {
            pace.until(due).await?;
            let mark = Mark { sequence: written.get(), due: due - self.epoch };
            let body = format!("{{\"m\":\"{}{padding}\"}}", mark.text());
            self.append(connection, writing.stream, mark.sequence, body.as_bytes()).await?;
            written.set(written.get() + 1);
            self.append_latency.borrow_mut().record(due.elapsed());
            due += writing.interval;
        }
        sleep_until(writing.until + CLOSE_DELAY).await;
        Ok(())
    }

    async fn append(
        &self,
        connection: &mut Connection,
        stream: usize,
        sequence: u64,
        body: &[u8],
    ) -> io::Result<()> {
        if self.target.is_redis() {
            let reply = connection.command(&redis::xadd(&self.target.name(stream), body)).await?;
            return reply.entry_id().map(drop);
        }
        let (path, media_type) = (self.target.stream(stream), Content::Json.media_type());
        let request = self.target.with_body("POST", &path, media_type, body);
        let checker = self.checker.as_ref();
        let noted = checker.map(|checker| checker.append(stream, sequence));
        let (head, _) = connection.exchange(&request).await?;
        if let Some((checker, noted)) = checker.zip(noted) {
            checker.appended(&noted, &head);
        }
        if head.is_success() { Ok(()) } else { Err(head.unexpected()) }
    }

    /// Follows the stream, and reconnects when a response ends.
    async fn read(self: Rc<Self>, reader: usize) {
        let mut was_ready = false;
        loop {
            if let Err(error) = self.follow(reader, &mut was_ready).await {
                self.tally.borrow_mut().failed(error);
            }
            self.deliveries[reader].borrow_mut().break_off();
            self.reconnects.set(self.reconnects.get() + 1);
            sleep_until(Instant::now() + RECONNECT_DELAY).await;
        }
    }

    async fn follow(&self, reader: usize, was_ready: &mut bool) -> io::Result<()> {
        let mut connection = Connection::open(&self.target.endpoint, READER_BUFFER).await?;
        if self.target.is_redis() {
            // Redis does not confirm that a reader waits. It misses nothing: it begins at id 0.
            self.count_ready(was_ready);
            return self.follow_redis(reader, connection).await;
        }
        let stream = self.stream_of(reader);
        let offset = self.deliveries[reader].borrow().offset().unwrap_or("-1").to_owned();
        let path = format!("{}?offset={offset}&live=sse", self.target.stream(stream));
        connection.send(&self.target.request("GET", &path)).await?;
        let mut head = connection.head().await?;
        if head.status != 200 {
            return Err(head.unexpected());
        }
        self.count_ready(was_ready);
        while let Some(piece) = connection.piece(&mut head.framing).await? {
            let now = Instant::now();
            let mut deliveries = self.deliveries[reader].borrow_mut();
            deliveries.take(piece, |mark| self.count_delivery(mark, now));
            if let Some(checker) = &self.checker {
                for Page { from, to, messages } in deliveries.pages() {
                    let from = from.and_then(|from| from.parse().ok()).unwrap_or(0);
                    checker.read(stream, from, &to, &messages, now);
                }
            }
        }
        Ok(())
    }

    async fn follow_redis(&self, reader: usize, mut connection: Connection) -> io::Result<()> {
        let (name, deliveries) =
            (self.target.name(self.stream_of(reader)), &self.deliveries[reader]);
        loop {
            let read = redis::xread(&name, deliveries.borrow().offset().unwrap_or("0").as_bytes());
            let reply = connection.command(&read).await?;
            let now = Instant::now();
            for (id, message) in reply.entries()? {
                deliveries
                    .borrow_mut()
                    .take_entry(id, message, |mark| self.count_delivery(mark, now));
            }
        }
    }

    fn stream_of(&self, reader: usize) -> usize {
        reader % self.written.len()
    }

    fn count_ready(&self, was_ready: &mut bool) {
        if !std::mem::replace(was_ready, true) {
            self.ready.set(self.ready.get() + 1);
        }
    }

    fn count_delivery(&self, mark: Mark, now: Instant) {
        let due = self.epoch + mark.due;
        if due >= self.from.get() {
            self.tally.borrow_mut().succeeded(now.saturating_duration_since(due), 0);
        }
    }

    /// What each reader has received, and how many messages its stream has.
    fn readers(&self) -> impl Iterator<Item = (Ref<'_, Deliveries>, u64)> {
        let written = self.written.iter().cycle().map(Cell::get);
        self.deliveries.iter().map(RefCell::borrow).zip(written)
    }

    fn add_to(&self, report: &mut Report, elapsed: Duration) {
        let total = |count: &dyn Fn(&Deliveries) -> u64| -> u64 {
            self.deliveries.iter().map(|reader| count(&reader.borrow())).sum()
        };
        let delivered = self.tally.borrow().done();
        report.add("written", self.written.iter().map(Cell::get).sum::<u64>());
        report.add("deliveries", delivered);
        report.number("deliveries_per_s", per_second(delivered as f64, elapsed), 1);
        report.add("lost", self.readers().map(|(reader, all)| reader.lost(all)).sum::<u64>());
        report.add("doubled", total(&|reader| reader.doubled));
        report.add("reordered", total(&|reader| reader.reordered));
        report.add("reconnects", self.reconnects.get());
        report.latency(&self.tally.borrow().latency);
        report.number("append_p99_ms", self.append_latency.borrow().quantile_ms(0.99), 3);
    }
}
