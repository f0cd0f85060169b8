//! Settings and start of the server's log, which goes to stderr.

mod repeats;
mod safe_lines;

use derive_more::Display;
use headwater_os::log;
use tracing::level_filters::LevelFilter;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt as _};
use tracing_subscriber::util::SubscriberInitExt as _;

use self::repeats::{EventFields, Repeats};
use self::safe_lines::{SafeFields, SafeLines};
use crate::output::screen::{Screen, say};

/// Level and format of the log.
#[derive(Debug, clap::Args)]
pub(crate) struct LogArgs {
    /// Log level: error, warn, info, debug or trace. Per module: `info,headwater_storage=debug`.
    #[arg(
        long, env = "HEADWATER_LOG", value_name = "FILTER", default_value = "info",
        value_parser = filter
    )]
    log_level: Filter,

    /// Log format. `json` prints one object per line.
    #[arg(long, env = "HEADWATER_LOG_FORMAT", value_name = "FORMAT", default_value = "text")]
    log_format: Format,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Format {
    Text,
    Json,
}

/// Starts the log. A separate thread writes it to stderr.
pub(crate) fn start(args: &LogArgs, screen: Screen) {
    let filter = args.log_level.0.clone();
    let sink = log::start();
    let lines = tracing_subscriber::fmt()
        .with_max_level(Level::TRACE)
        // The library would print its own errors, and panic if printing fails.
        .log_internal_errors(false);
    match args.log_format {
        Format::Text => {
            let lines = lines.with_ansi(screen.stderr_colour()).fmt_fields(SafeFields);
            let lines = lines.with_writer(move || sink);
            lines.finish().with(filter).with(Repeats::start()).init();
        }
        Format::Json => {
            let lines = lines.json().flatten_event(true).with_span_list(false);
            let lines = lines.with_writer(move || SafeLines(sink));
            lines.finish().with(filter).with(Repeats::start()).init();
        }
    }
}

/// Prints the server's warnings like those of a command, and nothing else of its log.
pub(crate) fn start_for_warnings() {
    tracing_subscriber::registry().with(LevelFilter::WARN).with(Warnings).init();
}

struct Warnings;

impl<S: Subscriber> Layer<S> for Warnings {
    fn on_event(&self, event: &Event<'_>, _context: Context<'_, S>) {
        let mut fields = EventFields::default();
        event.record(&mut fields);
        say(format_args!("warning: {}", fields.message));
    }
}

/// The events to log, and the filter's text.
#[derive(Debug, Clone, Display)]
#[display("{_1}")]
struct Filter(Targets, String);

/// Parses a filter, such as `info,headwater_storage=debug`.
fn filter(text: &str) -> Result<Filter, String> {
    // A single word must be a level or a module of this program. Any other word would disable all
    // logging.
    let is_known = |word: &str| {
        word.contains('=') || word.starts_with("headwater") || word.parse::<LevelFilter>().is_ok()
    };
    let words = text.split(',').map(str::trim).filter(|word| !word.is_empty());
    let words: Vec<&str> = words.collect();
    if words.is_empty() {
        return Ok(Filter(Targets::new().with_default(Level::ERROR), String::new()));
    }
    let text = words.join(",");
    let problem = match (words.into_iter().find(|word| !is_known(word)), text.parse()) {
        (None, Ok(targets)) => return Ok(Filter(targets, text)),
        (Some(word), _) => format!("there is no level {word:?}"),
        (None, Err(error)) => error.to_string(),
    };
    Err(format!("{problem}; use error, warn, info, debug or trace"))
}
