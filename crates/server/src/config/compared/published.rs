//! The settings that a node publishes in the store, by the names of their flags.
//!
//! Other releases read the values of the named constants, so these keep the syntax of their flags.
//! All other values are digests, which are only compared.

use std::collections::BTreeSet;

use headwater_replication::layout::SettingValues;

use crate::auth::{JwtRules, Rules, ScopeClaim};
use crate::config::Config;
use crate::config::compared::released::text::ComparedText;
use crate::config::compared::table::{self, ComparedBy};
use crate::config::hosts::Hosts;

pub(super) const ALLOWED_HOSTS: &str = "allowed-hosts";
pub(super) const ANONYMOUS: &str = "anonymous";
pub(super) const AUTH: &str = "auth";
/// A part of [`DEFAULTS`], whose own digest tells only the level 0.9 from earlier ones.
pub(super) const CLOSE_NEEDS_CREATE: &str = "defaults of 0.11";
pub(super) const CORS: &str = "cors";
pub(super) const DEFAULTS: &str = "defaults";
pub(super) const FORWARD_MOVED: &str = "forward-moved";
pub(super) const JWT_AUDIENCE: &str = "jwt-audience";
pub(super) const JWT_ISSUER: &str = "jwt-issuer";
/// A digest, since a URL can contain a secret.
pub(super) const JWT_KEYS: &str = "jwt-keys";
/// Digests, since the value of a claim can be a secret.
pub(super) const JWT_REQUIRE: &str = "jwt-require";
pub(super) const JWT_SCOPE: &str = "jwt-scope";
pub(super) const JWT_SCOPE_CLAIM: &str = "jwt-scope-claim";
pub(super) const JWT_SCOPE_STREAM: &str = "jwt-scope-stream";
const STATE_OFFSETS: &str = "state-offsets";
const WHOLE_READS: &str = "whole-reads";

/// A further value of [`JWT_SCOPE_CLAIM`] on a node with scope streams. A source of 0.10.0 does not
/// know their setting, and finds by this value that tokens can get more scopes at the target.
const HAS_SCOPE_STREAMS: &str = "the scope streams";

/// The BLAKE3 context of digests. The hash of a root key signs links, so it is a secret too.
const CONTEXT: &str = "headwater 2027 published setting";

/// The settings of one node.
#[derive(Clone, Copy)]
pub(super) struct Settings<'a>(pub(super) &'a SettingValues);

impl<'a> Settings<'a> {
    pub(super) fn get(self, name: &str) -> &'a BTreeSet<String> {
        static NONE: BTreeSet<String> = BTreeSet::new();
        self.0.get(name).unwrap_or(&NONE)
    }

    /// Like [`Self::get`], without the values that are only for older versions.
    pub(super) fn values(self, name: &str) -> impl Iterator<Item = &'a String> {
        self.get(name).iter().filter(|value| *value != HAS_SCOPE_STREAMS)
    }

    pub(super) fn is_set(self, name: &str) -> bool {
        !self.get(name).is_empty()
    }

    /// The names that both nodes have published, but with different values. A node that is too old
    /// for the settings of reads, or for the level 0.11, is without them.
    pub(super) fn differences(self, other: Self) -> impl Iterator<Item = &'a str> {
        let is_known = move |name: &str| {
            other.0.contains_key(name)
                || [CLOSE_NEEDS_CREATE, STATE_OFFSETS, WHOLE_READS].contains(&name)
        };
        let names = self.0.keys().map(String::as_str);
        names
            .filter(move |name| is_known(name) && self.values(name).ne(other.values(name)))
            .map(|name| if name == CLOSE_NEEDS_CREATE { DEFAULTS } else { name })
    }
}

/// `None` if no split needs them: the node is not of a target, and forwards nothing.
pub(crate) fn to_publish(config: &Config) -> Option<SettingValues> {
    (config.store.split_from.is_some() || config.store.forward_moved).then(|| values(config))
}

pub(super) fn values(config: &Config) -> SettingValues {
    let mut all = vec![
        (AUTH, flag(config.auth.is_some())),
        (ALLOWED_HOSTS, texts(config.allowed_hosts.iter().flat_map(Hosts::names))),
        (CLOSE_NEEDS_CREATE, flag(config.close_needs_create)),
        (CORS, config.cors.rules().collect()),
        (FORWARD_MOVED, flag(config.store.forward_moved)),
        (STATE_OFFSETS, flag(config.state_offsets)),
        (WHOLE_READS, flag(config.whole_reads)),
    ];
    all.extend(config.auth.iter().flat_map(of_auth));
    for (name, text) in table::texts(config, ComparedBy::Split) {
        all.push((name, [digest(&text)].into()));
    }
    all.into_iter().map(|(name, values)| (name.to_owned(), values)).collect()
}

type Setting = (&'static str, BTreeSet<String>);

fn of_auth(rules: &Rules) -> Vec<Setting> {
    let mut all = vec![
        (ANONYMOUS, texts(rules.anonymous.iter())),
        (JWT_KEYS, digests(rules.jwt.iter().map(|jwt| &jwt.keys))),
        ("conceal", digests([rules.conceal])),
        ("root-key", digests(rules.root_keys().map(|hash| hash.0))),
    ];
    all.extend(rules.jwt.iter().flat_map(of_jwts));
    all
}

fn of_jwts(rules: &JwtRules) -> [Setting; 7] {
    let mut scope_claims = match &rules.scope_claim {
        ScopeClaim::Standard => texts(["scope", "scp"]),
        ScopeClaim::Named(name) => texts([name]),
        ScopeClaim::None => BTreeSet::new(),
    };
    if !rules.scope_streams.is_empty() {
        scope_claims.insert(HAS_SCOPE_STREAMS.to_owned());
    }
    [
        (JWT_AUDIENCE, rules.audiences.clone()),
        (JWT_ISSUER, rules.issuers.clone()),
        (JWT_REQUIRE, digests(texts(&rules.conditions))),
        (JWT_SCOPE, texts(&rules.templates)),
        (JWT_SCOPE_CLAIM, scope_claims),
        (JWT_SCOPE_STREAM, texts(&rules.scope_streams)),
        ("jwt-iat-offset", digests([rules.iat_offset])),
    ]
}

fn flag(is_set: bool) -> BTreeSet<String> {
    texts(is_set.then_some(true))
}

fn texts(values: impl IntoIterator<Item = impl ToString>) -> BTreeSet<String> {
    values.into_iter().map(|value| value.to_string()).collect()
}

fn digests(values: impl IntoIterator<Item = impl ComparedText>) -> BTreeSet<String> {
    values.into_iter().map(|value| digest(&value.text())).collect()
}

fn digest(text: &str) -> String {
    blake3::Hash::from(blake3::derive_key(CONTEXT, text.as_bytes())).to_string()
}
