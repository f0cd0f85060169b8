//! The endpoints at which a read can miss an answered write. No probe on one node detects that.

use ::url::Url;

const TIGRIS: &str = "a store at Tigris is eventually consistent between regions unless its \
                      location type is Single-region or Multi-region: use one of these";
const ACCESS_POINT: &str = "a Multi-Region Access Point is eventually consistent between its \
                            regions: use the endpoint of one region";
const SECONDARY: &str = "the secondary endpoint of a storage account is eventually consistent: \
                         use the primary one";

const DOMAINS: [(&str, &str); 4] = [
    (".storage.dev", TIGRIS),
    (".storageapi.dev", TIGRIS),
    (".tigris.dev", TIGRIS),
    (".accesspoint.s3-global.amazonaws.com", ACCESS_POINT),
];

/// What the operator must check at `endpoint`, if it is known for stale reads.
pub(crate) fn warning(endpoint: &str) -> Option<&'static str> {
    let url = Url::parse(endpoint).ok()?;
    let host = url.domain()?.trim_end_matches('.');
    let known = DOMAINS.iter().find(|(domain, _)| host.ends_with(domain));
    known.map(|(_, text)| *text).or(host.contains("-secondary.blob.").then_some(SECONDARY))
}
