//! Accepts the flags of the connection before the command, as in `headwater --url URL ls`.
//!
//! They are not global flags of clap, since commands like `serve` have none, or another `--auth`.

use std::ffi::OsString;

use clap::{Args as _, Command};

use crate::client::server_args::ServerArgs;

/// Moves these flags behind the name of the innermost subcommand of `command`.
pub(crate) fn normalize(mut command: &Command, arguments: Vec<OsString>) -> Vec<OsString> {
    let connection = ServerArgs::augment_args(Command::new("connection"));
    let mut rest = arguments.into_iter();
    let (mut kept, mut moved) = (Vec::from_iter(rest.next()), Vec::new());
    while command.has_subcommands()
        && let Some(argument) = rest.next()
    {
        let text = argument.to_string_lossy().into_owned();
        let flag = text.strip_prefix("--").and_then(|flag| flag.split('=').next());
        let is_of = |command: &Command| {
            flag.is_some() && command.get_arguments().any(|known| known.get_long() == flag)
        };
        let is_moved = is_of(&connection) && !is_of(command);
        let list = if is_moved { &mut moved } else { &mut kept };
        list.push(argument);
        if let Some(inner) = command.find_subcommand(&text) {
            command = inner;
        } else if flag == Some("raw") {
            // It has no value.
        } else if !is_moved && flag != Some("color") {
            break;
        } else if !text.contains('=') {
            list.extend(rest.next());
        }
    }
    kept.into_iter().chain(moved).chain(rest).collect()
}
