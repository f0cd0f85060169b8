//! `headwater subscription seek`.

use clap::ArgGroup;
use headwater_contract::{LinkedStream, Seek, SeekCursor};
use headwater_core::position::OffsetToken;
use http::Method;
use serde_json::json;

use super::distance::{Count, Distance, Ruler};
use super::target::{Selection, Target};
use crate::client::{Client, retry, typed};
use crate::failure::{Exit, Failure, Outcome};
use crate::output::screen::{Screen, say};
use crate::{confirm, parallel};

/// Move cursors back to replay messages, or forward to skip them.
///
/// It says how many messages that replays and skips, and asks for confirmation. A cursor that a
/// worker moves before the answer is refused, so pause a busy subscription first. A seek ends the
/// current wake, or in a pool the leases of these streams. Their alarms stay.
///
/// To skip only the message that blocks a stream, use `headwater subscription skip`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
#[command(group = ArgGroup::new("cursors").required(true))]
#[command(group = ArgGroup::new("position").required(true))]
pub(crate) struct Args {
    /// Move the cursor of this stream, named without the bucket. Can be repeated.
    #[arg(long, value_name = "NAME", group = "cursors")]
    stream: Vec<String>,

    /// Move the cursors of all linked streams that exist.
    #[arg(long, group = "cursors")]
    all: bool,

    /// The new position: `oldest`, `now`, or an offset in bytes.
    #[arg(long, value_name = "OFFSET", allow_hyphen_values = true, group = "position")]
    offset: Option<String>,

    /// The new position in a JSON stream: the number of the next message to process, from 0.
    #[arg(long, value_name = "N", group = "position")]
    record: Option<u64>,

    /// Do not ask for confirmation. Required if stdin is not a terminal.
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
  headwater subscription seek demo/mail --stream order-7 --record 40
  headwater subscription seek demo/mail --all --offset oldest";

/// The server's limits for one request, with room for the rest of the body.
const CURSORS_MAX: usize = 1000;
const CURSORS_BYTES_MAX: usize = 255 * 1024;

/// How many streams are counted at a time.
const THREADS: usize = 8;

pub(super) fn run(args: &Args, screen: Screen) -> Outcome {
    let Args { target, .. } = args;
    let token = args.offset.as_deref().map(parse_offset).transpose()?;
    let client = Client::new(&target.server)?;
    let (mut cursors, mut distances) = (Vec::new(), Vec::new());
    let plan = |link: &LinkedStream| plan_move(args, token.as_ref(), &client, link);
    parallel::in_order(&links(args, &client)?, THREADS, plan, |_, planned| {
        let (cursor, distance) = planned.map_err(with_hint)?;
        cursors.push(cursor);
        distances.push(distance);
        Ok(())
    })?;
    let skipped: Count = distances.iter().map(|distance| distance.skipped).sum();
    let replayed: Count = distances.iter().map(|distance| distance.replayed).sum();
    let effect = match (skipped.messages, replayed.messages) {
        (0, 0) => "neither skips nor replays a message".to_owned(),
        (_, 0) => format!("skips {skipped}"),
        (0, _) => format!("replays {replayed}"),
        _ => format!("skips {skipped} and replays {replayed}"),
    };
    let streams = match &cursors[..] {
        [only] => only.stream.clone(),
        all => format!("{} streams", all.len()),
    };
    say(format_args!("this {effect} in {streams}"));
    confirm::require(&format!("move the cursors of {target}?"), args.yes)?;
    move_cursors(target, &cursors)?;
    screen.record(&[("cursors", cursors.len().into())], args.json)
}

fn parse_offset(text: &str) -> Result<OffsetToken, Failure> {
    let parsed = OffsetToken::check_own_form(text).and_then(|()| OffsetToken::parse(text));
    parsed.map_err(|why| Failure::new(Exit::Usage, "invalid --offset").causes([why.detail]))
}

fn links(args: &Args, client: &Client) -> Result<Vec<LinkedStream>, Failure> {
    let mut links: Vec<LinkedStream> = Vec::new();
    for name in &args.stream {
        links.push(typed::parse(&args.target.link(client, name)?)?);
    }
    if args.all {
        args.target.each_page_of_links(Selection::All, |page| {
            page.iter().try_for_each(|link| typed::parse(link).map(|link| links.push(link)))
        })?;
    }
    links.retain(|link| link.incarnation.is_some());
    links.sort_by(|first, second| first.path.cmp(&second.path));
    links.dedup_by(|first, second| first.path == second.path);
    Ok(links)
}

/// The cursor to send for a stream, and what it does.
fn plan_move(
    args: &Args,
    token: Option<&OffsetToken>,
    client: &Client,
    link: &LinkedStream,
) -> Result<(SeekCursor, Distance), Failure> {
    let ruler = Ruler { client, stream: args.target.stream(&link.path)?, link };
    let offset = token.map(|token| ruler.resolve(token)).transpose()?;
    let distance = match offset {
        Some(offset) => ruler.distance_to_offset(offset)?,
        None => ruler.distance_to_record(args.record.unwrap_or_default())?,
    };
    let as_given = SeekCursor {
        stream: link.path.clone(),
        offset: args.offset.clone(),
        record: args.record,
        expected_offset: None,
        incarnation: link.incarnation.clone(),
        alarm_at_ms: None,
    };
    // `--yes` confirms the command line, whatever workers do meanwhile. An answer confirms the
    // count.
    if args.yes {
        return Ok((as_given, distance));
    }
    let offset = offset.map(|offset| offset.to_string());
    Ok((
        SeekCursor { offset, expected_offset: Some(link.acked_offset.clone()), ..as_given },
        distance,
    ))
}

/// Sends the cursors in as few requests as the server allows. Each request is atomic.
pub(super) fn move_cursors(target: &Target, cursors: &[SeekCursor]) -> Outcome {
    let longest =
        cursors.iter().map(|cursor| json!(cursor).to_string().len() + 1).max().unwrap_or(1);
    let mut moved = 0;
    for part in cursors.chunks((CURSORS_BYTES_MAX / longest).clamp(1, CURSORS_MAX)) {
        let body = || Some(json!(Seek { cursors: part.to_vec() }));
        let send = || target.send(Method::POST, "/seek", body(), "move the cursors of");
        retry::while_rate_limited(send).map_err(|failure| {
            if moved > 0 {
                say(format_args!("{moved} of {} cursors were moved", cursors.len()));
            }
            with_hint(failure)
        })?;
        moved += part.len();
    }
    Ok(())
}

fn with_hint(failure: Failure) -> Failure {
    let hint = match failure.code() {
        Some("OFFSET_TRIMMED") => "--offset oldest replays all messages that are left",
        Some("OFFSET_MISMATCH") => {
            "the cursor has moved since it was shown, so run the command again; `headwater \
             subscription pause` stops the workers until `resume`"
        }
        Some("INVALID_OFFSET" | "STREAM_NOT_FOUND") => {
            "`headwater subscription show --streams` lists the linked streams and their ends"
        }
        _ => return failure,
    };
    failure.hint(hint)
}
