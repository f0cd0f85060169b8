//! Checks that a connection leads to the owner. `uplink/identity.rs` answers, and has the protocol.

use std::io;

use headwater_uplink::trust::{Transport, node_id_mac};
use http::request::Builder;
use http::{Request, Response, StatusCode, header};
use hyper::upgrade::Upgraded;
use serde_json::Value;

use super::connection::Connection;
use crate::config::node_url::NodeUrl;
use crate::dispatch::uplink::identity::{EPOCH, STANDBY, STORE, Upgrade};
use crate::node::cluster::Claim;

/// Checks that the peer has made the connection's claim. A successor at the same URL is refused,
/// since only its own claim says if it needs TLS.
pub(in crate::dispatch) async fn check(
    connection: &mut Connection,
    url: &NodeUrl,
) -> io::Result<()> {
    let response = connection.ask(request(connection.claim, url)).await?;
    if has_epoch(&response, connection.claim)? { Ok(()) } else { Err(not_the_owner()) }
}

/// Like [`check`], and begins TLS. The handshake is the proof; the response can be forged.
///
/// # Errors
/// `Unsupported` if the peer answers, but does not upgrade the connection.
pub(in crate::dispatch) async fn secure(
    mut connection: Connection,
    url: &NodeUrl,
    transport: Transport,
) -> io::Result<Connection> {
    let (claim, descriptor) = (connection.claim, connection.descriptor()?);
    let response = ask_for(Upgrade::Tls, &mut connection, url).await?;
    if !has_epoch(&response, claim)? && matches!(response.status().as_u16(), 502..=504) {
        return Err(not_the_owner());
    }
    let Some(socket) = upgraded(response).await? else {
        let detail = "it has not upgraded the connection to TLS: a proxy between nodes must pass \
                      upgrades (in a service mesh, declare the port as TCP), or the nodes need \
                      --insecure-peers";
        return Err(io::Error::new(io::ErrorKind::Unsupported, detail));
    };
    Connection::with_tls(socket, transport, claim, descriptor).await
}

/// Turns a checked connection into an uplink. `None` if the owner has another protocol.
pub(in crate::dispatch) async fn uplink(
    connection: &mut Connection,
    url: &NodeUrl,
) -> io::Result<Option<Upgraded>> {
    upgraded(ask_for(Upgrade::Uplink, connection, url).await?).await
}

async fn ask_for(
    upgrade: Upgrade,
    connection: &mut Connection,
    url: &NodeUrl,
) -> io::Result<Response<Vec<u8>>> {
    let add = |request: Builder, (name, value)| request.header(name, value);
    connection.ask(upgrade.headers().into_iter().fold(request(connection.claim, url), add)).await
}

async fn upgraded(response: Response<Vec<u8>>) -> io::Result<Option<Upgraded>> {
    if response.status() != StatusCode::SWITCHING_PROTOCOLS {
        return Ok(None);
    }
    hyper::upgrade::on(response).await.map(Some).map_err(io::Error::other)
}

/// Whether the response has an epoch. Fails if that is not the one of `claim`.
fn has_epoch(response: &Response<Vec<u8>>, claim: Claim) -> io::Result<bool> {
    if claim.is_of_standby() && named_standby(response).is_none_or(|(id, _)| id != claim.owner) {
        return Err(not_the_standby());
    }
    match response.headers().get(EPOCH) {
        Some(epoch) if *epoch != claim.epoch.to_string() => Err(not_the_owner()),
        epoch => Ok(epoch.is_some()),
    }
}

fn request(claim: Claim, url: &NodeUrl) -> Builder {
    let request = Request::options("/").header(header::HOST, url.authority.as_str());
    let request = if claim.is_of_standby() { request.header(STANDBY, "?") } else { request };
    request.header(STORE, format!("{:032x}", claim.store))
}

/// The body of the peer's `/-/readyz`, or null if that is no JSON.
pub(in crate::dispatch) async fn readiness(
    connection: &mut Connection,
    url: &NodeUrl,
) -> io::Result<Value> {
    let request = Request::get("/-/readyz").header(header::HOST, url.authority.as_str());
    Ok(serde_json::from_slice(connection.ask(request).await?.body()).unwrap_or_default())
}

/// Whether the peer serves clients, in either role.
pub(in crate::dispatch) async fn is_ready(
    connection: &mut Connection,
    url: &NodeUrl,
) -> io::Result<bool> {
    Ok(ask_if_ready(connection, url).await?.status() == StatusCode::OK)
}

/// The peer's response to the check of a load balancer.
pub(in crate::dispatch) async fn ask_if_ready(
    connection: &mut Connection,
    url: &NodeUrl,
) -> io::Result<Response<Vec<u8>>> {
    let request = Request::get("/-/readyz?role=any").header(header::HOST, url.authority.as_str());
    connection.ask(request).await
}

/// The id of the standby whose member object has `token_hash`, as the peer names it.
pub(in crate::dispatch) async fn standby_id(
    connection: &mut Connection,
    url: &NodeUrl,
    token_hash: &[u8; 32],
) -> io::Result<u128> {
    match named_standby(&connection.ask(request(connection.claim, url)).await?) {
        Some((id, mac)) if mac == node_id_mac(token_hash, id) => Ok(id),
        _ => Err(not_the_standby()),
    }
}

fn named_standby(response: &Response<Vec<u8>>) -> Option<(u128, blake3::Hash)> {
    let (id, mac) = response.headers().get(STANDBY)?.to_str().ok()?.split_once(' ')?;
    Some((u128::from_str_radix(id, 16).ok()?, blake3::Hash::from_hex(mac).ok()?))
}

fn not_the_standby() -> io::Error {
    io::Error::other("the server at this address is not the standby that the store names")
}

fn not_the_owner() -> io::Error {
    io::Error::other("the server at this address is not the owner")
}
