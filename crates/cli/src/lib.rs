//! The `headwater` binary: server, client and tools for data directories.
//!
//! [`command_line`] parses the arguments, and each command has a file in [`commands`]. They share
//! [`settings`] (the flags of the server), [`config`] (its configuration file), [`client`]
//! (requests), [`copy`] (copies of whole streams), [`output`], and [`failure`] (error messages and
//! exit codes).

mod address;
mod answer;
mod client;
mod command_line;
mod commands;
mod config;
mod confirm;
mod copy;
mod failure;
mod input;
mod interrupt;
mod json;
mod output;
mod parallel;
mod platform;
mod settings;
mod source;
mod text;
mod units;

use std::process::ExitCode;

use command_line::{CommandLine, Configured, environment};
use output::screen::{self, ColorChoice, Screen};

/// Runs the command of this process. It is the only public item, and not meant for other programs.
pub fn main() -> ExitCode {
    platform::return_large_buffers();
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

/// Flushes the server's log when the process ends, also after a panic.
struct WrittenLog;

impl Drop for WrittenLog {
    fn drop(&mut self) {
        headwater_os::log::flush();
    }
}
