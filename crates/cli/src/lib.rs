//! The Headwater server, to run inside a Rust program or its tests. Start with [`Server`].
//!
//! Clients use its URL, for example through the crate `headwater-client`.

// This crate is also the binary `headwater`. `command_line` parses the arguments, and each command
// has a file in `commands`. They share `settings` (the flags of the server), `config` (its
// configuration file), `client` (requests), `copy` (copies of whole streams), `output`, and
// `failure` (error messages and exit codes).

mod address;
mod answer;
mod client;
mod command_line;
mod commands;
mod config;
mod confirm;
mod copy;
mod embedded;
mod failure;
mod input;
mod interrupt;
mod json;
mod output;
mod parallel;
mod passwords;
mod platform;
mod rule;
mod settings;
mod source;
mod text;
mod units;

use std::process::ExitCode;

use command_line::{CommandLine, Configured, environment};
pub use embedded::{Error, Server};
use output::screen::{self, ColorChoice, Screen};

/// Runs the command of this process. It is not meant for other programs.
#[doc(hidden)]
pub fn main() -> ExitCode {
    headwater_server::own_process::claim();
    if let Err(failure) = environment::tidy() {
        return failure.report(Screen::new(ColorChoice::Auto));
    }
    let _log = WrittenLog;
    let line = CommandLine::parse(std::env::args_os().collect());
    let screen = Screen::new(line.color());
    let own_address = || line.own_address();
    let outcome = line.with_file().and_then(|Configured { cli, layers }| {
        if !cli.raw {
            screen::escape_on_terminal();
        }
        commands::run(cli.verb, &layers, screen, own_address)
    });
    match outcome.and(screen::end_line()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(screen),
    }
}

/// Flushes the server's log when the process ends, even after a panic.
struct WrittenLog;

impl Drop for WrittenLog {
    fn drop(&mut self) {
        headwater_os::log::flush();
    }
}
