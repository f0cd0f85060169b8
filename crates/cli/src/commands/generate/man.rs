//! One man page for all commands, made from their help texts.

use std::collections::BTreeSet;

use clap::{Arg, Command};
use roff::{Roff, bold, line_break, roman};

/// The page in roff.
pub(super) fn page(program: Command) -> String {
    let mut program = program.disable_help_subcommand(true);
    program.build();
    let mut page = Page::default();
    let version = concat!("headwater ", env!("CARGO_PKG_VERSION"));
    page.roff.control("TH", ["HEADWATER", "1", "\"\"", version]);
    page.roff.control("nh", []).control("ad", ["l"]);
    let about = program.get_about().unwrap_or_default();
    page.roff.control("SH", ["NAME"]).text([roman(format!("headwater - {about}"))]);
    page.roff.control("SH", ["SYNOPSIS"]);
    page.usage(&mut program);
    page.roff.control("SH", ["DESCRIPTION"]);
    page.after_help(&program);
    page.roff.control("SH", ["OPTIONS"]);
    program.get_arguments().for_each(|argument| page.argument(argument));
    page.roff.control("SH", ["COMMANDS"]);
    program.get_subcommands_mut().for_each(|command| page.command(command));
    page.roff.render().chars().map(in_ascii).collect()
}

/// Formatters do not agree on the encoding of their input.
fn in_ascii(c: char) -> String {
    if c.is_ascii() { c.into() } else { format!("\\[u{:04X}]", u32::from(c)) }
}

#[derive(Default)]
struct Page {
    roff: Roff,
    /// The flags in groups that are already explained, by heading and name. Commands share groups.
    explained: BTreeSet<(String, String)>,
}

impl Page {
    fn command(&mut self, command: &mut Command) {
        self.roff.control("SS", command.get_bin_name());
        self.usage(command);
        let about = command.get_long_about().or(command.get_about()).unwrap_or_default();
        for paragraph in about.to_string().split("\n\n") {
            self.roff.control("PP", []).text([roman(paragraph)]);
        }
        self.arguments(command);
        self.after_help(command);
        command.get_subcommands_mut().for_each(|inner| self.command(inner));
    }

    fn usage(&mut self, command: &mut Command) {
        let usage = command.render_usage().to_string();
        self.roff.text([bold(usage.trim_start_matches("Usage: "))]);
    }

    fn arguments(&mut self, command: &Command) {
        let is_own =
            |arg: &&Arg| !arg.is_global_set() && !arg.is_hide_set() && arg.get_id() != "help";
        let mut repeated = Vec::new();
        for argument in command.get_arguments().filter(is_own) {
            if let Some((group, flag)) = argument.get_help_heading().zip(argument.get_long())
                && !self.explained.insert((group.to_owned(), flag.to_owned()))
            {
                repeated.push(format!("--{flag}"));
            } else {
                self.argument(argument);
            }
        }
        if !repeated.is_empty() {
            self.roff.control("PP", []).text([roman("As above: "), bold(repeated.join(", "))]);
        }
    }

    fn argument(&mut self, argument: &Arg) {
        let short = argument.get_short().map(|short| format!("-{short}, ")).unwrap_or_default();
        self.roff.control("TP", []).text([bold(format!("{short}{argument}"))]);
        let help = argument.get_long_help().or(argument.get_help()).unwrap_or_default();
        let mut text = vec![roman(help.to_string())];
        for (name, value) in details(argument).iter().filter(|(_, value)| !value.is_empty()) {
            text.extend([line_break(), roman(format!("{name}: {value}"))]);
        }
        self.roff.text(text);
    }

    /// Indented lines, such as examples, keep their line breaks.
    fn after_help(&mut self, command: &Command) {
        let Some(text) = command.get_after_help() else { return };
        for paragraph in text.to_string().split("\n\n") {
            self.roff.control("PP", []).text([roman(paragraph)]);
        }
    }
}

/// The possible values, the default and the environment variable. Each can be empty.
fn details(argument: &Arg) -> [(&'static str, String); 3] {
    let values = argument.get_possible_values();
    let values: Vec<_> = values.iter().map(clap::builder::PossibleValue::get_name).collect();
    let has_value = argument.get_action().takes_values();
    let defaults = argument.get_default_values().iter().filter(|_| has_value);
    let defaults: Vec<_> = defaults.map(|value| value.to_string_lossy()).collect();
    [
        ("Values", values.join(", ")),
        ("Default", defaults.join(", ")),
        ("Environment", argument.get_env().unwrap_or_default().display().to_string()),
    ]
}
