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

/// The earlier names of crates, which filters may still use, and their current names.
const RENAMED: [(&str, &str); 6] = [
    ("headwater_history", "headwater_linearizability"),
    ("headwater_objects", "headwater_store_client"),
    ("headwater_offline", "headwater_offline_commands"),
    ("headwater_remote", "headwater_replication"),
    ("headwater_system", "headwater_os"),
    ("headwater_tools", "headwater_datadir"),
];

/// The earlier paths of the server's modules that log, and their current paths.
const MOVED: [(&str, &str); 14] = [
    ("audit_log", "node::audit_log"),
    ("certificates", "common::certificates"),
    ("cluster", "node::cluster"),
    ("descriptors", "config::descriptors"),
    ("engine_threads", "node::engine_threads"),
    ("http::dispatch", "pipeline"),
    ("http::forwarding", "dispatch::forward_moved"),
    ("http::handlers", "api::handlers"),
    ("http::proxy", "dispatch::proxy"),
    ("http::scope_streams", "node::permissions::scope_streams"),
    ("http::standby", "dispatch::standby"),
    ("http::uplink", "dispatch::uplink"),
    ("memory", "config::memory"),
    ("metrics", "common::metrics"),
];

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
    let mut current: Vec<_> = words.iter().map(|word| with_current_name(word)).collect();
    // Of two words for one module the later one counts, so the more specific word comes last.
    current.sort_by_key(|word| split_name(word).0.len());
    let moved = current.iter().flat_map(|word| for_moved_modules(word));
    let current = moved.chain(current.iter().cloned()).collect::<Vec<_>>().join(",");
    let problem = match (words.into_iter().find(|word| !is_known(word)), current.parse()) {
        (None, Ok(targets)) => return Ok(Filter(targets, text)),
        (Some(word), _) => format!("there is no level {word:?}"),
        (None, Err(error)) => error.to_string(),
    };
    Err(format!("{problem}; use error, warn, info, debug or trace"))
}

/// One word of a filter, with the current name of its crate.
fn with_current_name(word: &str) -> String {
    let (name, rest) = word.split_at(word.find([':', '=', '[']).unwrap_or(word.len()));
    let renamed = RENAMED.iter().find(|(earlier, _)| *earlier == name);
    format!("{}{rest}", renamed.map_or(name, |(_, current)| current))
}

/// The words that select what `word` selected before the server's modules were [`MOVED`].
fn for_moved_modules(word: &str) -> impl Iterator<Item = String> {
    const SERVER: &str = "headwater_server::";
    let (name, rest) = split_name(word);
    let module = name.strip_prefix(SERVER).filter(|module| !module.is_empty());
    MOVED.iter().filter_map(move |(earlier, current)| {
        // A filter selects each path that begins with its name.
        let module = module?;
        let child = module.strip_prefix(earlier).or(earlier.starts_with(module).then_some(""))?;
        Some(format!("{SERVER}{current}{child}{rest}"))
    })
}

/// The module path in a word of a filter, and the rest of the word.
fn split_name(word: &str) -> (&str, &str) {
    word.split_at(word.find(['=', '[']).unwrap_or(word.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_earlier_and_the_current_name_of_a_crate_select_its_modules() {
        for (earlier, current) in RENAMED {
            let folder = current.trim_start_matches("headwater_").replace('_', "-");
            let crates = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
            assert!(crates.join(folder).is_dir(), "{current} is no crate");
            for name in [earlier, current] {
                for word in [name.to_owned(), format!("{name}=debug"), format!("{name}::a=debug")] {
                    let Filter(targets, text) = filter(&format!("warn,{word}")).unwrap();
                    assert!(
                        targets.would_enable(&format!("{current}::a"), &Level::DEBUG),
                        "{word}"
                    );
                    assert!(!targets.would_enable("headwater_engine::a", &Level::INFO), "{word}");
                    assert_eq!(text, format!("warn,{word}"));
                }
            }
        }
    }

    #[test]
    fn the_earlier_path_of_a_module_selects_its_lines() {
        let source = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../server/src");
        for (earlier, current) in MOVED {
            let file = source.join(current.replace("::", "/")).with_extension("rs");
            assert!(file.is_file(), "{current} is no module");
            let logs = |text: &str, level| {
                let Filter(targets, _) = filter(&text.replace('~', "headwater_server::")).unwrap();
                assert!(!targets.would_enable("headwater_server::run", &Level::DEBUG), "{text}");
                targets.would_enable(&format!("headwater_server::{current}::a"), &level)
            };
            let parent = earlier.split("::").next().unwrap();
            for name in [earlier, current, parent, &earlier[..3], &format!("{earlier}::a")] {
                assert!(logs(&format!("~{name}"), Level::DEBUG), "{name}");
                assert!(logs(&format!("warn,~{name}=debug"), Level::DEBUG), "{name}");
                assert!(!logs(&format!("info,~{name}=off"), Level::ERROR), "{name}");
            }
            assert!(!logs(&format!("warn,~{earlier}::b=debug"), Level::INFO), "{earlier}");
            let (specific, general) = (format!("~{earlier}=debug"), &earlier[..3]);
            assert!(logs(&format!("{specific},~{general}=off"), Level::DEBUG), "{earlier}");
            assert!(logs(&format!("~{general}=off,{specific}"), Level::DEBUG), "{earlier}");
        }
    }
}
