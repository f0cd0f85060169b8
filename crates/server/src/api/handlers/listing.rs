//! Listings of the streams of a bucket, or of the base surface (`protocol.md` §15).

mod pager;

use bytes::Bytes;
use headwater_contract::{self as contract, StreamEntry, StreamListing};
use headwater_core::ids::BucketId;
use headwater_core::wire::query::{self, ListingQuery, StreamListingQuery};
use headwater_engine::Ranked;

use self::pager::{Page, Pager};
use crate::api::stream::metadata;
use crate::http::access::admission::principal;
use crate::http::response::encode;
use crate::http::{Encoders, HandlerResult, Head, respond};
use crate::node::OwnerHandle;

/// The most bytes of attributes on a page. A page with more ends early.
const ATTRIBUTE_BYTES_MAX: usize = 256 * 1024;

/// `GET /{bucket}/streams` and `GET /-/streams`.
pub(crate) async fn list(
    owner: &OwnerHandle,
    encoders: &Encoders,
    head: &Head,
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
    let entries = streams.iter().map(|Ranked { stream, .. }| StreamEntry {
        attrs: options.with_attributes.then(|| metadata::attributes(stream)),
        ..metadata::entry(owner, principal(head), stream, &steps)
    });
    // These show a client that the parameters were applied.
    let [attr, contains] =
        ["attr", "contains"].map(|name| query::first(head.uri.query(), name).map(String::from));
    let listing = StreamListing {
        attr,
        bucket_id: (!bucket.is_base()).then(|| bucket.as_str().to_owned()),
        contains,
        page: contract::Page::new(next.map(|position| pager.cursor(position))),
        prefix: query.prefix.clone(),
        stream_count: count,
        streams: entries.collect(),
    };
    Ok(encode::whole_listing(encoders, head, respond::json_text(&listing)))
}
