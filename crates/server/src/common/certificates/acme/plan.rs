//! The state of the renewal that is kept across restarts: the current order, and when the next
//! attempt may begin. This matters because CAs limit orders and failed validations.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use headwater_core::ids::WallTime;
use rcgen::{CertificateParams, DistinguishedName, KeyPair};
use serde::{Deserialize, Serialize};

use super::Domain;
use crate::common::certificates::file_store;

/// The state, stored in a file beside the certificate.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Plan {
    /// The current order.
    pub(super) order: Option<PendingOrder>,
    /// Failed attempts since the last success.
    pub(super) failures: u32,
    /// How many certificates in a row were replaced in the first third of their lifetime.
    #[serde(default)]
    pub(super) early_renewals: u32,
    /// Times in Unix milliseconds, by the clock of this machine: the end of the last attempt, the
    /// earliest start of the next one, and the end of the wait that the CA has requested.
    ended_at: u64,
    next_at: u64,
    refused_until: u64,
    #[serde(skip)]
    file: PathBuf,
}

/// An order and the key of its certificate.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct PendingOrder {
    /// `None` until the order is created.
    pub(super) url: Option<String>,
    /// The private key in PEM format.
    pub(super) key: String,
    names: Vec<String>,
    /// When the order was created, in Unix milliseconds.
    made_at: u64,
}

/// Older orders are ignored, since they may have expired or been completed.
const ORDER_LIFE: Duration = Duration::from_hours(24);

impl Plan {
    /// Loads the state for a certificate. An unreadable file counts as missing.
    pub(super) fn load(certificate: &Path) -> Self {
        let file = certificate.with_extension("order.json");
        let kept = fs::read(&file).ok().and_then(|kept| serde_json::from_slice(&kept).ok());
        Self { file, ..kept.unwrap_or_default() }
    }

    /// Saves the state.
    pub(super) fn save(&self) -> io::Result<()> {
        file_store::write(&self.file, &serde_json::to_string(self)?)
    }

    /// How long to wait before the next attempt.
    pub(super) fn pause(&self, now: WallTime) -> Duration {
        // If the clock was set back, the stored times are meaningless.
        let next_at = if now.0 < self.ended_at { 0 } else { self.next_at };
        Duration::from_millis(next_at.saturating_sub(now.0))
    }

    /// Cancels the pause after failures, but not the one that the CA has requested.
    pub(super) fn cancel_backoff(&mut self) {
        self.next_at = self.refused_until;
    }

    /// Records the end of an attempt. The next one begins after `pause`, and after the time that
    /// the CA has requested.
    pub(super) fn ended(&mut self, now: WallTime, pause: Duration, refused: Option<Duration>) {
        let after = |wait: Duration| {
            now.0.saturating_add(u64::try_from(wait.as_millis()).unwrap_or(u64::MAX))
        };
        self.ended_at = now.0;
        self.refused_until = refused.map_or(0, after);
        self.next_at = after(pause).max(self.refused_until);
    }
}

impl PendingOrder {
    /// A new order with a new key.
    pub(super) fn new(domains: &[Domain], now: WallTime) -> Result<Self, rcgen::Error> {
        let names = domains.iter().map(Domain::to_string).collect();
        Ok(Self { url: None, key: KeyPair::generate()?.serialize_pem(), names, made_at: now.0 })
    }

    /// Whether the order is recent and for these domains.
    pub(super) fn is_for(&self, domains: &[Domain], now: WallTime) -> bool {
        let age = Duration::from_millis(now.0.abs_diff(self.made_at));
        age < ORDER_LIFE && self.names.iter().eq(domains.iter().map(|domain| &domain.0))
    }

    /// The certificate signing request (CSR) for the key.
    pub(super) fn request(&self) -> Result<Vec<u8>, rcgen::Error> {
        let mut params = CertificateParams::new(self.names.clone())?;
        params.distinguished_name = DistinguishedName::new();
        let request = params.serialize_request(&KeyPair::from_pem(&self.key)?)?;
        Ok(request.der().to_vec())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_survives_a_restart_and_retry_after_cannot_be_skipped() {
        let folder = tempfile::tempdir().unwrap();
        let certificate = folder.path().join("a.test.pem");
        let mut plan = Plan::load(&certificate);
        assert_eq!(plan.pause(WallTime(5)), Duration::ZERO);
        let domains = ["a.test", "b.test"].map(|name| Domain::parse(name).unwrap());
        let mut order = PendingOrder::new(&domains, WallTime(7)).unwrap();
        order.url = Some("https://x/1".to_owned());
        plan.order = Some(order);
        let minute = Duration::from_mins(1);
        plan.ended(WallTime(1_000), minute, None);
        plan.save().unwrap();
        let mut again = Plan::load(&certificate);
        let order = again.order.as_ref().unwrap();
        assert_eq!(order.url.as_deref(), Some("https://x/1"));
        assert!(order.is_for(&domains, WallTime(8)) && !order.is_for(&domains[..1], WallTime(8)));
        assert!(!order.is_for(&domains, WallTime(7 + 25 * 3_600_000)));
        assert_eq!(again.pause(WallTime(1_000)), minute);
        assert_eq!(again.pause(WallTime(999)), Duration::ZERO, "the clock was set back");
        again.cancel_backoff();
        assert_eq!(again.pause(WallTime(1_000)), Duration::ZERO);
        again.ended(WallTime(1_000), minute, Some(10 * minute));
        again.cancel_backoff();
        assert_eq!(again.pause(WallTime(1_000)), 10 * minute);
        fs::write(&again.file, "what").unwrap();
        assert!(Plan::load(&certificate).order.is_none());
    }
}
