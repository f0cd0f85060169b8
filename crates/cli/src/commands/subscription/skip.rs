//! `headwater subscription skip`.

use headwater_contract::{LinkedStream, SeekCursor, member};
use headwater_core::ids::Offset;
use headwater_core::subscription::AlarmChange;
use serde_json::Value;

use super::distance::Ruler;
use super::seek::move_cursors;
use super::show::report_discarded;
use super::stalls::{self, Active, Stall};
use super::target::Target;
use crate::client::page::{self, offset_number};
use crate::client::{Client, typed};
use crate::confirm;
use crate::failure::{Exit, Failure, Outcome};
use crate::output::screen::{Paint, Screen, printable, say};

/// Show the message that blocks a stream of a pool, and skip only that message.
///
/// It shows the first pending message, the error of its handler, and how many other streams fail.
/// It then asks for confirmation, so you can also use it just to look. The message stays in the
/// stream, and `headwater subscription seek` can replay it.
///
/// If the stream has no pending message and has failed at its alarm, it offers to clear that.
///
/// A handler that works from the stream's state still reads a skipped message. If its fold throws,
/// change the fold instead.
///
/// If a worker moves the cursor before the answer, nothing is skipped.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// The stream, named without the bucket [default: the only failing stream, if it is stuck].
    #[arg(long, value_name = "NAME")]
    stream: Option<String>,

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
  headwater subscription skip demo/mail
  headwater subscription skip demo/mail --stream order-7 --yes";

const STATE_HINT: &str = "a handler that works from the stream's state still reads a skipped \
    message; if its fold throws, change the fold to accept or ignore the message instead";

/// The most bytes of the message that are shown.
const SHOWN_BYTES_MAX: usize = 2_000;

/// The most streams that an error names as choices.
const CHOICES_MAX: usize = 10;

/// The first pending message of a stream.
struct Message {
    bytes: Vec<u8>,
    offset: Offset,
    next_offset: Offset,
    record: Value,
}

impl Message {
    fn preview(&self) -> String {
        let len = self.bytes.len();
        let text = String::from_utf8_lossy(&self.bytes[..len.min(SHOWN_BYTES_MAX)]);
        let rest =
            if len > SHOWN_BYTES_MAX { format!(" ... ({len} bytes)") } else { String::new() };
        format!("first pending message: {}{rest}", printable(&text))
    }
}

pub(super) fn run(args: &Args, screen: Screen) -> Outcome {
    let Args { target, .. } = args;
    let (client, active) = (Client::new(&target.server)?, Active::of(target)?);
    let name = args.stream.as_deref().map_or_else(|| only_failing(target, &active), Ok)?;
    let link = pending_link(target, &client, name)?;
    if args.stream.is_none() && !stalls::is_stuck(&link) {
        let what = format!("no stream of {target} is stuck at a message or an alarm");
        return Err(Failure::new(Exit::Conflict, what)
            .causes([format!("in {}, {}", link.path, stalls::doubt(&link))])
            .hint(format!("`{}` shows it all the same", stalls::skip_command(target, &link))));
    }
    if let Some(time) = stalls::only_alarm(&link) {
        if !matches!(Stall::of(&link), Some(Stall::Stuck | Stall::Failing | Stall::Failed)) {
            let what = format!("cannot skip in {}: it has no pending message", link.path);
            return Err(Failure::new(Exit::Conflict, what).causes([format!(
                "its alarm of {time} stays, since no handler has failed at it"
            )]));
        }
        explain(&link, &format!("alarm: {time}"), &active);
        return clear_alarm(args, &client, &link, screen);
    }
    let ruler = Ruler { client: &client, stream: target.stream(&link.path)?, link: &link };
    if ruler.cursor() == ruler.tail() {
        let what = format!("cannot skip in {}: it has no pending message", link.path);
        return Err(Failure::new(Exit::Conflict, what));
    }
    let message = first_pending(&ruler)?;
    explain(&link, &message.preview(), &active);
    screen.say_labelled(Paint::Hint, "hint:", STATE_HINT);
    confirm::require(&format!("skip 1 message of {}?", printable(&link.path)), args.yes)?;
    move_cursors(target, &[move_unless_changed(&link, message.next_offset.to_string())])?;
    say(format_args!("skipped 1 message of {}", printable(&link.path)));
    let fields = [
        ("stream", link.path.as_str().into()),
        ("record", message.record),
        ("offset", message.offset.to_string().into()),
        ("next_offset", message.next_offset.to_string().into()),
    ];
    screen.record(&fields, args.json)
}

fn clear_alarm(args: &Args, client: &Client, link: &LinkedStream, screen: Screen) -> Outcome {
    let (target, stream) = (&args.target, printable(&link.path));
    confirm::require(&format!("clear the alarm of {stream}?"), args.yes)?;
    // A worker that handles the alarm moves no cursor, so the seek would not notice it.
    if pending_link(target, client, &link.path)?.alarm_at_ms != link.alarm_at_ms {
        let what = format!("cannot clear the alarm of {}: it has changed meanwhile", link.path);
        return Err(Failure::new(Exit::Conflict, what));
    }
    let unmoved = move_unless_changed(link, link.acked_offset.clone());
    move_cursors(target, &[SeekCursor { alarm_at_ms: AlarmChange::Clear.member(), ..unmoved }])?;
    say(format_args!("cleared the alarm of {stream}"));
    let alarm = (member!(LinkedStream.alarm_at_ms), link.alarm_at_ms.flatten().into());
    screen.record(&[("stream", link.path.as_str().into()), alarm], args.json)
}

/// A seek to `offset` that fails unless the stream and its cursor are still those of `link`.
fn move_unless_changed(link: &LinkedStream, offset: String) -> SeekCursor {
    SeekCursor {
        stream: link.path.clone(),
        offset: Some(offset),
        expected_offset: Some(link.acked_offset.clone()),
        incarnation: link.incarnation.clone(),
        ..SeekCursor::default()
    }
}

fn only_failing<'a>(target: &Target, active: &'a Active) -> Result<&'a str, Failure> {
    let hint = format!("name one with --stream; `{} --active` lists them", target.command("show"));
    match &active.failing[..] {
        [only] if !active.has_more => Ok(&only.path),
        [] if !active.has_more => {
            Err(Failure::new(Exit::Conflict, format!("no stream of {target} is failing"))
                .hint("--stream names a stream, even one that has not failed"))
        }
        several => {
            let names = several.iter().take(CHOICES_MAX).map(|link| printable(&link.path));
            let what = format!("cannot tell which stream of {target} to skip in");
            let causes = names.map(|name| format!("{name} is failing"));
            Err(Failure::new(Exit::Usage, what).causes(causes).hint(hint))
        }
    }
}

/// Fails unless the subscription is a pool, on a server that checks `expected_offset`.
fn pending_link(target: &Target, client: &Client, name: &str) -> Result<LinkedStream, Failure> {
    let sent = target.link(client, name)?;
    let link: LinkedStream = typed::parse(&sent)?;
    if link.attempt.is_none() {
        return Err(Failure::new(Exit::Usage, format!("{target} is not a pool"))
            .hint("`headwater subscription seek` moves the cursors of any subscription"));
    }
    if link.has_pending && sent.get(member!(LinkedStream.pending_messages)).is_none() {
        return Err(Failure::new(Exit::Failed, format!("cannot skip in {target}"))
            .causes(["the server is older than 0.14.0, and could skip another message"])
            .hint("upgrade the server first"));
    }
    report_discarded(&sent);
    Ok(link)
}

fn first_pending(ruler: &Ruler<'_>) -> Result<Message, Failure> {
    let mut response = ruler.frames(ruler.cursor(), 1)?;
    let (frames, mut messages) = (response.bytes(page::PAGE_BYTES_MAX)?, Vec::new());
    page::each_frame(frames.as_slice(), response.on_lost(), |message| {
        messages.push(message.to_vec());
        Ok(())
    })?;
    let next_offset = offset_number(response.promised("stream-next-offset")?);
    let (Ok([bytes]), Some(next_offset)) = (<[_; 1]>::try_from(messages), next_offset) else {
        return Err(response.protocol_error("the server has not returned exactly one message"));
    };
    let (offset, record) = (Offset(ruler.cursor()), response.number("stream-record-start"));
    Ok(Message { bytes, offset, next_offset: Offset(next_offset), record })
}

/// Prints what an operator needs to decide whether the message or the alarm is to blame.
fn explain(link: &LinkedStream, preview: &str, active: &Active) {
    say(stalls::describe(link).unwrap_or_else(|| {
        let backlog = stalls::backlog(link).map(|backlog| format!("; {backlog}"));
        format!("{} has not failed{}", printable(&link.path), backlog.unwrap_or_default())
    }));
    say(format_args!("  {preview}"));
    say(stalls::doubt(link));
    let others = active.failing.iter().filter(|other| other.path != link.path).count();
    let bound = if active.has_more { "at least " } else { "" };
    let outage = format!("if the cause is an outage, this {} is good", stalls::obstacle(link));
    match others {
        0 if !active.has_more => say("no other stream is failing"),
        1 => say(format_args!("{bound}1 other stream is failing; {outage}")),
        _ => say(format_args!("{bound}{others} other streams are failing; {outage}")),
    }
}
