//! The `headwater` binary: server, client and tools for data directories.
//!
//! Each command has a file with its arguments, its examples and its code. Shared parts: [`client`]
//! sends HTTP requests, [`failure`] maps errors to messages and exit codes, and [`screen`] writes
//! output. Data goes to stdout, all other text to stderr.

mod access;
mod address;
mod append;
mod args;
mod attrs;
mod backup;
mod batch;
mod bench;
mod bootstrap;
mod browsers;
mod bucket;
mod changes;
mod check;
mod client;
mod close;
mod cluster;
mod command_line;
mod config;
mod confirm;
mod create;
mod delete;
mod dev;
mod differences;
mod environment;
mod export;
mod failure;
mod flag_order;
mod fork;
mod generate;
mod head;
mod hint;
mod import;
mod incarnation;
mod input;
mod inspect;
mod interrupt;
mod json;
mod json_body;
mod key;
mod limits;
mod listing;
mod logging;
mod ls;
mod memory;
mod multipart;
mod object_store;
mod original;
mod point_in_time;
mod problem;
mod read;
mod receipt;
mod report;
mod restore_stream;
mod retain;
mod retention_rule;
mod retry;
mod screen;
mod selection;
mod serve;
mod server_args;
mod settings;
mod snapshot;
mod source;
mod stream_reader;
mod stream_writer;
mod subscription;
mod table;
mod tail;
mod text;
mod tls;
mod top;
mod torture;
mod transfer;
mod units;
mod verify;
mod webhooks;

use std::net::SocketAddr;
use std::process::ExitCode;

use args::{Cli, Verb};
use clap::CommandFactory as _;
use command_line::CommandLine;
use config::Layers;
use failure::Outcome;
use screen::{ColorChoice, Screen};

fn main() -> ExitCode {
    memory::give_large_buffers_back();
    if let Err(failure) = environment::tidy() {
        return failure.report(Screen::new(ColorChoice::Auto));
    }
    let _log = WrittenLog;
    let line = CommandLine::parse(std::env::args_os().collect());
    let screen = Screen::new(line.color());
    let own_address = || line.own_address();
    let outcome =
        line.with_file().and_then(|(cli, layers)| run(cli.verb, &layers, screen, own_address));
    match outcome.and(screen::end_line()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(screen),
    }
}

/// Flushes the server's log when the process ends, also after a panic.
struct WrittenLog;

impl Drop for WrittenLog {
    fn drop(&mut self) {
        headwater_server::log::flush();
    }
}

fn run(
    verb: Verb,
    layers: &Layers,
    screen: Screen,
    own_address: impl FnOnce() -> Option<SocketAddr>,
) -> Outcome {
    match verb {
        Verb::Serve(args) => serve::run(*args, layers, screen),
        Verb::Dev(args) => dev::run(args, screen),
        Verb::Config(args) => config::run(args, layers),
        Verb::Check(args) => check::run(args, own_address()),
        Verb::Bucket(args) => bucket::run(args, screen),
        Verb::Create(args) => create::run(&args, screen),
        Verb::Append(args) => append::run(&args, screen),
        Verb::Read(args) => read::run(&args),
        Verb::Tail(args) => tail::run(args),
        Verb::Head(args) => head::run(&args, screen),
        Verb::Close(args) => close::run(&args, screen),
        Verb::Delete(args) => delete::run(&args),
        Verb::Fork(args) => fork::run(&args, screen),
        Verb::Ls(args) => ls::run(&args, screen),
        Verb::Changes(args) => changes::run(&args, screen),
        Verb::Top(args) => top::run(&args, screen),
        Verb::Snapshot(args) => snapshot::run(args, screen),
        Verb::Retain(args) => retain::run(&args, screen),
        Verb::RetentionRule(args) => retention_rule::run(&args, screen),
        Verb::Bootstrap(args) => bootstrap::run(&args),
        Verb::Attrs(args) => attrs::run(args),
        Verb::Subscription(args) => subscription::run(args, screen),
        Verb::Key(args) => key::run(args, screen),
        Verb::Link(args) => key::link(&args),
        Verb::Import(args) => import::run(&args, screen),
        Verb::Export(args) => export::run(&args, screen),
        Verb::Bench(args) => bench::run(args, screen),
        Verb::Verify(args) => verify::run(&args, screen),
        Verb::Inspect(args) => inspect::run(&args, screen),
        Verb::Backup(args) => backup::backup(&args, screen),
        Verb::Restore(args) => backup::restore(&args, screen),
        Verb::RestoreStream(args) => restore_stream::run(&args, screen),
        Verb::Cluster(args) => cluster::run(args, screen),
        Verb::Generate(args) => generate::run(&args, Cli::command()),
        Verb::Torture(args) => torture::run(&args, screen),
    }
}
