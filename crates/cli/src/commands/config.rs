//! `headwater config`: shows, checks and describes the server's settings.

use std::path::PathBuf;

use headwater_server::config::Config;

use crate::commands::serve::log_unmet_settings;
use crate::config::{File, Layers, PLACES, lowered, schema, show, template, unreadable_files};
use crate::failure::{Exit, Failure, Outcome};
use crate::output::screen::{print, say};
use crate::settings::{ServeArgs, level, logging};

/// Show, check and describe the server's settings.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = EXAMPLES)]
pub(crate) enum Verb {
    /// Print the settings that `serve` would use with these flags and this environment.
    ///
    /// The output is a configuration file without secrets. If the server would use a lower value,
    /// for example to fit --memory, a comment shows the effective value.
    #[command(after_help = SHOW_EXAMPLES)]
    Show(Box<Show>),
    /// Check a configuration file and print every mistake with its line.
    ///
    /// Exits with 0 if the file has no mistakes, and otherwise with 2. Prints the warnings that a
    /// server would log if it started with only this file, and what `defaults` would change. Warns
    /// of certificates and keys that this user cannot read. Starts no server and reads no data.
    #[command(after_help = "Example:\n  headwater config check /etc/headwater/config.toml")]
    Check(Check),
    /// Print the JSON Schema of the configuration file, for editors.
    #[command(after_help = "Example:\n  headwater config schema > headwater.schema.json")]
    Schema,
    /// Print a configuration file with every setting and its default, commented out.
    #[command(after_help = "Example:\n  headwater config default > headwater.toml")]
    Default,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Show {
    /// Print the origin of each value.
    #[arg(long)]
    origin: bool,

    /// Print one JSON object per line.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    settings: ServeArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Check {
    /// The file [default: headwater.toml or else /etc/headwater/config.toml].
    #[arg(env = "HEADWATER_CONFIG", value_name = "FILE")]
    file: Option<PathBuf>,
}

const EXAMPLES: &str = "\
Examples:
  headwater config default > headwater.toml
  headwater config check headwater.toml
  headwater config show --origin";

const SHOW_EXAMPLES: &str = "\
Members with --json: setting, value, origin (default, defaults, file, environment or flag), file,
line, variable, secret, and in_force if the server uses less than the value

Examples:
  headwater config show --origin
  headwater config show --config new.toml
  headwater config show --json | jq -r 'select(.origin != \"default\") | .setting'";

pub(crate) fn run(verb: Verb, layers: &Layers) -> Outcome {
    match verb {
        Verb::Show(args) => show(*args, layers),
        Verb::Check(check) => self::check(&check),
        Verb::Schema => print(format!("{:#}\n", schema::schema()).as_bytes()),
        Verb::Default => print(template::template().as_bytes()),
    }
}

fn show(args: Show, layers: &Layers) -> Outcome {
    let lowered = lowered(&layers.complete(args.settings.into_config()));
    let text = if args.json {
        show::json(layers, &lowered)
    } else {
        show::toml(layers, &lowered, args.origin)
    };
    print(text.as_bytes())
}

fn check(args: &Check) -> Outcome {
    let Some(file) = File::find(args.file.as_deref())? else {
        let [first, second] = PLACES;
        let what = format!("neither {first} nor {second} exists");
        return Err(
            Failure::new(Exit::Usage, what).hint("specify the file: headwater config check FILE")
        );
    };
    let entries = file.entries()?;
    let is_given = |key: &str| entries.iter().any(|entry| entry.key == key);
    let changes = file.check_together(&entries, &[])?.into_changes(is_given);
    let settings = file.check_together(&entries, &changes)?;
    if let Some(warning) = settings.root_key_warning() {
        say(format_args!("warning: {warning}"));
    }
    let config =
        Config { is_encoders_max_given: is_given("max-encoders"), ..settings.into_config() };
    logging::start_for_warnings();
    log_unmet_settings(&config, is_given);
    // The server may run as another user, or on another machine.
    for (key, path, error) in unreadable_files(&config) {
        say(format_args!("warning: cannot read {}, which {key} names: {error}", path.display()));
    }
    // Flags or the environment can add what the file lacks.
    if let Err(reason) = headwater_server::check_settings(&config) {
        say(format_args!("warning: the server does not start with this file alone: {reason}"));
    }
    say(format_args!("{}: no mistakes, {} settings", file.path().display(), entries.len()));
    if !is_given("defaults") {
        say(format_args!("note: {}", level::advice(&config, is_given)));
    }
    Ok(())
}
