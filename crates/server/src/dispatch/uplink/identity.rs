//! The check that a connection leads to the owner. An address proves nothing: the owner may have
//! restarted as a standby, or another server may listen there.
//!
//! ```text
//! OPTIONS /                      204 No Content
//! Headwater-Store: <store id>    Headwater-Epoch: <epoch, or 0 unless it owns that store>
//! ```
//! A connection ends with its process, so one check covers all its requests. The answer also shows
//! that the owner runs: its kernel accepts connections while it is paused.
//!
//! With `Upgrade`, the same request begins TLS or opens an uplink.
//!
//! A node of another cluster adds `Headwater-Standby: ?` to check a standby of that store. It gets
//! `Headwater-Standby: <node id> <MAC of the id>`, and can begin TLS too.

use headwater_core::wire::problem::MEDIA_TYPE;
use headwater_engine::Remote;
use headwater_uplink::PROTOCOL;
use headwater_uplink::trust::node_id_mac;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, StatusCode, header};

use crate::config::Config;
use crate::http::{Failure, Reply, respond};
use crate::node::cluster::{Cluster, Role};

pub(crate) const STORE: HeaderName = HeaderName::from_static("headwater-store");
pub(crate) const EPOCH: HeaderName = HeaderName::from_static("headwater-epoch");
pub(crate) const STANDBY: HeaderName = HeaderName::from_static("headwater-standby");

/// What a standby can turn a connection into.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Upgrade {
    /// TLS with the key of the owner's claim. Inside it, the connection has HTTP/1.1 again.
    Tls,
    Uplink,
}

impl Upgrade {
    /// The upgrade that a request asks for, or a response agrees to.
    pub(crate) fn of(headers: &HeaderMap) -> Option<Self> {
        let name = headers.get(header::UPGRADE)?;
        [Self::Uplink, Self::Tls].into_iter().find(|it| name == it.name())
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Tls => "headwater-tls/1",
            Self::Uplink => PROTOCOL,
        }
    }

    pub(crate) fn headers(self) -> [(HeaderName, HeaderValue); 2] {
        [(header::CONNECTION, "upgrade"), (header::UPGRADE, self.name())]
            .map(|(name, value)| (name, HeaderValue::from_static(value)))
    }
}

/// The response to `OPTIONS`: to a preflight, or to the check of a standby.
pub(crate) fn options(headers: &HeaderMap, remote: Option<&Remote>) -> Reply {
    let mut reply = respond::status(StatusCode::NO_CONTENT);
    if let Some(store) = headers.get(STORE) {
        let store = store.to_str().ok().and_then(|id| u128::from_str_radix(id, 16).ok());
        let epoch = match remote {
            Some(Remote::Owner(owner))
                if store == Some(owner.store_id()) && !owner.lease().has_ended() =>
            {
                owner.epoch()
            }
            _ => 0,
        };
        respond::insert(reply.headers_mut(), EPOCH, epoch);
        if let Some(upgrade) = Upgrade::of(headers).filter(|_| epoch > 0) {
            *reply.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
            reply.headers_mut().extend(upgrade.headers());
        }
    }
    reply
}

/// A standby's response to `OPTIONS`. One that redirects cannot serve another cluster's clients.
pub(crate) fn standby_options(headers: &HeaderMap, config: &Config, cluster: &Cluster) -> Reply {
    let mut reply = options(headers, None);
    if headers.contains_key(STANDBY)
        && config.store.forwards()
        && let Role::Standby { claim, .. } = cluster.role()
        && !claim.is_of_source
        && headers.get(STORE).is_some_and(|store| *store == format!("{:032x}", claim.store))
    {
        let id = cluster.identity.node_id;
        let mac = node_id_mac(&cluster.identity.token_hash(), id);
        respond::insert(reply.headers_mut(), STANDBY, format_args!("{id:032x} {mac}"));
        if Upgrade::of(headers) == Some(Upgrade::Tls) {
            *reply.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
            reply.headers_mut().extend(Upgrade::Tls.headers());
        }
    }
    reply
}

/// Whether a request is the check of a standby.
pub(crate) fn is_owner_check<B>(request: &Request<B>) -> bool {
    request.method() == Method::OPTIONS && request.headers().contains_key(STORE)
}

/// Whether the unparsed `head` of a request has the id of `store`, which clients do not know.
pub(crate) fn names_store(head: &[u8], store: u128) -> bool {
    let wanted = format!("{STORE}: {store:032x}\r");
    head.split(|byte| *byte == b'\n').any(|line| line.eq_ignore_ascii_case(wanted.as_bytes()))
}

/// The last bytes that a draining server sends on an idle connection of a standby. A request that
/// crosses the close gets them as its response, which proves that it was not applied.
pub(crate) fn closing_response() -> Vec<u8> {
    let (problem, _headers) = Failure::connection_closing().into_problem();
    let (status, body) = (problem.status, problem.to_json());
    let head = format!(
        "HTTP/1.1 {status}\r\nContent-Type: {MEDIA_TYPE}\r\nContent-Length: {}\r\n\
         Connection: close\r\n\r\n",
        body.len()
    );
    [head.as_bytes(), &body].concat()
}
