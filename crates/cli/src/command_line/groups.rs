//! Lists the commands in `--help` by task. clap can only list them under one heading.

use std::fmt::Write as _;

use clap::Command;

/// The headings, each with the names of its commands. The usual ones come first.
const GROUPS: [(&str, &str); 8] = [
    ("Everyday", "dev ls read tail append create head delete"),
    ("Stream", "info attrs close fork forks producers boundary changes subscription"),
    ("Snapshot and retention", "snapshot bootstrap retain retention-rule redact purge"),
    ("Bucket and access", "bucket limits usage key link whoami audit"),
    ("Server", "serve config check top stats cluster"),
    ("Backup and copy", "backup restore go-live restore-stream import export verify inspect"),
    ("Testing", "bench torture"),
    ("Other", "generate help"),
];

/// The list takes the place of the text before the help, so that clap wraps it.
const TEMPLATE: &str = "{about}\n\n{usage-heading} {usage}\n\n{before-help}";

pub(super) fn with_grouped_help(program: Command) -> Command {
    let (header, literal) = (program.get_styles().get_header(), program.get_styles().get_literal());
    let names = |(_, names): &(&str, &'static str)| names.split(' ');
    let width = GROUPS.iter().flat_map(names).map(str::len).max().unwrap_or(0);
    let mut list = String::new();
    for group in &GROUPS {
        write!(list, "\n\n{header}{} commands:{header:#}", group.0).expect("a string grows");
        for name in names(group) {
            // clap adds `help` later.
            let about = program.find_subcommand(name).and_then(Command::get_about);
            let about =
                about.map_or_else(|| "Print the help of a command".into(), ToString::to_string);
            write!(list, "\n  {literal}{name:width$}{literal:#}  {about}").expect("a string grows");
        }
    }
    let template = format!("{TEMPLATE}{header}Options:{header:#}\n{{options}}{{after-help}}");
    program.before_help(list.trim_start().to_owned()).help_template(template)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::commands::Cli;

    #[test]
    fn each_command_is_in_one_group() {
        let program = Cli::command();
        let mut commands: Vec<_> = program.get_subcommands().map(Command::get_name).collect();
        commands.push("help");
        let mut listed: Vec<_> = GROUPS.iter().flat_map(|(_, names)| names.split(' ')).collect();
        commands.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, commands);
    }
}
