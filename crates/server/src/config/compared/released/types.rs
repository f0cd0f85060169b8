//! The texts of our own types.

use std::collections::BTreeSet;

use super::text::{ComparedText, joined};
use crate::auth::{ClaimCondition, JwtRules, ScopeClaim, ScopeTemplate, Source};
use crate::common::limits::Rate;
use crate::config::Allowed;
use crate::config::cors::{Cors, Origins};
use crate::config::hosts::Hosts;
use crate::config::trusted_proxies::{Network, Proxies};

impl ComparedText for Rate {
    fn text(&self) -> String {
        format!("Rate {{ per_second: {}, burst: {} }}", self.per_second, self.burst)
    }
}

impl ComparedText for Hosts {
    fn text(&self) -> String {
        format!("Hosts({})", self.names().text())
    }
}

impl ComparedText for ClaimCondition {
    fn text(&self) -> String {
        format!(
            "ClaimCondition {{ claim: {}, value: {}, is_negated: {} }}",
            self.claim.text(),
            self.value.text(),
            self.is_negated
        )
    }
}

impl ComparedText for Cors {
    fn text(&self) -> String {
        format!("Cors {{ buckets: {}, others: {} }}", self.buckets.text(), self.others.text())
    }
}

impl ComparedText for Origins {
    fn text(&self) -> String {
        match self {
            Self::Any => "Any".to_owned(),
            Self::These(origins) => format!("These({})", origins.text()),
        }
    }
}

impl ComparedText for Network {
    fn text(&self) -> String {
        format!("Network({})", self.0)
    }
}

impl ComparedText for Proxies {
    fn text(&self) -> String {
        format!("Proxies({})", self.0.text())
    }
}

impl ComparedText for Allowed {
    fn text(&self) -> String {
        match self {
            Self::Network(network) => format!("Network({network})"),
            Self::Host(host) => format!("Host({})", host.text()),
            Self::Subdomains(domain) => format!("Subdomains({})", domain.text()),
        }
    }
}

impl ComparedText for Source {
    fn text(&self) -> String {
        match self {
            Self::File(path) => format!("File({})", path.text()),
            Self::Url(url) => format!("Url({})", url.text()),
        }
    }
}

impl ComparedText for ScopeTemplate {
    fn text(&self) -> String {
        self.to_string().text()
    }
}

/// Names a newer setting only if that is used, so that nodes of older versions can work with this
/// one. The CA file is each node's own.
impl ComparedText for JwtRules {
    fn text(&self) -> String {
        let Self {
            keys,
            keys_ca: _,
            audiences,
            issuers,
            conditions,
            iat_offset,
            scope_claim,
            templates,
            scope_streams,
        } = self;
        let scope_streams: BTreeSet<_> = scope_streams.iter().map(ToString::to_string).collect();
        let members = [
            Some(format!("keys: {}", keys.text())),
            Some(match audiences.first() {
                Some(audience) if audiences.len() == 1 => format!("audience: {}", audience.text()),
                _ => format!("audiences: {}", audiences.text()),
            }),
            Some(match issuers.len() {
                0 | 1 => format!("issuer: {}", issuers.first().text()),
                _ => format!("issuers: {}", issuers.text()),
            }),
            (!templates.is_empty()).then(|| format!("templates: {}", templates.text())),
            (!conditions.is_empty()).then(|| format!("conditions: {}", conditions.text())),
            (!iat_offset.is_zero()).then(|| format!("iat_offset: {}", iat_offset.text())),
            match scope_claim {
                ScopeClaim::Standard => None,
                ScopeClaim::Named(name) => Some(format!("scope_claim: Named({})", name.text())),
                ScopeClaim::None => Some("scope_claim: None".to_owned()),
            },
            (!scope_streams.is_empty()).then(|| format!("scope_streams: {}", scope_streams.text())),
        ];
        format!("JwtRules {{ {} }}", joined(members.into_iter().flatten()))
    }
}
