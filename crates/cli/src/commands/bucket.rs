//! `headwater bucket`: create, list, show and remove buckets.

use headwater_contract::{member, members};
use serde_json::Value;

use crate::address::bucket_name;
use crate::client::selection::{Namespace, Selection};
use crate::client::server_args::{RecordArgs, ServerArgs, TableArgs};
use crate::client::{Client, bucket, delete, retry, typed};
use crate::commands::ls;
use crate::confirm;
use crate::failure::Outcome;
use crate::output::screen::{Screen, say};
use crate::output::table::{Column, Kind, Table};
use crate::rule;

/// Create, list, show and remove buckets.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = EXAMPLES)]
pub(crate) enum Verb {
    /// Create a bucket.
    #[command(after_help = "Example:\n  headwater bucket create demo")]
    Create(Create),
    /// List the buckets.
    #[command(after_help = "Example:\n  headwater bucket ls --prefix team-")]
    Ls(List),
    /// Show a bucket.
    #[command(after_help = "Example:\n  headwater bucket show demo --json")]
    Show(One),
    /// Remove a bucket and its subscriptions.
    #[command(after_help = "Example:\n  headwater bucket rm demo --yes")]
    Rm(Remove),
}

#[derive(Debug, clap::Args)]
pub(crate) struct Create {
    /// Default retention rule for its streams, like max-age=7d; see `headwater retention-rule`.
    #[arg(long, value_name = "RULE")]
    retention: Option<String>,

    #[command(flatten)]
    one: One,
}

#[derive(Debug, clap::Args)]
pub(crate) struct One {
    /// Bucket name: 4 to 64 characters of a-z, 0-9, _ and -.
    #[arg(value_parser = bucket_name)]
    bucket: String,

    #[command(flatten)]
    common: RecordArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct List {
    /// List only names with this prefix.
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,

    /// Print the bytes that each bucket holds, instead of its creation time and retention rule.
    #[arg(long)]
    bytes: bool,

    #[command(flatten)]
    common: TableArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Remove {
    /// The bucket to remove.
    #[arg(value_parser = bucket_name)]
    bucket: String,

    /// Also delete its streams. Without this flag, the bucket has to be empty.
    #[arg(long)]
    with_streams: bool,

    /// Do not ask for confirmation.
    #[arg(long, short)]
    yes: bool,

    #[command(flatten)]
    server: ServerArgs,
}

const EXAMPLES: &str = "\
Examples:
  headwater bucket create demo
  headwater bucket ls";

const SIZES: &[Column] = &[
    Column::new(member!(Bucket.bucket_id), Kind::Text),
    Column::new(member!(Bucket.streams), Kind::Number),
    Column::new(member!(Bucket.bytes), Kind::Number),
];

pub(crate) fn run(verb: Verb, screen: Screen) -> Outcome {
    match verb {
        Verb::Create(Create { retention, one }) => {
            let client = Client::new(&one.common.server)?;
            let created = bucket::create(&client, &one.bucket, retention.as_deref())?;
            rule::report(retention.as_deref());
            print(&created, screen, &one.common)
        }
        Verb::Show(One { bucket, common }) => {
            print(&bucket::get(&Client::new(&common.server)?, &bucket)?, screen, &common)
        }
        Verb::Ls(args) => {
            let client = Client::new(&args.common.server)?;
            let columns = if args.bytes { SIZES } else { ls::BUCKETS };
            ls::buckets(&client)
                .query_if("bytes", args.bytes.then_some("true"))
                .query_if("prefix", args.prefix)
                .print_pages(
                    member!(BucketListing.buckets),
                    Table::new(columns, screen, args.common.json),
                )
        }
        Verb::Rm(args) => remove(args),
    }
}

fn remove(args: Remove) -> Outcome {
    let Remove { bucket, with_streams, yes, mut server } = args;
    let more = if with_streams { " with all its streams and their data" } else { "" };
    confirm::ask(&format!("remove bucket {bucket}{more}?"), yes)?;
    server.url = server.url.with_buckets();
    let client = Client::new(&server)?;
    let remove = || retry::while_rate_limited(|| bucket::remove(&client, &bucket));
    // The first attempt shows that the credential may remove the bucket, before any stream is gone.
    match remove() {
        Err(failure) if with_streams && failure.is_conflict() => {
            let streams = Selection::new(&Namespace::Bucket(bucket.clone()), None, &server.url);
            delete::all(&client, &streams)?;
            remove().map_err(|failure| match failure.code() {
                Some("BUCKET_NOT_EMPTY") => failure
                    .hint("delete the forks in other buckets, stop the writers, and try again"),
                _ => failure,
            })?;
        }
        removed => removed?,
    }
    say(format_args!("removed bucket {bucket}"));
    Ok(())
}

fn print(bucket: &Value, screen: Screen, args: &RecordArgs) -> Outcome {
    let names = members!(Bucket { bucket_id, streams, created_at_ms, retention_rule });
    screen.record(&typed::select(bucket, names), args.json)
}
