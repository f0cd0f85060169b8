//! The streams of a pool whose turns fail, in words for an operator.

use headwater_contract::{LinkedStream, member};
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
    /// The links as the server has sent them, those of failing streams first.
    pub(super) links: Vec<Value>,
    pub(super) failing: Vec<LinkedStream>,
    pub(super) has_more: bool,
}

impl Active {
    pub(super) fn of(target: &Target) -> Result<Self, Failure> {
        let page = target.send(Method::GET, "?active=true", None, "show")?.json()?;
        let mut links = page[member!(Subscription.streams)].as_array().cloned().unwrap_or_default();
        let fails = |link: &Value| fails_at(link[member!(LinkedStream.attempt)].as_u64());
        links.sort_by_key(|link| !fails(link));
        let failing = links.iter().take_while(|link| fails(link)).map(typed::parse);
        let failing = failing.collect::<Result<_, _>>()?;
        Ok(Self { links, failing, has_more: page[member!(Page.has_more)] == true })
    }
}

/// Whether a stream with this `attempt` has failed repeatedly.
pub(super) fn fails_at(attempt: Option<u64>) -> bool {
    attempt.is_some_and(|attempt| is_failing(attempt.saturating_sub(1)))
}

/// Where, how often and why a stream has failed, on two lines. `None` if it has no stalls.
pub(super) fn describe(link: &LinkedStream) -> Option<String> {
    let times = match link.attempt?.checked_sub(1)? {
        0 => return None,
        1 => "once".to_owned(),
        stalls => format!("{stalls} times"),
    };
    let at = link.acked_record.flatten().map(|record| format!(" at record {record}"));
    let worker = text(link.last_worker.as_ref()).map(|it| format!(", last on the worker {it}"));
    let backlog = backlog(link).map(|backlog| format!("; {backlog}"));
    let [at, worker, backlog] = [at, worker, backlog].map(Option::unwrap_or_default);
    let error = text(link.last_error.as_ref());
    let error = error.as_deref().unwrap_or("none is known; the worker's log may have it");
    let stream = printable(&link.path);
    Some(format!("{stream} has failed {times}{at}{worker}{backlog}\n  error: {error}"))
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
