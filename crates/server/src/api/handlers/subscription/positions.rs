//! Checks the offsets in an ack, a release or a seek against their streams.

use std::sync::Arc;

use headwater_core::ids::{Offset, StreamName, SubscriptionName};
use headwater_core::invalid::{Invalid, code};
use headwater_core::refusal::Refusal;
use headwater_core::stream::condition::check_incarnation;
use headwater_core::subscription::Position;
use headwater_core::wire::incarnation;
use headwater_engine::{DurableResult, Unlocated};

use super::or_refuse;
use crate::http::Failure;
use crate::http::response::blocking;
use crate::node::OwnerHandle;

/// The positions of an ack or a seek, and apart from them the streams that have another
/// incarnation than the client has named.
pub(super) async fn locate(
    owner: &OwnerHandle,
    name: &SubscriptionName,
    prepared: DurableResult<Unlocated>,
    incarnations: Vec<Option<String>>,
) -> Result<(Vec<Position>, Vec<StreamName>), Failure> {
    let all = locate_all(owner, name, prepared).await?;
    Ok(without_replaced(owner, all.into_iter().zip(incarnations)))
}

pub(super) async fn locate_all(
    owner: &OwnerHandle,
    name: &SubscriptionName,
    prepared: DurableResult<Unlocated>,
) -> Result<Vec<Position>, Failure> {
    let (unlocated, engine) = (prepared.wait().await??, Arc::clone(&owner.engine));
    Ok(if unlocated.needs_storage() {
        let tenant = owner.handle.tenant(name.bucket().as_str());
        blocking::read(tenant, unlocated, move |unlocated| {
            engine.subscriptions.locate(unlocated.clone())
        })
        .await?
        .0
    } else {
        engine.subscriptions.locate(unlocated)?
    })
}

/// Separates the positions whose names belong to another stream than the one named with them. An
/// earlier revision stays valid, since a redaction moves no offset.
pub(super) fn without_replaced(
    owner: &OwnerHandle,
    all: impl Iterator<Item = (Position, Option<String>)>,
) -> (Vec<Position>, Vec<StreamName>) {
    let (mut positions, mut replaced) = (Vec::new(), Vec::new());
    for (position, named) in all {
        let present = position.tail.as_ref().map(|tail| tail.stream);
        let is_present = |named: String| {
            incarnation::parse(&named, owner.handle.salt())
                .is_ok_and(|it| Some(it.stream) == present)
        };
        if named.is_none_or(is_present) {
            positions.push(position);
        } else {
            replaced.push(position.name);
        }
    }
    (positions, replaced)
}

/// Refuses a seek that names another revision than one of its streams has.
pub(super) fn check_revisions(
    owner: &OwnerHandle,
    positions: &[Position],
    incarnations: &[Option<String>],
) -> Result<(), Refusal> {
    for (position, named) in positions.iter().zip(incarnations) {
        if let Some((named, present)) = named.as_ref().zip(owner.engine.peek(&position.name)) {
            let named = incarnation::parse(named, owner.handle.salt())?;
            check_incarnation(Some(named), present.incarnation())?;
        }
    }
    Ok(())
}

/// Fails if one of `acks` would move a cursor, since success would suggest that it has.
pub(super) async fn refuse_acks_in_release(
    owner: &OwnerHandle,
    name: &SubscriptionName,
    acks: &[(StreamName, Offset)],
) -> Result<(), Failure> {
    if or_refuse(owner, owner.engine.subscriptions.would_advance(name, acks)).await? {
        let detail = "a release acknowledges nothing: send the acks to ack first";
        return or_refuse(owner, Err(Invalid::new(code::INVALID_REQUEST, detail).into())).await;
    }
    Ok(())
}
