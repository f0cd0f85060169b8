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
//! With `Upgrade`, the same request opens an uplink.

use std::io;

use headwater_core::wire::problem::MEDIA_TYPE;
use headwater_engine::Remote;
use headwater_uplink::wire::PROTOCOL;
use http::request::Builder;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, StatusCode, header};
use hyper::upgrade::Upgraded;
use serde_json::Value;

use super::connection::Connection;
use crate::cluster::Claim;
use crate::http::App;
use crate::http::response::respond::{self, Failure, Reply};
use crate::node_url::NodeUrl;

const STORE: HeaderName = HeaderName::from_static("headwater-store");
const EPOCH: HeaderName = HeaderName::from_static("headwater-epoch");

impl App {
    /// The response to `OPTIONS`: to a preflight, or to the check of a standby.
    pub(in crate::http) fn options(&self, headers: &HeaderMap) -> Reply {
        let mut reply = respond::status(StatusCode::NO_CONTENT);
        if let Some(store) = headers.get(STORE) {
            let store = store.to_str().ok().and_then(|id| u128::from_str_radix(id, 16).ok());
            let epoch = match self.engine.remote() {
                Some(Remote::Owner(owner))
                    if store == Some(owner.store_id()) && !owner.lease().has_ended() =>
                {
                    owner.epoch()
                }
                _ => 0,
            };
            respond::insert(reply.headers_mut(), EPOCH, epoch);
            if epoch > 0 && headers.get(header::UPGRADE).is_some_and(|it| it == PROTOCOL) {
                *reply.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
                reply.headers_mut().extend(upgrade_headers());
            }
        }
        reply
    }
}

/// Whether a request is the check of a standby.
pub(crate) fn is_owner_check<B>(request: &Request<B>) -> bool {
    request.method() == Method::OPTIONS && request.headers().contains_key(STORE)
}

/// The last bytes that a draining server sends on an idle connection of a standby. A request that
/// crosses the close gets them as its response, which proves that it was not applied.
pub(crate) fn closing_response() -> Vec<u8> {
    let (problem, _headers) = Failure::connection_closing().into_problem(None);
    let (status, body) = (problem.status, problem.to_json());
    let head = format!(
        "HTTP/1.1 {status}\r\nContent-Type: {MEDIA_TYPE}\r\nContent-Length: {}\r\n\
         Connection: close\r\n\r\n",
        body.len()
    );
    [head.as_bytes(), &body].concat()
}

/// Checks that the peer owns the store of the connection's claim, in that epoch or a later one.
/// Returns its claim, or `None` if the peer does not know this check.
pub(super) async fn check(connection: &mut Connection, url: &NodeUrl) -> io::Result<Option<Claim>> {
    let expected = connection.claim;
    let response = connection.ask(request(expected, url)).await?;
    let Some(epoch) = response.headers().get(EPOCH) else { return Ok(None) };
    let epoch = epoch.to_str().ok().and_then(|epoch| epoch.parse().ok());
    let epoch = epoch.filter(|epoch| *epoch >= expected.epoch).ok_or_else(not_the_owner)?;
    Ok(Some(Claim { epoch, ..expected }))
}

/// Turns a checked connection into an uplink. `None` if the owner does not know this protocol.
pub(super) async fn upgrade(
    connection: &mut Connection,
    url: &NodeUrl,
) -> io::Result<Option<Upgraded>> {
    let add = |request: Builder, (name, value)| request.header(name, value);
    let request = upgrade_headers().into_iter().fold(request(connection.claim, url), add);
    let response = connection.ask(request).await?;
    if response.status() != StatusCode::SWITCHING_PROTOCOLS {
        return Ok(None);
    }
    hyper::upgrade::on(response).await.map(Some).map_err(io::Error::other)
}

fn request(claim: Claim, url: &NodeUrl) -> Builder {
    let request = Request::options("/").header(header::HOST, url.authority.as_str());
    request.header(STORE, format!("{:032x}", claim.store))
}

fn upgrade_headers() -> [(HeaderName, HeaderValue); 2] {
    [(header::CONNECTION, "upgrade"), (header::UPGRADE, PROTOCOL)]
        .map(|(name, value)| (name, HeaderValue::from_static(value)))
}

/// The check for older releases. They only report that they are no standby.
pub(super) async fn check_readiness(connection: &mut Connection, url: &NodeUrl) -> io::Result<()> {
    let request = Request::get("/-/readyz").header(header::HOST, url.authority.as_str());
    let readiness = serde_json::from_slice::<Value>(connection.ask(request).await?.body());
    if readiness.is_ok_and(|it| it["recovered"] == true) { Ok(()) } else { Err(not_the_owner()) }
}

fn not_the_owner() -> io::Error {
    io::Error::other("the server at this address is not the owner")
}
