//! `headwater delete`: deletes streams.

use clap::builder::NonEmptyStringValueParser;

use crate::answer::TextStreams;
use crate::client::incarnation::Pin;
use crate::client::selection::{Name, Selection, prefix_needs_bucket};
use crate::client::server_args::ServerArgs;
use crate::client::{Client, delete};
use crate::confirm;
use crate::failure::{Exit, Failure, Outcome};
use crate::output::screen::say;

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
    let text_streams = match (&args.name, &args.prefix) {
        (Name::Stream(stream), None) => {
            let question = format!("delete {stream} and its data?");
            confirm::ask_about(&client, stream, &args.pin, &question, args.yes)?;
            let text_streams = TextStreams::of_chat(&client, stream);
            delete::one(&client, stream, &args.pin)?;
            say(format_args!("deleted {stream}"));
            text_streams
        }
        (Name::Namespace(namespace), Some(prefix)) => {
            let question = format!("delete all streams {namespace}/{prefix}* and their data?");
            confirm::ask(&question, args.yes)?;
            let selection = Selection::new(namespace, Some(prefix), &args.server.url);
            let text_streams = TextStreams::of_chats(&client, &selection, prefix);
            delete::all(&client, &selection)?;
            text_streams
        }
        (Name::Stream(_), Some(_)) => return Err(prefix_needs_bucket()),
        (Name::Namespace(_), None) => {
            return Err(Failure::new(
                Exit::Usage,
                "expected BUCKET/STREAM, or a bucket with --prefix",
            )
            .hint("`headwater bucket rm BUCKET --with-streams` deletes everything"));
        }
    };
    if let Some(text_streams) = text_streams {
        text_streams.say_not_deleted();
    }
    Ok(())
}
