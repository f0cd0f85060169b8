//! `headwater bench document`: how many readers a second open a real document.

use std::io;
use std::path::PathBuf;
use std::rc::Rc;

use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::connection::{Connection, LARGE_BUFFER};
use crate::failure::{Exit, Failure};
use crate::load::{Content, at_least_one};
use crate::pages::{ReadHeaders, Reads};
use crate::progress::Progress;
use crate::report::{Report, per_second};
use crate::request_counts::SharedTally;
use crate::session::Session;
use crate::trace::{self, Edit, Trace};
use crate::window::Window;
use crate::{Common, seconds};

/// Measure how many readers per second can open a document (an extension of Headwater).
///
/// Publishes the history of a recorded editing session as a JSON snapshot, and appends its last
/// edits. The first response is checked against the recording. Later ones are only received, so
/// that the client is not the bottleneck.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// A sequential trace of ASCII text from github.com/josephg/editing-traces, uncompressed.
    #[arg(long, value_name = "FILE")]
    trace: PathBuf,

    /// Edits after the snapshot.
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = at_least_one)]
    messages: usize,

    /// Reading connections.
    #[arg(long, value_name = "N", default_value_t = 8, value_parser = at_least_one)]
    connections: usize,

    /// How long to read.
    #[arg(long, value_name = "SECONDS", default_value_t = 10.0, value_parser = crate::positive)]
    seconds: f64,

    /// Save the body of a response as it was sent, for a web server to compare with.
    #[arg(long, value_name = "FILE")]
    save: Option<PathBuf>,

    /// Write nothing, and read the saved body from this path of a web server.
    #[arg(long, value_name = "PATH")]
    static_path: Option<String>,

    #[command(flatten)]
    headers: ReadHeaders,

    #[command(flatten)]
    pub(crate) common: Common,
}

const EXAMPLES: &str = "\
Examples:
  headwater bench document --trace sveltecomponent.json
  headwater bench document --trace sveltecomponent.json --gzip --proxied";

pub(crate) async fn run(args: Args, session: &Session) -> Result<Report, Failure> {
    let trace = Trace::load(&args.trace)?;
    Session::make_room(args.connections)?;
    let path = match &args.static_path {
        Some(path) => path.clone(),
        None => write(session, &trace, args.messages).await?,
    };
    let mut connection = session.connect(LARGE_BUFFER).await?;
    let body =
        checked_body(&Reads::new(&session.target, args.headers), &path, &mut connection, &trace)
            .await
            .map_err(|error| Failure::because(Exit::Failed, "cannot read the document", &error))?;
    if let Some(file) = &args.save {
        std::fs::write(file, &body).map_err(|error| {
            Failure::because(Exit::Failed, format!("cannot write {}", file.display()), &error)
        })?;
    }

    let reads = Reads::new(&session.target, args.headers);
    let tally = SharedTally::default();
    let meter = session.meter()?;
    let from = Instant::now();
    let window = Window { from, until: from + seconds(args.seconds) };
    let mut workers = JoinSet::new();
    for _ in 0..args.connections {
        let connection = session.connect(LARGE_BUFFER).await?;
        let reading =
            read_until(window.until, Rc::clone(&reads), path.clone(), connection, tally.clone());
        workers.spawn_local(reading);
    }
    let bar = Progress::timed("open", window, &tally);
    session.finish(workers, None).await;
    let elapsed = from.elapsed();
    drop(bar);

    let tally = tally.borrow();
    tally.any_succeeded("read")?;
    let mut report = Report::new("document");
    report.add("edits", trace.txns.len());
    report.add("connections", args.connections);
    report.number("seconds", Some(elapsed.as_secs_f64()), 3);
    report.number("readers_per_s", per_second(tally.done() as f64, elapsed), 1);
    reads.add_to(&mut report, tally.done());
    report.latency(&tally.latency);
    tally.add_to(&mut report);
    report.extend(meter.report(tally.done(), 0));
    Ok(report)
}

/// Creates the document. Returns the path of its bootstrap.
async fn write(session: &Session, trace: &Trace, later_edits: usize) -> Result<String, Failure> {
    let history = |edits: &[Edit]| Ok(serde_json::to_vec(edits)?);
    let stream = trace.write(session, Some(later_edits), Content::Json, history).await?;
    Ok(session.target.part(&stream, "bootstrap"))
}

/// Checks that the bootstrap gives the text of the trace. Returns a body as it was sent.
async fn checked_body(
    reads: &Reads,
    path: &str,
    connection: &mut Connection,
    trace: &Trace,
) -> io::Result<Vec<u8>> {
    let mut body = Vec::new();
    reads.get(path, connection, |piece| body.extend_from_slice(piece)).await?;
    let (snapshot, later) = trace::parse_bootstrap(&body)?;
    let mut text = Vec::new();
    if !snapshot.is_empty() {
        trace::apply(&mut text, &serde_json::from_str::<Vec<Edit>>(snapshot)?)?;
    }
    trace::apply(&mut text, &later)?;
    if text != trace.end_content.as_bytes() {
        return Err(io::Error::other("the text differs from that of the trace"));
    }
    body.clear();
    reads.get_as_sent(path, connection, |piece| body.extend_from_slice(piece)).await?;
    Ok(body)
}

/// Reads at least once.
async fn read_until(
    until: Instant,
    reads: Rc<Reads>,
    path: String,
    mut connection: Connection,
    tally: SharedTally,
) {
    loop {
        let begun = Instant::now();
        match reads.get_as_sent(&path, &mut connection, |_| {}).await {
            Ok(_) => tally.borrow_mut().succeeded(begun.elapsed(), 0),
            Err(error) => return tally.borrow_mut().failed(error),
        }
        if Instant::now() >= until {
            return;
        }
    }
}
