//! Wakes as workers get them (`protocol.md` §25): their JSON, their tokens, and the signed webhook
//! requests that carry them.

mod cause;
mod connections;
mod connector;
mod resolver;
mod response;
pub(crate) mod signing;
pub(crate) mod token;
pub(crate) mod webhook;

use headwater_contract::{DiscardedRange, LinkedStream};
use headwater_core::ids::Offset;
use headwater_core::subscription::{Link, LinkType};
use headwater_core::wire::incarnation::IncarnationText;

/// The member `streams` of a subscription, a claim or a webhook.
pub(crate) fn links_json(links: &[Link], salt: u64) -> Vec<LinkedStream> {
    let all = links.iter().map(|link| {
        let (link_type, start) = match link.kind {
            LinkType::Explicit => ("explicit", Some(Offset::ZERO)),
            LinkType::Glob => ("glob", None),
        };
        LinkedStream {
            path: link.name.local().to_owned(),
            link_type: link_type.to_owned(),
            acked_offset: link
                .read_from()
                .or(start)
                .map_or_else(|| "-1".into(), |at| at.to_string()),
            tail_offset: link.tail.to_string(),
            has_pending: link.has_pending(),
            incarnation: link
                .incarnation()
                .map(|incarnation| IncarnationText { salt, incarnation }.to_string()),
            discarded: link.discarded().map(|range| DiscardedRange {
                from_offset: range.start.to_string(),
                to_offset: range.end.to_string(),
            }),
            ..LinkedStream::default()
        }
    });
    all.collect()
}
