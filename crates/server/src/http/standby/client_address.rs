//! Tells the owner the address of a client for the audit log, without `--trusted-proxies`.
//!
//! ```text
//! Headwater-Client: <address> <member id> <token>
//! ```
//! The owner accepts the address from a node that could open an uplink with this id and token.

use std::net::IpAddr;
use std::time::Duration;

use headwater_engine::Remote;
use http::request::Parts;
use http::{HeaderMap, HeaderName};
use tokio::time::timeout;

use super::link::REGISTRATION_WAIT;
use crate::cluster::{Cluster, Role};
use crate::http::App;
use crate::http::response::respond;

const CLIENT: HeaderName = HeaderName::from_static("headwater-client");

/// How long the owner waits for the store's answer about a node that it does not know yet.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// Waits a short time until a new standby has its object in the store, where the owner looks it up.
pub(super) async fn wait_for_registration(cluster: &Cluster) {
    if matches!(cluster.role(), Role::Standby { .. }) {
        let tried = cluster.has_tried_to_register.wait();
        let _too_slow = timeout(REGISTRATION_WAIT, tried).await.is_err();
    }
}

/// Adds the header to a request for the owner.
pub(super) fn add(headers: &mut HeaderMap, address: IpAddr, cluster: &Cluster) {
    let (member, token) = (cluster.member_id(), blake3::Hash::from(cluster.token).to_hex());
    respond::insert(headers, CLIENT, format!("{address} {member:032x} {token}"));
}

fn parse(value: &str) -> Option<(IpAddr, u128, [u8; 32])> {
    let mut words = value.split(' ');
    let (address, member) = (words.next()?.parse().ok()?, words.next()?);
    let token = blake3::Hash::from_hex(words.next()?).ok()?;
    Some((address, u128::from_str_radix(member, 16).ok()?, token.into()))
}

impl App {
    /// The address of the client, if a standby of this owner has passed the request on.
    pub(in crate::http) async fn address_behind_standby(&self, head: &Parts) -> Option<IpAddr> {
        let Some(Remote::Owner(owner)) = self.engine.remote() else { return None };
        let (address, member, token) = parse(head.headers.get(CLIENT)?.to_str().ok()?)?;
        let is_member = timeout(LOOKUP_TIMEOUT, self.members.contains(owner, member, &token)).await;
        (is_member == Ok(true)).then_some(address)
    }
}
