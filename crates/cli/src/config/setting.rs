//! Properties of a setting, read from the declaration of its flag.

use std::any::TypeId;
use std::net::SocketAddr;
use std::path::PathBuf;

use clap::builder::{OsStr, Resettable, Str};
use clap::{Arg, ArgAction, Args as _, Command};
use serde_json::Value;

use crate::settings::ServeArgs;
use crate::units::{DurationArg, SizeArg};

/// A setting. Its key in the configuration file is the long name of its flag.
#[derive(Debug)]
pub(crate) struct Setting(Arg);

/// The type of a setting's values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Kind {
    Switch,
    Count,
    Size,
    Duration,
    Address,
    Path,
    /// One of a few words.
    Choice(Vec<String>),
    /// Text, for some settings in a specific format.
    Text,
}

/// The command whose flags are the settings.
pub(crate) fn declared() -> Command {
    ServeArgs::augment_args(Command::new("headwater"))
}

/// All settings, in the order of the flags.
pub(crate) fn settings() -> Vec<Setting> {
    settings_of(declared())
}

/// The settings among the flags of `command`.
pub(crate) fn settings_of(command: Command) -> Vec<Setting> {
    let mut command = with_answerable_switches(command);
    // Derives properties such as the action from the declarations.
    command.build();
    command.get_arguments().filter(|arg| is_setting(arg)).cloned().map(Setting).collect()
}

/// `command` for the settings of a file: each is passed as a flag, and the environment is ignored.
pub(crate) fn flags_alone(command: Command) -> Command {
    without_environment(with_answerable_switches(command)).no_binary_name(true)
}

/// `command` with flags that no environment variable sets.
pub(crate) fn without_environment(command: Command) -> Command {
    command.mut_args(|arg| arg.env(Resettable::<OsStr>::Reset))
}

/// `command` with boolean flags that accept `=false`, as in `--must-exist=false`. Without that, a
/// flag could not override `true` in a file.
pub(crate) fn with_answerable_switches(command: Command) -> Command {
    command.mut_args(|arg| {
        if !is_setting(&arg) || !matches!(arg.get_action(), ArgAction::SetTrue) {
            return arg;
        }
        let help = arg.get_help().map(ToString::to_string).unwrap_or_default();
        let has_default = !arg.get_default_values().is_empty() || help.contains(DEFAULT_IN_WORDS);
        let arg = if has_default { arg } else { arg.default_value("false") };
        arg.action(ArgAction::Set)
            .num_args(0..=1)
            .require_equals(true)
            .default_missing_value("true")
            .value_name("true|false")
            .hide_possible_values(true)
    })
}

/// Each flag with an environment variable is a setting, except the path of the file.
fn is_setting(arg: &Arg) -> bool {
    arg.get_env().is_some() && arg.get_id() != FILE
}

/// The id of the flag that names the file.
pub(crate) const FILE: &str = "config";

/// The id of the argument that names it for `config check`.
pub(crate) const CHECKED_FILE: &str = "checked_file";

impl Setting {
    /// clap's id of the flag.
    pub(crate) fn id(&self) -> &str {
        self.0.get_id().as_str()
    }

    /// The key in the file. With two leading dashes, it is the flag.
    pub(crate) fn key(&self) -> &str {
        self.0.get_long().expect("a setting is a flag with a long name")
    }

    pub(crate) fn variable(&self) -> &str {
        self.0.get_env().and_then(|name| name.to_str()).expect("a setting has a variable, in ASCII")
    }

    pub(crate) fn heading(&self) -> &str {
        self.0.get_help_heading().unwrap_or("General")
    }

    /// The placeholder for a value in the help: `DURATION`.
    pub(crate) fn placeholder(&self) -> &str {
        self.0.get_value_names().and_then(<[Str]>::first).map_or("VALUE", Str::as_str)
    }

    /// Whether it accepts several values: an array in the file.
    pub(crate) fn is_list(&self) -> bool {
        matches!(self.0.get_action(), ArgAction::Append)
    }

    /// Whether it is a secret, which is never shown.
    pub(crate) fn is_secret(&self) -> bool {
        self.0.is_hide_env_values_set()
    }

    pub(crate) fn kind(&self) -> Kind {
        let parsed = self.0.get_value_parser().type_id();
        let numbers = [
            TypeId::of::<usize>(),
            TypeId::of::<u64>(),
            TypeId::of::<u32>(),
            TypeId::of::<u16>(),
            TypeId::of::<std::num::NonZeroU32>(),
        ];
        let choices = self.0.get_possible_values();
        if parsed == TypeId::of::<bool>() {
            Kind::Switch
        } else if !choices.is_empty() {
            Kind::Choice(choices.iter().map(|choice| choice.get_name().to_owned()).collect())
        } else if parsed == TypeId::of::<SizeArg>() {
            Kind::Size
        } else if parsed == TypeId::of::<DurationArg>() {
            Kind::Duration
        } else if parsed == TypeId::of::<SocketAddr>() {
            Kind::Address
        } else if parsed == TypeId::of::<PathBuf>() {
            Kind::Path
        } else if numbers.iter().any(|number| parsed == *number) {
            Kind::Count
        } else {
            Kind::Text
        }
    }

    /// The description, in complete sentences.
    pub(crate) fn help(&self) -> String {
        let mut help = self.whole_help();
        if let Some(words) = help.find(DEFAULT_IN_WORDS) {
            help.truncate(words);
        }
        if !help.ends_with('.') {
            help.push('.');
        }
        help
    }

    /// The default, as values of the flag. Empty if there is none.
    pub(crate) fn default(&self) -> Vec<String> {
        let values = self.0.get_default_values().iter();
        values.map(|value| value.to_string_lossy().into_owned()).collect()
    }

    /// The default in words, from `[default: …]` at the end of the help text.
    pub(crate) fn default_in_words(&self) -> Option<String> {
        let help = self.whole_help();
        let (_, words) = help.split_once(DEFAULT_IN_WORDS)?;
        Some(words.trim_end_matches(['.', ']']).to_owned())
    }

    fn whole_help(&self) -> String {
        let help = self.0.get_long_help().or(self.0.get_help()).expect("a setting has a help text");
        help.to_string().split_whitespace().collect::<Vec<_>>().join(" ")
    }

    /// `values` in the type of the JSON Schema. `None` if there is none, and it is not an array.
    pub(crate) fn json(&self, values: &[String]) -> Option<Value> {
        let kind = self.kind();
        let mut values = values.iter().map(|value| match kind {
            Kind::Switch | Kind::Count => value.parse().unwrap_or_else(|_| value.as_str().into()),
            _ => Value::from(value.as_str()),
        });
        if self.is_list() { Some(values.collect()) } else { values.next() }
    }

    /// Formats `values` for the file.
    pub(crate) fn toml(&self, values: &[String]) -> String {
        let kind = self.kind();
        let one = |value: &String| match kind {
            Kind::Switch | Kind::Count => value.clone(),
            _ => quoted(value),
        };
        if self.is_list() {
            return format!("[{}]", values.iter().map(one).collect::<Vec<_>>().join(", "));
        }
        values.iter().map(one).collect()
    }
}

impl Kind {
    /// Describes the type in error messages.
    pub(crate) fn describe(&self) -> String {
        match self {
            Self::Switch => "true or false".to_owned(),
            Self::Count => "a whole number".to_owned(),
            Self::Size => "a size: bytes, or a string like \"64MiB\"".to_owned(),
            Self::Duration => "a duration: a string like \"30s\"".to_owned(),
            Self::Address => "an address and a port: a string like \"127.0.0.1:4437\"".to_owned(),
            Self::Path => "a path: a string".to_owned(),
            Self::Choice(words) => {
                let words: Vec<String> = words.iter().map(|word| quoted(word)).collect();
                format!("one of {}", words.join(", "))
            }
            Self::Text => "a string".to_owned(),
        }
    }

    /// The type in one word.
    pub(crate) fn unit(&self) -> String {
        match self {
            Self::Switch => "true or false".to_owned(),
            Self::Count => "count".to_owned(),
            Self::Size => "size".to_owned(),
            Self::Duration => "duration".to_owned(),
            Self::Address => "address".to_owned(),
            Self::Path => "path".to_owned(),
            Self::Choice(words) => words.join(", "),
            Self::Text => "text".to_owned(),
        }
    }
}

/// `text` as a TOML string: JSON's escapes are TOML's too, but TOML takes no raw DEL.
pub(crate) fn quoted(text: &str) -> String {
    Value::from(text).to_string().replace('\u{7f}', "\\u007f")
}

const DEFAULT_IN_WORDS: &str = " [default: ";
