//! The streams of a pool whose turns fail, in words for an operator.

use headwater_contract::{LinkedStream, member};
use headwater_core::ids::WallTime;
use headwater_core::lifetime::rfc3339;
use headwater_core::subscription::is_failing;
use http::Method;
use serde_json::Value;

use super::distance::Count;
use super::target::Target;
use crate::client::typed;
use crate::failure::Failure;
use crate::failure::hint::shell;
use crate::output::screen::printable;

/// The first page of the streams that are leased or have stalled.
pub(super) struct Active {
    /// The links as the server has sent them, those of failing streams first, and then those that
    /// their handlers have delayed.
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
        all.sort_by_key(|(_, link)| (!fails(link), !is_delayed(link)));
        let (links, mut failing): (Vec<_>, Vec<_>) = all.into_iter().unzip();
        let delayed = failing.iter().filter(|link| is_delayed(link)).count();
        failing.retain(fails);
        Ok(Self { links, failing, delayed, has_more: page[member!(Page.has_more)] == true })
    }
}

/// Whether a stream has failed repeatedly.
pub(super) fn fails(link: &LinkedStream) -> bool {
    !is_delayed(link) && link.attempt.is_some_and(|attempt| is_failing(attempt.saturating_sub(1)))
}

/// Whether the handler of a stream has asked for a delay, for example behind a rate limit.
fn is_delayed(link: &LinkedStream) -> bool {
    link.retry_after_ms.flatten().is_some()
}

/// Where, how often and why a stream has failed, on two lines. `None` if it has no stalls.
pub(super) fn describe(link: &LinkedStream) -> Option<String> {
    let state = match link.attempt?.checked_sub(1)? {
        0 => return None,
        _ if is_delayed(link) => "is delayed by its handler".to_owned(),
        1 => "has failed once".to_owned(),
        stalls => format!("has failed {stalls} times"),
    };
    let at = link.acked_record.flatten().map(|record| format!(" at record {record}"));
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
