//! `PUT {stream}/retention/{offset}` (`protocol.md` §17): discards history before an offset.

use std::sync::Arc;

use headwater_core::command::{Command, Receipt, Target};
use headwater_core::stream::condition::Conditions;
use headwater_core::stream::retention::Retain;
use headwater_core::wire::headers::{self as h, Fields};
use headwater_core::wire::query::boundary;
use headwater_engine::Outcome;
use http::StatusCode;
use http::request::Parts;

use crate::http::response::respond::{self, Answer, Failure};
use crate::http::stream::lookup::ATTEMPTS_MAX;
use crate::http::{App, StreamRef};

pub(crate) async fn retain(
    app: &Arc<App>,
    head: &Parts,
    stream_ref: StreamRef,
    at: Option<String>,
) -> Answer {
    let (target, conditions) = match read(head, at.as_deref(), app.salt()) {
        Err(Failure::Refused(why)) => {
            // Each refusal names the current retention boundary, if there is one.
            return Err(match app.engine.lookup(&stream_ref.name).wait().await? {
                Ok(metadata) => metadata.refuse_retention(why).into(),
                Err(_none) => why.into(),
            });
        }
        read => read?,
    };
    let mut retain = Retain { name: stream_ref.name.clone(), target, evidence: None, conditions };
    for _ in 0..ATTEMPTS_MAX {
        let metadata = app.requested_stream(&stream_ref).await?;
        retain.conditions.incarnation.get_or_insert(metadata.id);
        retain.evidence = app.evidence(&metadata, target).await?;
        match app.submit(head, &Command::Retain(retain.clone()))?.wait().await? {
            Outcome::Stale => {}
            Outcome::Refused(refusal) => return Err(refusal.into()),
            Outcome::Accepted(Receipt::Retained { retained }) => {
                let mut reply = respond::status(StatusCode::NO_CONTENT);
                respond::insert(reply.headers_mut(), h::STREAM_RETAINED_OFFSET, retained);
                app.set_incarnation(reply.headers_mut(), metadata.id);
                return Ok(reply);
            }
            Outcome::Accepted(_) => unreachable!("a retention returns a retention receipt"),
        }
    }
    Err(Failure::unsettled())
}

fn read(head: &Parts, at: Option<&str>, salt: u64) -> Result<(Target, Conditions), Failure> {
    Ok((boundary(at, head.uri.query())?, Fields::of(&head.headers).conditions(salt)?))
}
