//! The top-level command line. Each command declares its arguments in its own file.

use clap::{Parser, Subcommand};

use crate::screen::ColorChoice;
use crate::{
    append, attrs, backup, bench, bootstrap, bucket, changes, check, close, cluster, config,
    create, delete, dev, export, fork, generate, head, import, inspect, key, ls, read,
    restore_stream, retain, retention_rule, serve, snapshot, subscription, tail, top, torture,
    verify,
};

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

    #[command(subcommand)]
    pub(crate) verb: Verb,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    Serve(Box<serve::Args>),
    Dev(dev::Args),
    Config(config::Args),
    Check(check::Args),
    Bucket(bucket::Args),
    Create(create::Args),
    Append(append::Args),
    Read(read::Args),
    Tail(tail::Args),
    Head(head::Args),
    Close(close::Args),
    Delete(delete::Args),
    Fork(fork::Args),
    Ls(ls::Args),
    Changes(changes::Args),
    Top(top::Args),
    Snapshot(snapshot::Args),
    Retain(retain::Args),
    RetentionRule(retention_rule::Args),
    Bootstrap(bootstrap::Args),
    Attrs(attrs::Args),
    Subscription(subscription::Args),
    Key(key::Args),
    Link(key::LinkArgs),
    Import(import::Args),
    Export(export::Args),
    Bench(bench::Args),
    Verify(verify::Args),
    Inspect(inspect::Args),
    Backup(backup::BackupArgs),
    Restore(backup::RestoreArgs),
    RestoreStream(restore_stream::Args),
    Cluster(cluster::Args),
    Generate(generate::Args),
    Torture(torture::Args),
}

const AFTER_HELP: &str = "\
Streams are named BUCKET/STREAM, /ds/BUCKET/STREAM or /v1/stream/PATH (base protocol). Write names
as they are: headwater percent-encodes them. --url and the other flags for the server can stand
before or after the command.

Data goes to stdout, everything else to stderr. Terminals get aligned columns, pipes get all
columns separated by tabs. --json prints one JSON object per line.

Exit codes:
    0  success (also if the reader of stdout went away)
    1  any other failure
    2  wrong usage or configuration
    3  not found or gone (404, 410)
    4  conflict or precondition failed (409, 412, a fenced producer)
    5  not authenticated or not allowed (401, 403)
    6  server unavailable (no connection, 408, 429, 502, 503, 504, 507), or stopped after a
       failed write or sync; object store unavailable
    7  damaged data
    8  done except for damaged data (backup --except-damaged, restore-stream)
  130  interrupted

Examples:
  headwater dev
  headwater create demo/hello --content-type 'text/plain; charset=utf-8' --data 'hi '
  headwater append demo/hello 'there'
  headwater read demo/hello
  STREAM_URL=https://streams.example.com headwater tail demo/hello";
