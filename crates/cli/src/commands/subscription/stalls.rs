//! The streams of a pool whose turns fail, in words for an operator.

use headwater_contract::{LinkedStream, member};
use headwater_core::ids::WallTime;
use headwater_core::lifetime::rfc3339;
use headwater_core::subscription::{EXPIRY_ERROR, is_failing};
use http::Method;
use serde_json::Value;

use super::distance::Count;
use super::target::Target;
use crate::client::typed;
use crate::failure::Failure;
use crate::failure::hint::shell;
use crate::output::screen::printable;

/// What the failed turns of a stream tell about it (`protocol.md`, "State of a pool"), in the order
/// of their urgency.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stall {
    /// Its first pending message, or else its alarm, has failed alone.
    Stuck,
    /// It has failed repeatedly, but nothing shows that this message or alarm is the cause.
    Failing,
    /// One turn has failed, at any message of a batch.
    Failed,
    /// Its handler has asked for a delay, for example behind a rate limit.
    Delayed,
    /// One lease has expired, as for all streams of a worker that dies.
    Abandoned,
}

impl Stall {
    /// `None` if no turn has failed since the last progress of the stream.
    pub(super) fn of(link: &LinkedStream) -> Option<Self> {
        let stalls = link.attempt?.checked_sub(1).filter(|stalls| *stalls > 0)?;
        let has_error = matches!(link.last_error, Some(Some(_)));
        Some(match (is_failing(stalls), has_expired(link)) {
            _ if link.retry_after_ms.flatten().is_some() => Self::Delayed,
            (false, true) => Self::Abandoned,
            (false, false) => Self::Failed,
            (true, false) if has_error && link.discarded.is_none() => Self::Stuck,
            (true, _) => Self::Failing,
        })
    }
}

/// The first page of the streams that are leased, have stalled or have a due alarm.
pub(super) struct Active {
    /// The links as the server has sent them, the most urgent ones first.
    pub(super) links: Vec<Value>,
    pub(super) failing: Vec<LinkedStream>,
    /// The number of streams that their handlers have delayed.
    pub(super) delayed: usize,
    pub(super) has_more: bool,
}

impl Active {
    pub(super) fn of(target: &Target) -> Result<Self, Failure> {
        let page = target.send(Method::GET, "?active=true", None, "show")?.json()?;
        let sent = page[member!(Subscription.streams)].as_array().into_iter().flatten();
        let parsed = sent.map(|link| Ok((link.clone(), typed::parse(link)?)));
        let mut all: Vec<(_, LinkedStream)> = parsed.collect::<Result<_, Failure>>()?;
        all.sort_by_key(|(_, link)| (Stall::of(link).is_none(), Stall::of(link)));
        let (links, mut failing): (Vec<_>, Vec<_>) = all.into_iter().unzip();
        let delayed = failing.iter().filter(|link| Stall::of(link) == Some(Stall::Delayed)).count();
        failing.retain(fails);
        Ok(Self { links, failing, delayed, has_more: page[member!(Page.has_more)] == true })
    }
}

/// Whether a stream has failed repeatedly.
fn fails(link: &LinkedStream) -> bool {
    matches!(Stall::of(link), Some(Stall::Stuck | Stall::Failing))
}

pub(super) fn is_stuck(link: &LinkedStream) -> bool {
    Stall::of(link) == Some(Stall::Stuck)
}

fn has_expired(link: &LinkedStream) -> bool {
    matches!(&link.last_error, Some(Some(error)) if error == EXPIRY_ERROR)
}

/// What a stream has to pass next.
pub(super) fn obstacle(link: &LinkedStream) -> &'static str {
    if link.has_pending { "message" } else { "alarm" }
}

/// Why the first pending message of a stream, or else its alarm, may be good.
pub(super) fn doubt(link: &LinkedStream) -> String {
    let reason = match Stall::of(link) {
        None => "no attempt has failed there",
        Some(Stall::Delayed) => "the handler has only asked for a delay",
        Some(Stall::Stuck) => "it has failed alone, but the handler or a service can be at fault",
        Some(_) if has_expired(link) => "a worker that crashes fails all its streams",
        Some(Stall::Failing) => "no error is known for it",
        Some(_) if link.has_pending => "any message of the failed batch can be the cause",
        Some(_) => "it has failed only once",
    };
    format!("this {} may be good: {reason}", obstacle(link))
}

/// Where, how often and why a stream has failed, on two lines. `None` if it has no stalls.
pub(super) fn describe(link: &LinkedStream) -> Option<String> {
    let stall = Stall::of(link)?;
    let state = match link.attempt?.saturating_sub(1) {
        _ if stall == Stall::Delayed => "is delayed by its handler".to_owned(),
        1 => "has failed once".to_owned(),
        stalls => format!("has failed {stalls} times"),
    };
    let place = if stall == Stall::Stuck { "at" } else { "in a batch from" };
    let at = link.acked_record.flatten().map(|record| format!(" {place} record {record}"));
    let at = at.or(only_alarm(link).map(|time| format!(" at its alarm of {time}")));
    let worker = text(link.last_worker.as_ref()).map(|it| format!(", last on the worker {it}"));
    let backlog = backlog(link).map(|backlog| format!("; {backlog}"));
    let [at, worker, backlog] = [at, worker, backlog].map(Option::unwrap_or_default);
    let error = text(link.last_error.as_ref());
    let error = error.as_deref().unwrap_or("none is known; the worker's log may have it");
    let stream = printable(&link.path);
    Some(format!("{stream} {state}{at}{worker}{backlog}\n  error: {error}"))
}

/// The time of the alarm of a stream that has no pending message.
pub(super) fn only_alarm(link: &LinkedStream) -> Option<String> {
    link.alarm_at_ms.flatten().filter(|_| !link.has_pending).map(|ms| rfc3339(WallTime(ms)))
}

/// How many messages of a stream are pending, and since when.
pub(super) fn backlog(link: &LinkedStream) -> Option<String> {
    let count = Count::exact(link.pending_messages.flatten()?);
    let since = text(link.pending_since.as_ref()).map(|since| format!(" since {since}"));
    Some(format!("{count} pending{}", since.unwrap_or_default()))
}

/// The command that shows and skips the first pending message of a stream.
pub(super) fn skip_command(target: &Target, link: &LinkedStream) -> String {
    printable(&format!("{} --stream={}", target.command("skip"), shell(&link.path)))
}

/// A nullable member of a link, which cannot control the terminal or begin a new line.
fn text(member: Option<&Option<String>>) -> Option<String> {
    member?.as_deref().map(printable)
}
