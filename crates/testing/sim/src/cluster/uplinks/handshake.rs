//! The opening of an uplink, on a network with an attacker. The attacker answers in place of the
//! owner, reads all that has no TLS, and sends recorded proofs again. TLS itself is not simulated:
//! a peer can show only its own certificate.

use std::cell::RefCell;
use std::collections::BTreeMap;

use headwater_uplink::trust::{Identity, Policy, Transport};

use crate::cluster::Shortcut;
use crate::cluster::host::Host;

/// One in this many processes has `--insecure-peers`, and the attacker answers one in this many
/// connections.
const INSECURE_ODDS: u128 = 4;
const ATTACK_ODDS: u64 = 4;

/// The proofs that the attacker has read, by the numbers of their processes.
#[derive(Default)]
pub(super) struct Attacker(RefCell<BTreeMap<u128, [u8; 32]>>);

/// A process with its credentials.
struct Peer {
    number: u128,
    policy: Policy,
    certificate: [u8; 16],
    identity: Identity,
}

impl Peer {
    fn new(number: u128, seed: u64) -> Self {
        let is_insecure = (number ^ u128::from(seed)).is_multiple_of(INSECURE_ODDS);
        let policy = if is_insecure { Policy::Insecure } else { Policy::Private };
        let (certificate, mut secret) = (number.to_be_bytes(), [0; 32]);
        secret[16..].copy_from_slice(&certificate);
        Self { number, policy, certificate, identity: Identity::new(policy, secret, &certificate) }
    }

    fn is_private(&self) -> bool {
        self.policy == Policy::Private
    }
}

/// Connects the standby on `host` to the process `owner`. False if the attacker has answered.
pub(super) fn open(host: &Host, owner: u128, attacker: &Attacker) -> bool {
    let env = &host.env;
    let [standby, owner] = [host.id, owner].map(|number| Peer::new(number, env.setup.seed));
    let (claimed, are_private) =
        (owner.identity.node_id, standby.is_private() && owner.is_private());
    let transport = standby.identity.transport_to(claimed, false);
    let is_attacked = env.one_in(ATTACK_ODDS);
    let certificate = if is_attacked {
        env.pick(&[None, Some(&b"the attacker"[..])])
    } else {
        owner.is_private().then_some(&owner.certificate[..])
    };
    let falls_back = certificate.is_none() && env.takes(Shortcut::ClearTextOnRequest);
    if !transport.accepts(certificate) && !falls_back {
        if !is_attacked {
            env.fail(format!("process {} refuses its owner", standby.number));
        }
        host.event("uplink: impostor refused");
        return false;
    }
    let proof = standby.identity.proof_for(claimed);
    if is_attacked || transport == Transport::ClearText {
        if are_private {
            env.fail(format!("exposed: the attacker reads the link of process {}", standby.number));
        }
        host.event("uplink: clear text with an insecure node");
        attacker.0.borrow_mut().insert(standby.number, proof);
    }
    if owner.policy.admit(&proof, &standby.identity.token_hash()).is_none() {
        env.fail(format!("process {} refuses a member", owner.number));
    }
    attacker.replay(host, &owner);
    !is_attacked
}

impl Attacker {
    /// Checks that an owner with TLS admits no recording of a node with TLS.
    fn replay(&self, host: &Host, owner: &Peer) {
        let env = &host.env;
        let policy =
            if env.takes(Shortcut::TokenAdmitted) { Policy::Insecure } else { owner.policy };
        for (number, proof) in self.0.borrow().iter() {
            let victim = Peer::new(*number, env.setup.seed);
            if owner.is_private() && victim.is_private() {
                match policy.admit(proof, &victim.identity.token_hash()) {
                    Some(_) => env.fail(format!("exposed: a recording acts as process {number}")),
                    None => host.event("uplink: recording refused"),
                }
            }
        }
    }
}
