//! `headwater config`: shows, checks and describes the server's settings.

use std::path::PathBuf;

use headwater_server::RunError;

use crate::commands::serve::{log_unmet_settings, stopped};
use crate::config::{
    CHECKED_FILE, Layers, Origin, PLACES, check_variables, lowered, schema, show, template,
    unreadable_files,
};
use crate::failure::{Exit, Failure, Outcome};
use crate::output::screen::{print, say};
use crate::settings::{ServeArgs, logging};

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
    /// Check that `serve` would start with this file, this environment and these flags.
    ///
    /// Prints every mistake in the file with its line, and the warnings that a server would log.
    /// Exits with 2 if the server would refuse its settings, or a restored or replicated data
    /// directory with them. Warns of named files that this user cannot read, but does not check
    /// their content. Starts no server and changes nothing.
    #[command(after_help = "Example:\n  headwater config check /etc/headwater/config.toml")]
    Check(Box<Check>),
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
    /// The file, like --config.
    #[arg(id = CHECKED_FILE, value_name = "FILE")]
    file: Option<PathBuf>,

    #[command(flatten)]
    settings: ServeArgs,
}

const EXAMPLES: &str = "\
Examples:
  headwater config default > headwater.toml
  headwater config check headwater.toml
  headwater config show --origin";

const SHOW_EXAMPLES: &str = "\
Members with --json: setting, value, origin (default, file, environment or flag), file,
line, variable, secret, and in_force if the server uses less than the value

Examples:
  headwater config show --origin
  headwater config show --config new.toml
  headwater config show --json | jq -r 'select(.origin != \"default\") | .setting'";

pub(crate) fn run(verb: Verb, layers: &Layers) -> Outcome {
    match verb {
        Verb::Show(args) => show(*args, layers),
        Verb::Check(check) => self::check(*check, layers),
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

fn check(args: Check, layers: &Layers) -> Outcome {
    check_variables(layers)?;
    let given = layers.settings.iter().filter(|it| it.origin != Origin::Default).count();
    if layers.file.is_none() && given == 0 {
        let [first, second] = PLACES;
        let what = format!("neither {first} nor {second} exists");
        return Err(
            Failure::new(Exit::Usage, what).hint("specify the file: headwater config check FILE")
        );
    }
    if let Some(warning) = args.settings.root_key_warning() {
        say(format_args!("warning: {warning}"));
    }
    let config = layers.complete(args.settings.into_config());
    logging::start_for_warnings();
    log_unmet_settings(&config, |key| layers.is_given(key));
    // The server may run as another user, or on another machine.
    for (key, path, error) in unreadable_files(&config) {
        say(format_args!("warning: cannot read {}, which {key} names: {error}", path.display()));
    }
    headwater_server::check_settings(&config).map_err(|reason| {
        Failure::new(Exit::Usage, "the server does not start with these settings")
            .causes([reason])
            .hint("if the server has further flags or variables, pass them to this command too")
    })?;
    match headwater_server::check_data_directory(&config) {
        Err(RunError::Open(error)) => {
            say(format_args!("warning: cannot check the data directory: {}", error.0));
        }
        checked => checked.map_err(|error| stopped(&error, &config))?,
    }
    let file = layers.file.as_ref().map(|file| format!("{}: ", file.display()));
    say(format_args!("{}no mistakes, {given} settings", file.unwrap_or_default()));
    Ok(())
}
