//! `headwater subscription seek`.

use clap::ArgGroup;
use headwater_contract::{LinkedStream, Seek, SeekCursor};
use http::Method;
use serde_json::json;

use super::target::{Selection, Target};
use crate::client::{retry, typed};
use crate::confirm;
use crate::failure::{Failure, Outcome};
use crate::output::screen::{Screen, say};

/// Move cursors back to replay messages, or forward to skip them.
///
/// This ends the current wake, or in a pool the leases of these streams. Asks for confirmation if
/// stdin is a terminal.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
#[command(group = ArgGroup::new("cursors").required(true))]
pub(crate) struct Args {
    /// Move the cursor of this stream, named without the bucket. Can be repeated.
    #[arg(long, value_name = "NAME", group = "cursors")]
    stream: Vec<String>,

    /// Move the cursors of all linked streams that exist.
    #[arg(long, group = "cursors")]
    all: bool,

    /// The new position: an offset, `oldest` or `now`.
    #[arg(long, value_name = "OFFSET", allow_hyphen_values = true)]
    offset: String,

    /// Do not ask for confirmation.
    #[arg(long, short)]
    yes: bool,

    /// Print one JSON object.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    target: Target,
}

const EXAMPLES: &str = "\
Examples:
  headwater subscription seek demo/mail --stream order-7 --offset 00000000000000000042
  headwater subscription seek demo/mail --all --offset oldest";

/// The server's limits for one request, with room for the rest of the body.
const CURSORS_MAX: usize = 1000;
const CURSORS_BYTES_MAX: usize = 255 * 1024;

pub(super) fn run(args: &Args, screen: Screen) -> Outcome {
    let Args { target, offset, .. } = args;
    let which = if args.all { "all streams".to_owned() } else { args.stream.join(", ") };
    confirm::ask(&format!("move {target} to {offset} on {which}?"), args.yes)?;
    let streams = if args.all { existing_streams(target)? } else { args.stream.clone() };
    let cursor = |stream| SeekCursor { stream, offset: Some(offset.clone()), ..Default::default() };
    let cursors: Vec<_> = streams.into_iter().map(cursor).collect();
    let longest =
        cursors.iter().map(|cursor| json!(cursor).to_string().len() + 1).max().unwrap_or(1);
    let mut moved = 0;
    for part in cursors.chunks((CURSORS_BYTES_MAX / longest).clamp(1, CURSORS_MAX)) {
        let body = || Some(json!(Seek { cursors: part.to_vec() }));
        let send = || target.send(Method::POST, "/seek", body(), "move the cursors of");
        retry::while_rate_limited(send).map_err(|failure| {
            say(format_args!("{moved} of {} cursors were moved", cursors.len()));
            with_hint(failure)
        })?;
        moved += part.len();
    }
    screen.record(&[("cursors", moved.into())], args.json)
}

fn existing_streams(target: &Target) -> Result<Vec<String>, Failure> {
    let mut streams = Vec::new();
    target.each_page_of_links(Selection::All, |links| {
        for link in links {
            let LinkedStream { path, incarnation, .. } = typed::parse(link)?;
            streams.extend(incarnation.is_some().then_some(path));
        }
        Ok(())
    })?;
    Ok(streams)
}

fn with_hint(failure: Failure) -> Failure {
    let hint = match failure.code() {
        Some("OFFSET_TRIMMED") => "--offset oldest replays all messages that are left",
        Some("INVALID_OFFSET" | "STREAM_NOT_FOUND") => {
            "`headwater subscription show --streams` lists the linked streams and their ends"
        }
        _ => return failure,
    };
    failure.hint(hint)
}
