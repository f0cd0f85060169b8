//! `headwater delete`: deletes streams.

use std::thread;

use clap::builder::NonEmptyStringValueParser;
use ureq::http::Method;

use crate::address::StreamAddress;
use crate::client::{CONNECTIONS_MAX, Client, Payload};
use crate::confirm;
use crate::failure::{Exit, Failure, Outcome, unless_missing};
use crate::incarnation::Pin;
use crate::retry;
use crate::screen::say;
use crate::selection::{Name, Selection, prefix_needs_bucket};
use crate::server_args::ServerArgs;

/// Delete a stream and its data, or all streams with a prefix.
///
/// Forks stay readable. Asks for confirmation if stdin is a terminal.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// BUCKET/STREAM, or a path under /v1/stream/ or /ds/. With --prefix: BUCKET or /v1/stream.
    #[arg(value_name = "STREAM")]
    name: Name,

    /// Delete all streams whose names have this prefix.
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    #[arg(conflicts_with = "incarnation")]
    prefix: Option<String>,

    /// Do not ask for confirmation.
    #[arg(long, short)]
    yes: bool,

    #[command(flatten)]
    pin: Pin,

    #[command(flatten)]
    server: ServerArgs,
}

const EXAMPLES: &str = "\
Examples:
  headwater delete demo/hello
  headwater delete demo --prefix tmp- --yes";

pub(crate) fn run(args: &Args) -> Outcome {
    let client = Client::new(&args.server)?;
    match (&args.name, &args.prefix) {
        (Name::Stream(stream), None) => {
            let question = format!("delete {stream} and its data?");
            confirm::ask_about(&client, stream, &args.pin, &question, args.yes)?;
            one(&client, stream, &args.pin)?;
            say(format_args!("deleted {stream}"));
            Ok(())
        }
        (Name::Namespace(namespace), Some(prefix)) => {
            let question = format!("delete all streams {namespace}/{prefix}* and their data?");
            confirm::ask(&question, args.yes)?;
            all(&client, &Selection::new(namespace, Some(prefix), &args.server.url))
        }
        (Name::Stream(_), Some(_)) => Err(prefix_needs_bucket()),
        (Name::Namespace(_), None) => {
            Err(Failure::new(Exit::Usage, "expected BUCKET/STREAM, or a bucket with --prefix")
                .hint("`headwater bucket rm BUCKET --with-streams` deletes everything".to_owned()))
        }
    }
}

pub(crate) fn one(client: &Client, stream: &StreamAddress, pin: &Pin) -> Outcome {
    let what = format!("delete {stream}");
    client
        .stream_call(Method::DELETE, stream.path(), stream, what)
        .pinned(pin)
        .send(Payload::none())
        .map(drop)
}

/// Deletes the selected streams, several at a time, so that they share the server's commits.
pub(crate) fn all(client: &Client, selection: &Selection) -> Outcome {
    let delete = |stream: &StreamAddress| {
        unless_missing(retry::while_rate_limited(|| one(client, stream, &Pin::default()))).map(drop)
    };
    let mut count = 0;
    selection.each_page(client, |streams| {
        count += streams.len();
        let parts = streams.chunks(streams.len().div_ceil(CONNECTIONS_MAX).max(1));
        thread::scope(|scope| {
            let threads: Vec<_> =
                parts.map(|part| scope.spawn(move || part.iter().try_for_each(delete))).collect();
            threads.into_iter().try_for_each(|thread| thread.join().expect("it does not panic"))
        })
    })?;
    say(format_args!("deleted {count} {}", if count == 1 { "stream" } else { "streams" }));
    Ok(())
}
