//! Tells the owner the address of a client for the audit log, without `--trusted-proxies`.
//!
//! ```text
//! Headwater-Client: <address> <member id> <proof>
//! Headwater-Forwarded-Client: <address> <member id> <proof> <store>
//! ```
//! The owner accepts the address from a node that could open an uplink with this id and proof.
//! A node of another cluster sends the second header, with the store that has its object.

use std::net::IpAddr;
use std::time::Duration;

use http::HeaderMap;
use tokio::time::timeout;

use crate::http::respond;
use crate::node::cluster::{Claim, Cluster, Role};
use crate::node::owner_handle::members::{CLIENT, FORWARDED_CLIENT};

/// How long a request or the first uplink waits until this node has its object in the store.
pub(in crate::dispatch) const REGISTRATION_WAIT: Duration = Duration::from_secs(2);

/// Waits a short time until a new standby has its object in the store, where the owner looks it up.
pub(in crate::dispatch) async fn wait_for_registration(cluster: &Cluster) {
    if matches!(cluster.role(), Role::Standby { .. }) {
        let tried = cluster.has_tried_to_register.wait();
        let _too_slow = timeout(REGISTRATION_WAIT, tried).await.is_err();
    }
}

/// Adds the header to a request for the owner of `claim`.
pub(in crate::dispatch) fn add(
    headers: &mut HeaderMap,
    address: IpAddr,
    cluster: &Cluster,
    claim: Claim,
) {
    respond::insert(headers, CLIENT, with_proof(address, cluster, claim));
}

/// The same for the owner of another cluster.
pub(in crate::dispatch) fn add_for_other_cluster(
    headers: &mut HeaderMap,
    address: IpAddr,
    cluster: &Cluster,
    claim: Claim,
    own_store: &str,
) {
    let client = with_proof(address, cluster, claim);
    respond::insert(headers, FORWARDED_CLIENT, format_args!("{client} {own_store}"));
}

fn with_proof(address: IpAddr, cluster: &Cluster, claim: Claim) -> String {
    let (member, proof) = (cluster.member_id(), cluster.identity.proof_for(claim.owner));
    let proof = blake3::Hash::from(proof).to_hex();
    format!("{address} {member:032x} {proof}")
}
