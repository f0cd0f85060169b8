//! `/-/split`: moves buckets to a new cluster (`protocol.md` §30). The owner goes on by itself
//! after the response, in `run/splitting.rs`.

use std::sync::Arc;

use headwater_contract::{self as contract, MovedBucket, NewSplit, SplitStatus};
use headwater_core::ids::BucketId;
use headwater_core::invalid::{Invalid, code};
use headwater_core::json::bounded;
use headwater_core::refusal::Refusal;
use headwater_core::split::{BUCKETS_MAX, SplitStep};
use headwater_core::values::{Split, SplitPhase};
use headwater_engine::{Engine, SplitPlan, SplitProgress, SplitRequest};
use headwater_os::random;
use headwater_replication::split::RunningNode;
use headwater_store_client::{self as objects, StoreUrl};
use http::StatusCode;

use crate::api::Call;
use crate::common::blocking;
use crate::config::Config;
use crate::config::compared::split::{Comparison, note_on_forwarding};
use crate::http::bodies::SizeLimit;
use crate::http::{Failure, HandlerResult, respond};
use crate::node::OwnerHandle;
use crate::node::owner_handle::audit_log::RecordedRequest;

const BODY_MAX: SizeLimit = SizeLimit::fixed(1 << 20);

/// A valid request.
struct Request {
    split: SplitRequest,
    source: StoreUrl,
    target: StoreUrl,
    allows_weaker_access: bool,
    config: Arc<Config>,
}

/// A split that has passed all checks.
struct Checked {
    split: Split,
    new_nodes: Vec<RunningNode>,
    remarks: Remarks,
}

/// What the operator should know of the settings of the nodes.
#[derive(Default)]
struct Remarks {
    notes: Vec<String>,
    warning: Option<String>,
}

/// `GET /-/split`.
pub(crate) async fn status(owner: &OwnerHandle, config: &Config) -> HandlerResult {
    Ok(respond::json(StatusCode::OK, &describe(owner, config).await?))
}

async fn describe(owner: &OwnerHandle, config: &Config) -> Result<SplitStatus, Failure> {
    let (placement, progress) = (owner.engine.placement(), owner.engine.split_progress());
    let placement = placement.unwrap_or_default();
    owner.engine.log.after_whole_log(Ok(())).wait().await??;
    let (split, SplitProgress { done, total, error }) = (placement.open.as_ref(), progress);
    let buckets = split.into_iter().flat_map(|it| &it.buckets);
    let moved = placement.moved.iter().map(|(id, store)| MovedBucket {
        bucket_id: id.as_str().to_owned(),
        store: store.to_string(),
    });
    Ok(SplitStatus {
        store: config.store.durable_in.as_ref().map(ToString::to_string),
        phase: split.map(|it| match it.phase {
            SplitPhase::Copy => contract::SplitPhase::Copy,
            SplitPhase::Fence(_) => contract::SplitPhase::Fence,
            SplitPhase::Audit => contract::SplitPhase::Audit,
            SplitPhase::Drop => contract::SplitPhase::Drop,
            SplitPhase::Cancel => contract::SplitPhase::Cancel,
        }),
        source: split.map(|it| it.source.url.to_string()),
        target: split.map(|it| it.target.url.to_string()),
        buckets: buckets.map(|id| id.as_str().to_owned()).collect(),
        done,
        total,
        error,
        moved: moved.collect(),
        other_buckets_in: placement.received.as_ref().map(|it| it.source.to_string()),
        notes: Vec::new(),
        warning: None,
    })
}

/// `POST /-/split`. A repetition changes nothing, except that it can allow weaker access.
pub(crate) async fn begin(owner: &OwnerHandle, mut call: Call<'_>) -> HandlerResult {
    let request = read(&mut call).await?;
    // From here on, only a change gets a record.
    owner.recording(call.head);
    let engine = Arc::clone(&owner.engine);
    if engine.has_begun_split(&request.split) {
        let is_copying = engine.open_split().is_some_and(|open| open.phase == SplitPhase::Copy);
        if is_copying && request.allows_weaker_access {
            blocking::upload(move || record_consent(&engine, &request)).await??;
        }
        return accepted(owner, &call.app.config, Remarks::default()).await;
    }
    let recorded = RecordedRequest::shared(call.head);
    let begin = blocking::upload(move || {
        let Checked { split, remarks, .. } = check(&engine, &request)?;
        record_consent(&engine, &request)?;
        let recording = recorded.as_deref().and_then(RecordedRequest::recording);
        Ok::<_, Failure>((engine.begin_split(split, recording)?, remarks))
    });
    let (begun, remarks) = begin.await??;
    begun.wait().await??;
    accepted(owner, &call.app.config, remarks).await
}

/// `POST /-/split/plan`.
pub(crate) async fn plan(owner: &OwnerHandle, mut call: Call<'_>) -> HandlerResult {
    let (mut request, engine) = (read(&mut call).await?, Arc::clone(&owner.engine));
    // The plan lists the keys that would stop the split.
    request.split.duplicates_keys = true;
    let checked = blocking::upload(move || {
        let mut checked = check(&engine, &request)?;
        let old_nodes = engine.nodes_of(&request.split.source, &objects::connect)?;
        let note = note_on_forwarding(old_nodes.iter().chain(&checked.new_nodes));
        checked.remarks.notes.extend(note);
        Ok::<_, Refusal>(checked)
    });
    let Checked { split, remarks, .. } = checked.await??;
    let plan = owner.scan("", move |engine| engine.plan_split(&split)).await?;
    let SplitPlan { objects, bytes, streams, shared_keys, forks } = plan;
    let shared_keys = shared_keys.iter().map(ToString::to_string).collect();
    let Remarks { notes, warning } = remarks;
    let plan = contract::SplitPlan { objects, bytes, streams, shared_keys, forks, notes, warning };
    owner.engine.log.after_whole_log(Ok(())).wait().await??;
    Ok(respond::json(StatusCode::OK, &plan))
}

/// `DELETE /-/split`.
pub(crate) async fn cancel(owner: &OwnerHandle, call: Call<'_>) -> HandlerResult {
    owner.engine.step_split(SplitStep::Cancel, owner.recording(call.head))?.wait().await??;
    accepted(owner, &call.app.config, Remarks::default()).await
}

/// The status, with 202 while a split is open.
async fn accepted(owner: &OwnerHandle, config: &Config, remarks: Remarks) -> HandlerResult {
    let is_open = owner.engine.open_split().is_some();
    let Remarks { notes, warning } = remarks;
    let status = SplitStatus { notes, warning, ..describe(owner, config).await? };
    Ok(respond::json(if is_open { StatusCode::ACCEPTED } else { StatusCode::OK }, &status))
}

async fn read(Call { app, body, .. }: &mut Call<'_>) -> Result<Request, Failure> {
    let taken = app.bodies.take(body, BODY_MAX).await?;
    let body: NewSplit = bounded::from_slice(&taken.bytes).map_err(|_malformed| {
        invalid(
            "the body must be a JSON object with target and buckets, and may have duplicate_keys \
             and allow_weaker_access",
        )
    })?;
    let target: StoreUrl = body.target.parse().map_err(|why| invalid(format!("target: {why}")))?;
    if !(1..=BUCKETS_MAX).contains(&body.buckets.len()) {
        return Err(invalid(format!("buckets must have 1 to {BUCKETS_MAX} ids")));
    }
    let buckets =
        body.buckets.iter().map(|id| BucketId::parse(id).map_err(|bad| invalid(bad.rule)));
    let buckets = buckets.collect::<Result<_, _>>()?;
    let Some(source) = app.config.store.durable_in.clone() else {
        return Err(Refusal::split("the server has no --durable-in").into());
    };
    source.check_sibling(&target).map_err(Refusal::split)?;
    let split = SplitRequest {
        source: source.to_string(),
        target: target.to_string(),
        buckets,
        duplicates_keys: body.duplicate_keys,
    };
    let config = Arc::clone(&app.config);
    Ok(Request { split, source, target, allows_weaker_access: body.allow_weaker_access, config })
}

/// Runs all checks. It blocks on the store.
fn check(engine: &Engine, request: &Request) -> Result<Checked, Refusal> {
    let Request { source, target, config, .. } = request;
    let split = engine.check_split(&request.split, &objects::connect)?;
    let new_nodes = engine.nodes_of(&split.target.url, &objects::connect)?;
    let comparison = Comparison::new(config, &new_nodes, &split.buckets);
    if let Some(objection) = comparison.objection().filter(|_| !request.allows_weaker_access) {
        return Err(Refusal::split(objection));
    }
    let remarks = Remarks { notes: comparison.notes(), warning: comparison.weaknesses() };
    let probe = || {
        let (from, to) = (objects::connect(source)?, objects::connect(target)?);
        objects::probe_copy(&*from, &*to, target, random::id())
    };
    let cannot_copy = |error| Refusal::split(format!("the store cannot copy to {target}: {error}"));
    probe().map_err(cannot_copy)?;
    Ok(Checked { split, new_nodes, remarks })
}

fn record_consent(engine: &Engine, request: &Request) -> Result<(), Refusal> {
    let Request { split, allows_weaker_access, .. } = request;
    engine.allow_weaker_access(&split.target, *allows_weaker_access, &objects::connect)
}

fn invalid(detail: impl Into<String>) -> Failure {
    Invalid::new(code::INVALID_REQUEST, detail).into()
}
