//! Whom a node trusts, and when a link needs TLS. Only the store decides that, never the network.
//!
//! | node | the store has | the node proves it with |
//! | --- | --- | --- |
//! | owner | its id, in its claim: [`MARK`] and a hash of its public key | a TLS handshake |
//! | standby | the hash of its *token*, in its member object | the *secret* behind the token |
//! | standby, to another cluster | the same hash | [`node_id_mac`], and then a TLS handshake |
//!
//! Nodes with `--insecure-peers` have random ids and tokens without the mark.
//! Such an owner gets clear text, and the token instead of the secret. Whoever records that token
//! can neither remove its mark nor derive the secret, so an owner with TLS refuses it.

/// The first bytes of the id and the token of a node that requires TLS.
const MARK: [u8; 4] = *b"HTLS";

/// The BLAKE3 contexts of the hashes.
const ID_CONTEXT: &str = "headwater 2026 node id";
const TOKEN_CONTEXT: &str = "headwater 2026 node token";

/// Whether a node requires TLS from the other nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Policy {
    /// It does, unless the store shows that the other node does not.
    Private,
    /// `--insecure-peers`. Its links have no TLS, unless their URL is `https`.
    Insecure,
}

/// What protects a connection from a standby to the owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transport {
    /// TLS after an upgrade, with the key of the owner that has this id.
    Pinned(u128),
    /// The TLS of an `https` URL, with the operator's certificates.
    Https,
    /// Nothing.
    ClearText,
}

/// What a standby has shown to be admitted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Proof {
    /// Its secret, which it sends only over TLS.
    Secret,
    /// Its token, which may have been recorded.
    Token,
}

/// The credentials of a process.
pub struct Identity {
    /// The id for its claim.
    pub node_id: u128,
    policy: Policy,
    secret: [u8; 32],
}

impl Identity {
    /// `secret` is random, and `certificate` has the public key of the process.
    pub fn new(policy: Policy, secret: [u8; 32], certificate: &[u8]) -> Self {
        let node_id = match policy {
            Policy::Private => node_id(certificate),
            Policy::Insecure => node_id(certificate) & (u128::MAX >> (8 * MARK.len())),
        };
        Self { node_id, policy, secret }
    }

    /// The hash for its member object.
    pub fn token_hash(&self) -> [u8; 32] {
        blake3::hash(&self.token()).into()
    }

    /// How it connects to the owner whose claim has the id `owner`.
    pub fn transport_to(&self, owner: u128, is_https: bool) -> Transport {
        if is_https {
            Transport::Https
        } else if self.is_private_with(owner) {
            Transport::Pinned(owner)
        } else {
            Transport::ClearText
        }
    }

    /// What it sends to that owner as a proof of its membership.
    pub fn proof_for(&self, owner: u128) -> [u8; 32] {
        if self.is_private_with(owner) { self.secret } else { self.token() }
    }

    fn is_private_with(&self, owner: u128) -> bool {
        self.policy == Policy::Private && owner.to_be_bytes().starts_with(&MARK)
    }

    fn token(&self) -> [u8; 32] {
        match self.policy {
            Policy::Private => token(&self.secret),
            Policy::Insecure => self.secret,
        }
    }
}

impl Policy {
    /// Whether an owner admits the sender of `proof` as the member that has `token_hash`.
    pub fn admit(self, proof: &[u8; 32], token_hash: &[u8; 32]) -> Option<Proof> {
        // `blake3::Hash` compares in constant time.
        if blake3::hash(&token(proof)) == *token_hash {
            return Some(Proof::Secret);
        }
        let is_enough = self == Self::Insecure || !proof.starts_with(&MARK);
        (is_enough && blake3::hash(proof) == *token_hash).then_some(Proof::Token)
    }
}

impl Transport {
    /// Whether a standby goes on with a peer that has this certificate after the upgrade, or has
    /// not upgraded the connection.
    pub fn accepts(self, certificate: Option<&[u8]>) -> bool {
        match self {
            Self::Pinned(owner) => certificate.is_some_and(|it| node_id(it) == owner),
            Self::Https | Self::ClearText => true,
        }
    }
}

/// Binds the id of a standby to its member object, which has no field for it. Only the standby and
/// the readers of its store know `token_hash`.
pub fn node_id_mac(token_hash: &[u8; 32], node_id: u128) -> blake3::Hash {
    blake3::keyed_hash(token_hash, &node_id.to_be_bytes())
}

fn node_id(certificate: &[u8]) -> u128 {
    let hash = marked(blake3::derive_key(ID_CONTEXT, certificate));
    hash.first_chunk().copied().map_or(0, u128::from_be_bytes)
}

fn token(secret: &[u8; 32]) -> [u8; 32] {
    marked(blake3::derive_key(TOKEN_CONTEXT, secret))
}

fn marked(mut hash: [u8; 32]) -> [u8; 32] {
    hash[..MARK.len()].copy_from_slice(&MARK);
    hash
}
