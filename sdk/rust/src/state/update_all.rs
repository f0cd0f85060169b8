//! One command on several streams of a bucket.

use std::collections::HashSet;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;

use super::command::{Events, execute};
use super::handle_set::{Erased, HandleSet};
use super::participant::AnyState;
use crate::cancellation::Cancellation;
use crate::error::{HeadwaterError, Result};
use crate::lease::Lease;

/// The server's limit for one request.
const MAX_STREAMS: usize = 1000;

/// Decides on the states of several streams, and stores the events for all of them or for none.
///
/// `handles` is a [tuple, an array or a `Vec`](HandleSet) of handles from one client, for up to
/// 1,000 different streams of one bucket. `decide` gets their states in the same form, and returns
/// events for each stream. It refuses with an error or without any event. Events for only some
/// streams are an error, since the server cannot check that the other states are still current.
///
/// If a handle has a [lease](crate::AsyncBucket::with_lease), the append to all streams needs it.
///
/// Only the first stream keeps the `key`. So a duplicate has only the events of that stream. All
/// else is as in [`update`](super::AsyncStateHandle::update).
///
/// ```no_run
/// # use headwater_client::*;
/// # #[derive(Default, Clone, PartialEq, serde::Serialize, serde::Deserialize)]
/// # struct Balance(i64);
/// # impl State for Balance { type Event = i64; fn fold(&mut self, _: i64) {} }
/// # impl VersionedState for Balance { const STATE_NAME: &str = "b"; const VERSION: u64 = 1; }
/// # async fn run(accounts: AsyncStateCache<Balance>) -> Result<(), BoxError> {
/// let handles = [accounts.get("ada")?, accounts.get("bob")?];
/// let [payer, _] = update_all(handles, Some("transfer-7"), |[payer, _]| -> Result<_, BoxError> {
///     if payer.0 >= 80 { Ok([vec![-80], vec![80]]) } else { Err("no funds".into()) }
/// })
/// .await?;
/// println!("{} cents are left", payer.state.0);
/// # Ok(()) }
/// ```
pub async fn update_all<H: HandleSet, E: From<HeadwaterError>>(
    handles: H,
    key: Option<&str>,
    mut decide: impl FnMut(H::States) -> Result<H::Events, E>,
) -> Result<H::Updated, E> {
    let members = handles.erase();
    check_handles(&members)?;
    let count = members.len();
    let decide_on_any = |states: Vec<AnyState>| {
        let events = handles.encode(decide(handles.states(&mut states.into_iter()))?)?;
        check_events(&events, count)?;
        Ok(events)
    };
    let mut erased = Vec::new();
    let mut cancellations = FuturesUnordered::new();
    for member in &members {
        erased.push(member.handle);
        cancellations.extend(member.cancellation.map(Cancellation::cancelled));
    }
    let results: Result<_, E> = tokio::select! {
        biased;
        Some(()) = cancellations.next() => Err(HeadwaterError::Cancelled.into()),
        results = Box::pin(execute(&erased, key, decide_on_any)) => results,
    };
    Ok(handles.updated(&mut results?.into_iter())?)
}

fn check_handles(members: &[Erased<'_>]) -> Result<()> {
    let refuse = |problem: &str| Err(HeadwaterError::bad_argument(format!("update_all {problem}")));
    let Some(first) = members.first() else { return refuse("needs a handle") };
    if members.len() > MAX_STREAMS {
        return refuse(&format!("takes at most {MAX_STREAMS} handles"));
    }
    let first = first.handle.stream();
    let (mut names, mut leases) = (HashSet::new(), HashSet::new());
    for stream in members.iter().map(|member| member.handle.stream()) {
        if !stream.session.is_same(&first.session) {
            return refuse("needs handles of one client");
        }
        if stream.path.scope != first.path.scope {
            return refuse("needs streams of one bucket");
        }
        leases.extend(stream.lease.as_ref().map(Lease::as_str));
        if leases.len() > 1 {
            return refuse("takes at most one lease");
        }
        if !names.insert(&stream.path.name) {
            return refuse(&format!("has the stream {:?} twice", stream.path.name));
        }
    }
    Ok(())
}

fn check_events(events: &Events, streams: usize) -> Result<()> {
    let with_events = events.iter().filter(|events| !events.is_empty()).count();
    if with_events == 0 || (with_events == streams && events.len() == streams) {
        return Ok(());
    }
    Err(HeadwaterError::bad_argument(format!(
        "`decide` has to return events for each of the {streams} streams or for none, because the \
         server cannot check a stream that gets no event"
    )))
}
