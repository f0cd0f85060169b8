//! Listings of the streams of a bucket, or of the base surface (`protocol.md` §15).

mod pager;

use bytes::Bytes;
use headwater_core::ids::BucketId;
use headwater_core::wire::query::{self, ListingQuery, StreamListingQuery};
use headwater_engine::Ranked;
use http::request::Parts;
use serde_json::{Value, json};

use self::pager::{Page, Pager};
use crate::api::stream::metadata;
use crate::http::access::admission::principal;
use crate::http::response::encode;
use crate::http::{Encoders, HandlerResult};
use crate::node::OwnerHandle;

/// The most bytes of attributes on a page. A page with more ends early.
const ATTRIBUTE_BYTES_MAX: usize = 256 * 1024;

/// `GET /{bucket}/streams` and `GET /-/streams`.
pub(crate) async fn list(
    owner: &OwnerHandle,
    encoders: &Encoders,
    head: &Parts,
    bucket: BucketId,
) -> HandlerResult {
    if !bucket.is_base() {
        owner.engine.lookup_bucket(&bucket).wait().await??;
    }
    let query = ListingQuery::parse(head.uri.query())?;
    let options = StreamListingQuery::parse(head.uri.query())?;
    let mut pager = Pager::new(owner, &bucket, &query, options.order)?;
    let Page { mut streams, mut next } = pager.page(&options.search).await?;
    let mut attribute_bytes = 0;
    let fitting = streams.iter().take(query.limit as usize).take_while(|it| {
        attribute_bytes += it.stream.attributes.as_ref().map_or(0, Bytes::len);
        !options.with_attributes || attribute_bytes <= ATTRIBUTE_BYTES_MAX
    });
    let count = fitting.count();
    if streams.len() > count {
        streams.truncate(count);
        next = streams.last().map(Ranked::position);
    }

    let steps = owner.clock_steps().await?;
    let name = metadata::name_member(&bucket);
    let entries = streams.iter().map(|Ranked { stream, .. }| {
        let entry = metadata::entry(owner, principal(head), stream, name, &steps);
        if !options.with_attributes {
            return entry.to_string();
        }
        let attributes = stream.attributes.as_deref().unwrap_or(b"{}");
        with_member(&entry, "attrs", &String::from_utf8_lossy(attributes))
    });
    let entries = format!("[{}]", entries.collect::<Vec<_>>().join(","));
    let mut page = json!({
        "prefix": query.prefix,
        "stream_count": count,
        "has_more": next.is_some(),
        "next_cursor": next.map(|position| pager.cursor(position)),
    });
    if !bucket.is_base() {
        page["bucket_id"] = bucket.as_str().into();
    }
    // These members show a client that the parameters were applied.
    for name in ["contains", "attr"] {
        if let Some(value) = query::first(head.uri.query(), name) {
            page[name] = value.into();
        }
    }
    Ok(encode::whole_listing(encoders, head, with_member(&page, "streams", &entries)))
}

/// A non-empty JSON object with one more member, whose value is encoded already. Attributes thus
/// stay as they were sent, also numbers of any length.
fn with_member(object: &Value, name: &str, json: &str) -> String {
    let mut text = object.to_string();
    text.pop();
    text.extend([",\"", name, "\":", json, "}"]);
    text
}
