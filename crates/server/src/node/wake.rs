//! Wakes as workers get them (`protocol.md` §25): their JSON, their tokens, and the signed webhook
//! requests that carry them.

mod cause;
mod connector;
mod pool;
mod resolver;
mod response;
pub(crate) mod signing;
pub(crate) mod token;
pub(crate) mod webhook;

use headwater_core::ids::Offset;
use headwater_core::subscription::{Link, LinkType};
use headwater_core::wire::incarnation::Incarnation;
use serde::Serialize;

/// An element of the member `streams`.
#[derive(Debug, Serialize)]
pub(crate) struct LinkJson<'a> {
    path: &'a str,
    link_type: &'static str,
    acked_offset: String,
    tail_offset: String,
    has_pending: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    incarnation: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    discarded: Option<DiscardedJson>,
}

#[derive(Debug, Serialize)]
struct DiscardedJson {
    from_offset: String,
    to_offset: String,
}

/// The member `streams` of a subscription, a claim or a webhook.
pub(crate) fn links_json(links: &[Link], salt: u64) -> Vec<LinkJson<'_>> {
    let all = links.iter().map(|link| {
        let (link_type, start) = match link.kind {
            LinkType::Explicit => ("explicit", Some(Offset::ZERO)),
            LinkType::Glob => ("glob", None),
        };
        LinkJson {
            path: link.name.local(),
            link_type,
            acked_offset: link
                .read_from()
                .or(start)
                .map_or_else(|| "-1".into(), |at| at.to_string()),
            tail_offset: link.tail.to_string(),
            has_pending: link.has_pending(),
            incarnation: link.stream.map(|stream| Incarnation { salt, stream }.to_string()),
            discarded: link.discarded().map(|range| DiscardedJson {
                from_offset: range.start.to_string(),
                to_offset: range.end.to_string(),
            }),
        }
    });
    all.collect()
}
