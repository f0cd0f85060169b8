//! The commands. Each has a file with its arguments, its examples and its code.

mod append;
mod attrs;
mod audit;
mod backup;
mod bench;
mod bootstrap;
mod boundary;
mod bucket;
mod changes;
mod check;
mod close;
mod cluster;
mod config;
mod create;
mod delete;
mod dev;
mod export;
mod fork;
mod forks;
mod generate;
mod go_live;
mod head;
mod import;
mod info;
mod inspect;
mod key;
mod limits;
mod ls;
mod producers;
mod purge;
mod read;
mod redact;
mod restore_stream;
mod retain;
mod retention_rule;
pub(crate) mod serve;
mod snapshot;
mod stats;
mod subscription;
mod tail;
mod top;
mod torture;
mod usage;
mod verify;
mod whoami;

use std::net::SocketAddr;

use clap::{CommandFactory as _, Parser, Subcommand};

use crate::config::Layers;
use crate::failure::Outcome;
use crate::output::screen::{ColorChoice, Screen};

/// What `--version` prints after the name. The first line stays as programs parse it.
const LONG_VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), "\ncommit ", env!("BUILD_COMMIT"));

/// Server and client for durable streams over HTTP.
#[derive(Debug, Parser)]
#[command(name = "headwater", version, long_version = LONG_VERSION)]
#[command(after_help = AFTER_HELP, max_term_width = 100)]
pub(crate) struct Cli {
    /// When to use colour. `auto`: on a terminal, unless `NO_COLOR` is set.
    #[arg(long, global = true, value_name = "WHEN", default_value = "auto")]
    pub(crate) color: ColorChoice,

    /// Do not escape control characters in content and names when printing to a terminal.
    #[arg(long, global = true)]
    pub(crate) raw: bool,

    #[command(subcommand)]
    pub(crate) verb: Verb,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    Serve(Box<serve::Args>),
    Dev(dev::Args),
    #[command(subcommand)]
    Config(config::Verb),
    Check(check::Args),
    #[command(subcommand)]
    Bucket(bucket::Verb),
    #[command(subcommand)]
    Limits(limits::Verb),
    Usage(usage::Args),
    Create(create::Args),
    Append(append::Args),
    Read(read::Args),
    Tail(tail::Args),
    Head(head::Args),
    Info(info::Args),
    Boundary(boundary::Args),
    Producers(producers::Args),
    Close(close::Args),
    Delete(delete::Args),
    Fork(fork::Args),
    Forks(forks::Args),
    Ls(ls::Args),
    Changes(changes::Args),
    Top(top::Args),
    Stats(stats::Args),
    #[command(subcommand)]
    Snapshot(snapshot::Verb),
    Retain(retain::Args),
    RetentionRule(retention_rule::Args),
    Redact(redact::Args),
    Purge(purge::Args),
    Bootstrap(bootstrap::Args),
    #[command(subcommand)]
    Attrs(attrs::Verb),
    #[command(subcommand)]
    Subscription(subscription::Verb),
    #[command(subcommand)]
    Key(key::Verb),
    Link(key::LinkArgs),
    Whoami(whoami::Args),
    Audit(audit::Args),
    Import(import::Args),
    Export(export::Args),
    Bench(bench::Args),
    Verify(verify::Args),
    #[command(subcommand)]
    Inspect(inspect::Verb),
    Backup(backup::BackupArgs),
    Restore(backup::RestoreArgs),
    GoLive(go_live::Args),
    RestoreStream(restore_stream::Args),
    #[command(subcommand)]
    Cluster(cluster::Verb),
    #[command(subcommand)]
    Generate(generate::Verb),
    Torture(torture::Args),
}

const AFTER_HELP: &str = "\
Streams are named BUCKET/STREAM, /ds/BUCKET/STREAM or /v1/stream/PATH (base protocol). Write names
as they are: headwater percent-encodes them. --url and the other flags for the server can go
before or after the command.

Data goes to stdout, everything else to stderr. Terminals get aligned columns, pipes get all
columns separated by tabs. --json prints one JSON object per line.

Exit codes:
    0  success (even if the reader of stdout has exited)
    1  any other failure
    2  wrong usage or configuration
    3  not found or gone (404, 410); no match (redact)
    4  conflict or precondition failed (409, 412, a fenced producer)
    5  not authenticated or not allowed (401, 403)
    6  server unavailable (no connection, 408, 429, 502, 503, 504, 507), or stopped after a
       failed write or sync; object store unavailable
    7  damaged data
    8  done except for damaged data (backup --except-damaged, restore-stream)
  130  interrupted by Ctrl-C; 143 by SIGTERM, 129 by SIGHUP

Examples:
  headwater dev
  headwater create demo/hello --content-type 'text/plain; charset=utf-8' --data 'hi '
  headwater append demo/hello 'there'
  headwater read demo/hello
  STREAM_URL=https://streams.example.com headwater tail demo/hello";

pub(crate) fn run(
    verb: Verb,
    layers: &Layers,
    screen: Screen,
    own_address: impl FnOnce() -> Option<SocketAddr>,
) -> Outcome {
    match verb {
        Verb::Serve(args) => serve::run(*args, layers, screen),
        Verb::Dev(args) => dev::run(args, screen),
        Verb::Config(verb) => config::run(verb, layers),
        Verb::Check(args) => check::run(args, own_address()),
        Verb::Bucket(verb) => bucket::run(verb, screen),
        Verb::Limits(verb) => limits::run(&verb, screen),
        Verb::Usage(args) => usage::run(&args, screen),
        Verb::Create(args) => create::run(&args, screen),
        Verb::Append(args) => append::run(&args, screen),
        Verb::Read(args) => read::run(args),
        Verb::Tail(args) => tail::run(args),
        Verb::Head(args) => head::run(&args, screen),
        Verb::Info(args) => info::run(&args, screen),
        Verb::Boundary(args) => boundary::run(&args, screen),
        Verb::Producers(args) => producers::run(&args, screen),
        Verb::Close(args) => close::run(&args, screen),
        Verb::Delete(args) => delete::run(&args),
        Verb::Fork(args) => fork::run(&args, screen),
        Verb::Forks(args) => forks::run(&args, screen),
        Verb::Ls(args) => ls::run(&args, screen),
        Verb::Changes(args) => changes::run(&args, screen),
        Verb::Top(args) => top::run(&args, screen),
        Verb::Stats(args) => stats::run(&args, screen),
        Verb::Snapshot(verb) => snapshot::run(verb, screen),
        Verb::Retain(args) => retain::run(&args, screen),
        Verb::RetentionRule(args) => retention_rule::run(&args, screen),
        Verb::Redact(args) => redact::run(&args),
        Verb::Purge(args) => purge::run(&args, screen),
        Verb::Bootstrap(args) => bootstrap::run(&args),
        Verb::Attrs(verb) => attrs::run(verb),
        Verb::Subscription(verb) => subscription::run(verb, screen),
        Verb::Key(verb) => key::run(verb, screen),
        Verb::Link(args) => key::link(&args),
        Verb::Whoami(args) => whoami::run(&args, screen),
        Verb::Audit(args) => audit::run(&args, screen),
        Verb::Import(args) => import::run(&args, screen),
        Verb::Export(args) => export::run(&args, screen),
        Verb::Bench(args) => bench::run(args, screen),
        Verb::Verify(args) => verify::run(&args, screen),
        Verb::Inspect(verb) => inspect::run(&verb, screen),
        Verb::Backup(args) => backup::backup(&args, screen),
        Verb::Restore(args) => backup::restore(&args, screen),
        Verb::GoLive(args) => go_live::run(&args),
        Verb::RestoreStream(args) => restore_stream::run(&args, screen),
        Verb::Cluster(verb) => cluster::run(verb, screen),
        Verb::Generate(verb) => generate::run(verb, Cli::command()),
        Verb::Torture(args) => torture::run(&args, screen),
    }
}
