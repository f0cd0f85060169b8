//! The headers that a node changes on the way to its owner or to another cluster, and back.

use http::header::{self, HeaderName};
use http::{HeaderMap, HeaderValue, Uri, Version};

use crate::config::Config;
use crate::config::node_url::NodeUrl;
use crate::config::trusted_proxies::{X_FORWARDED_FOR, X_FORWARDED_HOST, X_FORWARDED_PROTO};
use crate::http::request::client::client;
use crate::http::request::head::header_elements;
use crate::http::{Head, respond};
use crate::node::owner_handle::members::{CLIENT, FORWARDED_CLIENT};

/// The entry in `Via` of a request that a standby has passed on.
const VIA: &str = "1.1 headwater-standby";

/// Begins the entry in `Via` of a cluster that has passed a request on. A hash of its URL follows.
const VIA_CLUSTER: &str = "1.1 headwater-cluster-";

/// A further entry in `Via` if the request has arrived over HTTP/1.0.
const VIA_HTTP_10: HeaderValue = HeaderValue::from_static("1.0 headwater");

/// The headers that apply to one connection, besides those in `Connection` (RFC 9110 §7.6.1).
const HOP_BY_HOP: [HeaderName; 8] = [
    header::CONNECTION,
    HeaderName::from_static("keep-alive"),
    HeaderName::from_static("proxy-connection"),
    header::PROXY_AUTHORIZATION,
    header::TE,
    header::TRAILER,
    header::TRANSFER_ENCODING,
    header::UPGRADE,
];

/// Whether a standby has passed the request on already. Doing that again could make a loop.
pub(in crate::dispatch) fn is_from_standby(head: &Head) -> bool {
    // The standbys of earlier clusters do not count.
    let hops = header_elements(&head.headers, header::VIA);
    hops.filter(|hop| *hop == VIA.as_bytes() || is_cluster(hop)).last() == Some(VIA.as_bytes())
}

/// The number of clusters that have passed the request on.
pub(in crate::dispatch) fn hops(head: &Head) -> usize {
    header_elements(&head.headers, header::VIA).filter(|hop| is_cluster(hop)).count()
}

/// Whether the cluster at `store` is one of them.
pub(in crate::dispatch) fn has_passed(head: &Head, store: &str) -> bool {
    let mut hops = header_elements(&head.headers, header::VIA);
    hops.any(|hop| is_cluster(hop) && hop == via_cluster(store).as_bytes())
}

fn is_cluster(hop: &[u8]) -> bool {
    hop.starts_with(VIA_CLUSTER.as_bytes())
}

fn via_cluster(store: &str) -> String {
    format!("{VIA_CLUSTER}{:.16}", blake3::hash(store.as_bytes()).to_hex().as_str())
}

/// The path and query of a request.
pub(in crate::dispatch) fn target(head: &Head) -> Uri {
    head.uri.path_and_query().cloned().map_or_else(Uri::default, Uri::from)
}

/// The headers of a request as the owner gets them.
pub(in crate::dispatch) fn for_owner(config: &Config, head: &Head, owner: &NodeUrl) -> HeaderMap {
    let mut headers = for_node(config, head, owner);
    headers.append(header::VIA, HeaderValue::from_static(VIA));
    headers
}

/// The headers of a request as a node of another cluster gets them.
pub(in crate::dispatch) fn for_other_cluster(
    config: &Config,
    head: &Head,
    node: &NodeUrl,
    own_store: &str,
) -> HeaderMap {
    let mut headers = for_node(config, head, node);
    // These have the secret of the node before this one.
    headers.remove(CLIENT);
    headers.remove(FORWARDED_CLIENT);
    if let Ok(hop) = HeaderValue::try_from(via_cluster(own_store)) {
        headers.append(header::VIA, hop);
    }
    headers
}

/// `Host` stays, so that the URLs in the response fit the client.
fn for_node(config: &Config, head: &Head, node: &NodeUrl) -> HeaderMap {
    let mut headers = head.headers.clone();
    remove_hop_by_hop(&mut headers);
    match head.headers.get(header::HOST) {
        Some(host) => drop(headers.insert(header::HOST, host.clone())),
        None => respond::insert(&mut headers, header::HOST, &node.authority),
    }
    if head.version == Version::HTTP_10 {
        headers.append(header::VIA, VIA_HTTP_10);
    }
    // The other node may trust this node, so it gets only what this node trusts.
    for name in [header::FORWARDED, X_FORWARDED_FOR, X_FORWARDED_HOST, X_FORWARDED_PROTO] {
        headers.remove(name);
    }
    if let Some(client) = client(config, head) {
        let scheme = client.scheme.unwrap_or(config.scheme());
        respond::insert(&mut headers, X_FORWARDED_FOR, client.address);
        respond::insert(&mut headers, X_FORWARDED_PROTO, scheme);
        if let Some(host) = client.host {
            respond::insert(&mut headers, X_FORWARDED_HOST, host);
        }
    }
    headers
}

pub(in crate::dispatch) fn remove_hop_by_hop(headers: &mut HeaderMap) {
    let named = header_elements(headers, header::CONNECTION).flat_map(HeaderName::from_bytes);
    for name in named.chain(HOP_BY_HOP).collect::<Vec<_>>() {
        headers.remove(name);
    }
}
