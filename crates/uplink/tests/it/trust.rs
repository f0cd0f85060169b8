//! When a link needs TLS, and whom the owner admits.

use headwater_uplink::trust::Policy::{Insecure, Private};
use headwater_uplink::trust::{Identity, Policy, Proof, Transport};

/// The id in the claim of an owner with `--insecure-peers`.
const INSECURE_OWNER: u128 = 7;

fn node(policy: Policy, number: u8) -> Identity {
    Identity::new(policy, [number; 32], &[number])
}

#[test]
fn only_the_claim_or_a_setting_allows_clear_text() {
    let (standby, owner) = (node(Private, 1), node(Private, 2).node_id);
    assert_eq!(standby.transport_to(owner, false), Transport::Pinned(owner));
    assert_eq!(standby.transport_to(owner, true), Transport::Https);
    for (standby, owner) in [
        (&standby, INSECURE_OWNER),
        (&standby, node(Insecure, 2).node_id),
        (&node(Insecure, 1), owner),
    ] {
        assert_eq!(standby.transport_to(owner, false), Transport::ClearText);
    }
}

#[test]
fn a_pinned_transport_accepts_only_the_certificate_of_the_claim() {
    let transport = Transport::Pinned(node(Private, 2).node_id);
    let accepted = [Some(&[2][..]), Some(&[3]), None].map(|it| transport.accepts(it));
    assert_eq!(accepted, [true, false, false]);
}

#[test]
fn the_owner_admits_each_member_with_its_own_proof_only() {
    for (owner, standby, expected) in [
        (Private, Private, Proof::Secret),
        (Private, Insecure, Proof::Token),
        (Insecure, Private, Proof::Token),
        (Insecure, Insecure, Proof::Token),
    ] {
        let (id, member) = (node(owner, 2).node_id, node(standby, 1));
        assert_eq!(owner.admit(&member.proof_for(id), &member.token_hash()), Some(expected));
        assert_eq!(owner.admit(&node(standby, 3).proof_for(id), &member.token_hash()), None);
    }
}

#[test]
fn a_token_that_an_insecure_owner_has_got_does_not_open_a_private_uplink() {
    let standby = node(Private, 1);
    let recorded = standby.proof_for(INSECURE_OWNER);
    assert_eq!(blake3::hash(&recorded), standby.token_hash(), "the check of an insecure owner");
    assert_eq!(Private.admit(&recorded, &standby.token_hash()), None);
}

/// Nodes of different versions must derive the same values.
#[test]
fn the_id_and_the_token_keep_their_values() {
    let node = node(Private, 1);
    let token = blake3::Hash::from(node.proof_for(INSECURE_OWNER));
    assert_eq!(format!("{:032x}", node.node_id), "48544c53858bf09b05886cf69c35a4ef");
    assert_eq!(
        token.to_string(),
        "48544c532c20f9e063ad7eac5d40aaec6cb3868668ebd285fb37215b104c82ea"
    );
}
