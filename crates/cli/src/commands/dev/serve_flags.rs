//! The flags that `dev` shares with `serve`, so that an application can be developed on the
//! behaviour that it meets in production.
//!
//! They are taken from the declarations of `serve`, and become a [`ServeArgs`]. Their variables
//! have no effect, because a shell may have them for `serve`.

use std::env;

use clap::builder::Resettable;
use clap::parser::ValueSource;
use clap::{ArgMatches, Command, FromArgMatches};
use headwater_server::config::Config;

use crate::config::{Setting, declared, flags_alone, settings, summary};
use crate::failure::{Exit, Failure};
use crate::settings::ServeArgs;

const KEYS: [&str; 3] = ["whole-reads", "state-offsets", "max-producers"];

/// The keys and values of the shared flags that the command line has.
#[derive(Debug)]
pub(super) struct ServeFlags(Vec<(String, String)>);

impl ServeFlags {
    /// What `serve` makes of these flags, without variables and without a file.
    pub(super) fn into_config(self) -> Result<Config, Failure> {
        let flags = self.0.iter().map(|(key, value)| format!("--{key}={value}"));
        let matches = flags_alone(declared()).try_get_matches_from(flags);
        let args = matches.and_then(|matches| ServeArgs::from_arg_matches(&matches));
        args.map(ServeArgs::into_config).map_err(|error| Failure::new(Exit::Usage, summary(&error)))
    }
}

pub(super) fn warn_of_variables() {
    for setting in shared_settings() {
        let variable = setting.variable();
        let key = setting.key();
        if env::var_os(variable).is_some() {
            tracing::warn!(
                "dev ignores {variable}, and takes this setting only as the flag --{key}"
            );
        }
    }
}

fn shared_settings() -> impl Iterator<Item = Setting> {
    settings().into_iter().filter(|setting| KEYS.contains(&setting.key()))
}

impl clap::Args for ServeFlags {
    fn augment_args(dev: Command) -> Command {
        let serve = flags_alone(declared());
        let flags = serve.get_arguments();
        let shared = flags.filter(|flag| flag.get_long().is_some_and(|key| KEYS.contains(&key)));
        // Each still has its position in the help of `serve`.
        dev.args(shared.map(|flag| flag.clone().display_order(Resettable::<usize>::Reset)))
    }

    fn augment_args_for_update(dev: Command) -> Command {
        Self::augment_args(dev)
    }
}

impl FromArgMatches for ServeFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut flags = Vec::new();
        for setting in shared_settings() {
            if matches.value_source(setting.id()) != Some(ValueSource::CommandLine) {
                continue;
            }
            for value in matches.get_raw(setting.id()).into_iter().flatten() {
                flags.push((setting.key().to_owned(), value.to_string_lossy().into_owned()));
            }
        }
        Ok(Self(flags))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}
