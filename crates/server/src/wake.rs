//! Wakes as workers get them (`protocol.md` §25): their JSON, their tokens, and the signed webhook
//! requests that carry them.

mod resolver;
pub(crate) mod signing;
pub(crate) mod token;
pub(crate) mod webhook;

use headwater_core::ids::Offset;
use headwater_core::subscription::{Link, LinkType};
use serde::Serialize;

/// An element of the member `streams`.
#[derive(Debug, Serialize)]
pub(crate) struct LinkJson<'a> {
    path: &'a str,
    link_type: &'static str,
    acked_offset: String,
    tail_offset: String,
    has_pending: bool,
}

/// The member `streams` of a subscription, a claim or a webhook.
pub(crate) fn links_json(links: &[Link]) -> Vec<LinkJson<'_>> {
    let all = links.iter().map(|link| {
        let (link_type, start) = match link.kind {
            LinkType::Explicit => ("explicit", Some(Offset::ZERO)),
            LinkType::Glob => ("glob", None),
        };
        LinkJson {
            path: link.name.local(),
            link_type,
            acked_offset: link.acked.or(start).map_or_else(|| "-1".into(), |at| at.to_string()),
            tail_offset: link.tail.to_string(),
            has_pending: link.has_pending(),
        }
    });
    all.collect()
}
