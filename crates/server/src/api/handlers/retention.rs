//! `PUT {stream}/retention/{offset}` (`protocol.md` §17): discards history before an offset.

use headwater_core::command::{Target, TypedCommand};
use headwater_core::stream::condition::Conditions;
use headwater_core::stream::retention::Retain;
use headwater_core::wire::headers::{self as h, Fields};
use headwater_core::wire::query::boundary;
use headwater_engine::Outcome;
use http::StatusCode;

use crate::http::{Failure, HandlerResult, Head, StreamRef, respond};
use crate::node::OwnerHandle;
use crate::node::engine_handle::lookup::ATTEMPTS_MAX;

pub(crate) async fn retain(
    owner: &OwnerHandle,
    head: &Head,
    stream_ref: StreamRef,
    at: Option<String>,
) -> HandlerResult {
    let (target, conditions) = match read(head, &stream_ref, at.as_deref(), owner.handle.salt()) {
        Err(Failure::Refused(why)) => {
            // Each refusal names the current retention boundary, if there is one.
            return Err(match owner.engine.lookup(&stream_ref.name).wait().await? {
                Ok(metadata) => metadata.refuse_retention(why).into(),
                Err(_none) => why.into(),
            });
        }
        read => read?,
    };
    let mut retain = Retain {
        name: stream_ref.name.clone(),
        target,
        evidence: None,
        discarded_until: None,
        conditions,
    };
    for _ in 0..ATTEMPTS_MAX {
        let metadata = owner.handle.requested_stream(&stream_ref).await?;
        retain.conditions.incarnation.get_or_insert(metadata.incarnation());
        retain.evidence = owner.evidence(&metadata, target).await?;
        retain.discarded_until = owner.written_before(&metadata, target, retain.evidence).await;
        match owner.submit(head, &TypedCommand::retain(retain.clone())).await?.wait().await? {
            Outcome::Stale => {}
            Outcome::Refused(refusal) => return Err(refusal.into()),
            Outcome::Accepted(retained) => {
                let mut reply = respond::status(StatusCode::NO_CONTENT);
                respond::insert(reply.headers_mut(), h::STREAM_RETAINED_OFFSET, retained);
                owner.handle.set_incarnation(reply.headers_mut(), metadata.incarnation());
                return Ok(reply);
            }
        }
    }
    Err(Failure::unsettled())
}

fn read(
    head: &Head,
    stream_ref: &StreamRef,
    at: Option<&str>,
    salt: u64,
) -> Result<(Target, Conditions), Failure> {
    let target = boundary(at, head.uri.query())?;
    Ok((target, Fields::of(&head.headers).conditions(&stream_ref.name, salt)?))
}
