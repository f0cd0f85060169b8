//! Sets the retention rule of a stream, or the default of a bucket (`protocol.md` §26).

use headwater_core::access::Action;
use headwater_core::command::Command;
use headwater_core::ids::BucketId;
use headwater_core::invalid::{Invalid, code};
use headwater_core::retention_rule::RetentionRule;
use headwater_core::wire::headers::{self as h, Fields};
use http::StatusCode;

use crate::api::App;
use crate::http::{HandlerResult, Head, Reply, StreamRef, respond};
use crate::node::OwnerHandle;

/// `PUT {stream}/retention-rule`.
pub(crate) async fn set(
    owner: &OwnerHandle,
    app: &App,
    head: &Head,
    stream_ref: StreamRef,
) -> HandlerResult {
    owner.handle.must_exist(&stream_ref).await?;
    let rule = requested(head)?;
    if rule.delete_after.is_some() {
        app.permissions(&owner.handle, head).require(Action::Delete, &stream_ref.name).await?;
    }
    let conditions = Fields::of(&head.headers).conditions(&stream_ref.name, owner.handle.salt())?;
    let command = Command::SetRule(stream_ref.name.clone(), rule);
    Ok(with_rule(owner.submit_to_stream(head, &stream_ref, command, conditions).await?, rule))
}

/// `PUT /-/retention-rule/{bucket}`.
pub(crate) async fn set_default(
    owner: &OwnerHandle,
    head: &Head,
    bucket: BucketId,
) -> HandlerResult {
    let rule = requested(head)?;
    owner.submit(head, &Command::SetDefaultRule(bucket, rule)).await?.wait().await?.receipt()??;
    Ok(with_rule(respond::status(StatusCode::NO_CONTENT), rule))
}

fn requested(head: &Head) -> Result<RetentionRule, Invalid> {
    Fields::of(&head.headers).retention_rule()?.ok_or_else(|| {
        let detail =
            "send the rule as a header: Stream-Retention: max-age=7d, or none to remove it";
        Invalid::new(code::INVALID_RETENTION_RULE, detail)
    })
}

fn with_rule(mut reply: Reply, rule: RetentionRule) -> Reply {
    respond::insert(reply.headers_mut(), h::STREAM_RETENTION, rule);
    reply
}
