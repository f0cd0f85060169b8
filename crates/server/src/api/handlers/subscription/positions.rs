//! Checks the offsets in an ack, a release or a seek against their streams.

use std::sync::Arc;

use headwater_core::ids::{Offset, StreamName, SubscriptionName};
use headwater_core::invalid::{Invalid, code};
use headwater_core::subscription::Position;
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

/// Separates the positions whose streams have another incarnation than the one named with them.
pub(super) fn without_replaced(
    owner: &OwnerHandle,
    all: impl Iterator<Item = (Position, Option<String>)>,
) -> (Vec<Position>, Vec<StreamName>) {
    let (mut positions, mut replaced) = (Vec::new(), Vec::new());
    for (position, named) in all {
        let present = position.tail.as_ref().map(|tail| owner.handle.incarnation(tail.stream));
        if named.is_none_or(|named| present.is_some_and(|it| it.matches(&named))) {
            positions.push(position);
        } else {
            replaced.push(position.name);
        }
    }
    (positions, replaced)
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
