//! Combines the settings: flags override the environment, which overrides the file, which overrides
//! the defaults.
//!
//! clap handles flags, environment and defaults. Settings of the file that neither flags nor the
//! environment set are added to the command line as flags, which is then parsed again. So clap
//! checks types, required and conflicting flags for the file, too. The defaults that depend on
//! other settings are added in the same way.

pub(crate) mod environment;
mod flag_order;
mod groups;

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::PathBuf;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::parser::ValueSource;
use clap::{ArgMatches, Command, CommandFactory as _, FromArgMatches as _};

use crate::commands::{Cli, Verb};
use crate::config::{
    CHECKED_FILE, Entry, FILE, File, Layered, Layers, Origin, Setting, settings, summary,
    with_answerable_switches, without_environment,
};
use crate::failure::{Exit, Failure};
use crate::output::screen::{ColorChoice, print, say, without_secrets};
use crate::settings::ServeArgs;
use crate::settings::computed::{self, Computed};

/// The parsed command line, without the file.
pub(crate) struct CommandLine {
    arguments: Vec<OsString>,
    matches: ArgMatches,
    owner: Owner,
}

/// Whose process this is.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Owner {
    Headwater,
    /// A program that embeds the server. Its environment and working directory have no settings.
    Host,
}

impl Owner {
    fn command(self) -> Command {
        match self {
            Self::Headwater => command(),
            Self::Host => command().mut_subcommand("serve", |serve| {
                without_environment(serve).disable_help_flag(true)
            }),
        }
    }
}

/// The arguments with the settings of the file, and the origin of each setting.
pub(crate) struct Configured {
    pub(crate) cli: Cli,
    pub(crate) layers: Layers,
}

impl CommandLine {
    /// Parses the command line. Ends the process on wrong usage or after printing help.
    pub(crate) fn parse(arguments: Vec<OsString>) -> Self {
        let command = command();
        let arguments = flag_order::normalize(&command, arguments);
        let matches = match command.try_get_matches_from(&arguments) {
            Ok(matches) => {
                if let Some(error) = directory_and_server(&matches) {
                    error.exit();
                }
                matches
            }
            Err(error) => without_needs(&arguments, &error).unwrap_or_else(|| {
                let error = naming_its_variable(error, &arguments);
                exit_without_secrets(&explaining_follow(error, &arguments))
            }),
        };
        Self { arguments, matches, owner: Owner::Headwater }
    }

    /// Parses the flags of an embedded server, as those of `serve`.
    pub(crate) fn of_embedded_server(flags: &[OsString]) -> Result<Self, Failure> {
        let owner = Owner::Host;
        let mut arguments = Vec::from(["headwater", "serve"].map(OsString::from));
        arguments.extend_from_slice(flags);
        let matches = match owner.command().try_get_matches_from(&arguments) {
            // The file may have the missing flag. If not, `with_file` fails.
            Err(error) if error.kind() == ErrorKind::MissingRequiredArgument => {
                owner.command().ignore_errors(true).try_get_matches_from(&arguments)
            }
            parsed => parsed,
        };
        Ok(Self { arguments, matches: matches.map_err(|error| refused(&error))?, owner })
    }

    pub(crate) fn color(&self) -> ColorChoice {
        *self.matches.get_one("color").expect("a flag with a default")
    }

    /// The listen address in the settings, if --url is not given.
    pub(crate) fn own_address(&self) -> Option<SocketAddr> {
        let (_, verb) = self.matches.subcommand()?;
        if verb.value_source("url") != Some(ValueSource::DefaultValue) {
            return None;
        }
        let arguments: Vec<OsString> = ["headwater", "serve"].map(OsString::from).into();
        let matches = command().try_get_matches_from(&arguments).ok()?;
        match (Self { arguments, matches, owner: self.owner }).with_file().ok()?.cli.verb {
            Verb::Serve(args) => Some(args.settings.into_config().listen),
            _ => None,
        }
    }

    /// Adds the settings of the file, if the command has settings. Never ends the process.
    pub(crate) fn with_file(&self) -> Result<Configured, Failure> {
        let Some(given) = settings_matches(&self.matches) else {
            return Ok(Configured { cli: cli(&self.matches)?, layers: Layers::default() });
        };
        let checked = given.try_get_one::<PathBuf>(CHECKED_FILE).ok().flatten();
        let named = checked.or_else(|| given.get_one(FILE));
        let file = match (named, self.owner) {
            (None, Owner::Host) => None,
            _ => File::find(named.map(PathBuf::as_path))?,
        };
        let entries = match &file {
            Some(file) => file.entries()?,
            None => Vec::new(),
        };
        let parse = |defaults: &[Computed]| {
            let matches = self.matches_with(given, file.as_ref(), &entries, defaults)?;
            let whole = settings_matches(&matches).expect("the verb is the same");
            let layers = Layers {
                settings: layered(given, whole, &entries),
                file: file.as_ref().map(|file| file.path().to_owned()),
            };
            let args = ServeArgs::from_arg_matches(whole).map_err(|error| refused(&error))?;
            Ok::<_, Failure>((Configured { cli: cli(&matches)?, layers }, args))
        };
        let (explicit, args) = parse(&[])?;
        let defaults = computed::defaults(&args.into_config(), |key| explicit.layers.is_given(key));
        if defaults.is_empty() { Ok(explicit) } else { Ok(parse(&defaults)?.0) }
    }

    fn matches_with(
        &self,
        given: &ArgMatches,
        file: Option<&File>,
        entries: &[Entry],
        defaults: &[Computed],
    ) -> Result<ArgMatches, Failure> {
        let mut arguments = self.arguments.clone();
        // There are no flags after a lone `--`.
        let end = arguments.iter().position(|argument| argument == "--");
        let end = end.unwrap_or(arguments.len());
        let known = settings();
        let id_of = |entry: &&Entry| {
            known.iter().find(|setting| setting.key() == entry.key).map(Setting::id)
        };
        let flags = entries
            .iter()
            .filter(|entry| id_of(entry).is_some_and(|id| !is_explicit(given, id)))
            .flat_map(Entry::flags)
            .chain(defaults.iter().map(Computed::to_string))
            .map(OsString::from);
        arguments.splice(end..end, flags.collect::<Vec<_>>());
        let parse = |arguments: &[OsString]| self.owner.command().try_get_matches_from(arguments);
        match (parse(&arguments), file) {
            (Ok(matches), _) => Ok(matches),
            // An error that also occurs without the file is not reported as an error of the file.
            (Err(error), Some(file)) if parse(&self.arguments).is_ok() => Err(file.clashes(&error)),
            (Err(error), _) => Err(naming_the_variables(&error, given)),
        }
    }
}

/// Error if `key create` has both a data directory and a server on the command line. A server from
/// the environment is ignored.
fn directory_and_server(matches: &ArgMatches) -> Option<clap::Error> {
    let create = matches.subcommand_matches("key")?.subcommand_matches("create")?;
    let is_typed = |id: &&str| create.value_source(id) == Some(ValueSource::CommandLine);
    let typed = ["url", "auth"].into_iter().find(is_typed).filter(|_| is_typed(&"data_dir"))?;
    let what = format!("the argument '--data-dir <DIR>' cannot be used with '--{typed}'");
    Some(command().error(ErrorKind::ArgumentConflict, what))
}

/// The clap command. Boolean settings accept `=false`.
fn command() -> Command {
    groups::with_grouped_help(Cli::command())
        .mut_subcommand("serve", with_answerable_switches)
        .mut_subcommand("config", |config| {
            config
                .mut_subcommand("show", with_answerable_switches)
                .mut_subcommand("check", with_answerable_switches)
        })
}

/// Parses `arguments` although a required flag is missing, since the file may contain it.
fn without_needs(arguments: &[OsString], error: &clap::Error) -> Option<ArgMatches> {
    if error.kind() != ErrorKind::MissingRequiredArgument {
        return None;
    }
    let matches = command().ignore_errors(true).try_get_matches_from(arguments).ok()?;
    settings_matches(&matches).is_some().then_some(matches)
}

/// Adds the environment variable that the invalid value comes from. clap names only the flag.
fn naming_its_variable(mut error: clap::Error, arguments: &[OsString]) -> clap::Error {
    let Some(ContextValue::String(flag)) = error.get(ContextKind::InvalidArg) else { return error };
    let name = |text: &str| text.split([' ', '=', '[']).next().map(str::to_owned);
    let flag = name(flag);
    let is_given = arguments.iter().any(|given| given.to_str().and_then(name) == flag);
    let known = settings();
    let setting = known.iter().find(|setting| {
        flag.as_deref().and_then(|flag| flag.strip_prefix("--")) == Some(setting.key())
    });
    if let (Some(setting), false) = (setting, is_given) {
        let tip = format!("{} in the environment has this value", setting.variable());
        let tip = ContextValue::StyledStrs(vec![tip.into()]);
        let _replaced = error.insert(ContextKind::Suggested, tip);
    }
    error
}

/// Replaces clap's tip for `tail -f`, which is to pass `-f` as the name of a stream.
fn explaining_follow(mut error: clap::Error, arguments: &[OsString]) -> clap::Error {
    let Some(ContextValue::String(flag)) = error.get(ContextKind::InvalidArg) else { return error };
    if !["-f", "-F", "--follow"].contains(&flag.as_str()) {
        return error;
    }
    let matches = command().ignore_errors(true).try_get_matches_from(arguments);
    if matches.is_ok_and(|matches| matches.subcommand_name() == Some("tail")) {
        let tip = format!("'tail' always follows the stream, so omit '{flag}'");
        let tip = ContextValue::StyledStrs(vec![tip.into()]);
        let _replaced = error.insert(ContextKind::Suggested, tip);
    }
    error
}

/// clap quotes the argument that it refuses, and its help shows the values of variables.
#[expect(clippy::exit, reason = "like `clap::Error::exit`, with another text")]
fn exit_without_secrets(error: &clap::Error) -> ! {
    let text = error.to_string();
    let shown = without_secrets(&text);
    if shown == text {
        error.exit();
    }
    if error.use_stderr() {
        say(shown.trim_end());
    } else {
        drop(print(shown.as_bytes()));
    }
    std::process::exit(error.exit_code())
}

/// Adds the variables that are set, if a flag is missing. clap does not say which setting needs it.
fn naming_the_variables(error: &clap::Error, given: &ArgMatches) -> Failure {
    let known = settings();
    let is_set = |it: &&Setting| given.value_source(it.id()) == Some(ValueSource::EnvVariable);
    let variables: Vec<&str> = known.iter().filter(is_set).map(Setting::variable).collect();
    if error.kind() != ErrorKind::MissingRequiredArgument || variables.is_empty() {
        return refused(error);
    }
    refused(error)
        .hint(format!("a setting in the environment may need it: {}", variables.join(", ")))
}

/// The matches of the command with settings: `serve`, `config show` or `config check`.
fn settings_matches(matches: &ArgMatches) -> Option<&ArgMatches> {
    match matches.subcommand()? {
        ("serve", serve) => Some(serve),
        ("config", config) => {
            ["show", "check"].iter().find_map(|verb| config.subcommand_matches(verb))
        }
        _ => None,
    }
}

fn is_explicit(given: &ArgMatches, id: &str) -> bool {
    matches!(given.value_source(id), Some(ValueSource::CommandLine | ValueSource::EnvVariable))
}

fn cli(matches: &ArgMatches) -> Result<Cli, Failure> {
    Cli::from_arg_matches(matches).map_err(|error| refused(&error))
}

/// Converts an error of clap about the command line.
fn refused(error: &clap::Error) -> Failure {
    Failure::new(Exit::Usage, summary(error))
}

/// Determines the origin of each setting. `given` has flags and environment, `whole` also has the
/// file and the computed defaults.
fn layered(given: &ArgMatches, whole: &ArgMatches, entries: &[Entry]) -> Vec<Layered> {
    let layer = |setting: Setting| {
        let line = entries.iter().find(|entry| entry.key == setting.key()).map(|entry| entry.line);
        let origin = match given.value_source(setting.id()) {
            Some(ValueSource::CommandLine) => Origin::Flag,
            Some(ValueSource::EnvVariable) => Origin::Environment,
            _ => line.map_or(Origin::Default, Origin::File),
        };
        let values = whole.get_raw(setting.id()).into_iter().flatten();
        let values = values.map(|value| value.to_string_lossy().into_owned()).collect();
        Layered { setting, values, origin }
    };
    settings().into_iter().map(layer).collect()
}
