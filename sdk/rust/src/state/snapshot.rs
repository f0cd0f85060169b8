//! What a client knows about the visible snapshot of a stream.

use http::{HeaderMap, Method};
use serde::Deserialize;

use crate::error::Result;
use crate::message::JSON;
use crate::response::{has_placeholder, header};
use crate::retry::Patience;
use crate::stream::AsyncStream;

const VERSION_PARAMETER: &str = "state-version";
const DISCARDING_DIRECTIVES: [&str; 3] = ["max-age", "max-bytes", "max-messages"];

/// The default is that of a stream without a snapshot.
#[derive(Debug, Clone, Default, Deserialize)]
pub(crate) struct SnapshotInfo {
    pub(crate) offset: u64,
    pub(super) bytes: u64,
    pub(super) content_type: Option<String>,
    pub(super) digest: Option<String>,
    pub(super) placeholder: bool,
}

#[derive(Deserialize)]
pub(super) struct StreamInfo {
    pub(super) snapshot: Option<SnapshotInfo>,
    retention_rule: Option<String>,
}

impl StreamInfo {
    pub(super) async fn fetch(stream: &AsyncStream) -> Result<Self> {
        stream.resource(Method::GET, "info").patience(Patience::NONE).json().await
    }

    /// Whether a retention rule would discard events that no snapshot covers.
    pub(super) fn is_unprotected(&self) -> bool {
        let rule = self.retention_rule.as_deref().unwrap_or_default();
        self.snapshot.is_none() && DISCARDING_DIRECTIVES.iter().any(|name| rule.contains(name))
    }
}

impl SnapshotInfo {
    pub(crate) fn of_bootstrap(headers: &HeaderMap, body: &[u8]) -> Self {
        Self {
            offset: header(headers, "stream-snapshot-offset").unwrap_or_default(),
            bytes: body.len() as u64,
            content_type: header(headers, "stream-snapshot-content-type"),
            digest: header(headers, "stream-snapshot-digest"),
            placeholder: has_placeholder(headers),
        }
    }

    /// An empty snapshot at offset 0 only makes a retention rule wait.
    pub(crate) fn has_state(&self) -> bool {
        (self.offset > 0 || self.bytes > 0) && !self.placeholder
    }

    /// Whether a proxy has dropped a header that a safe replacement needs.
    pub(super) fn is_incomplete(&self) -> bool {
        self.has_state() && (self.content_type.is_none() || self.digest.is_none())
    }

    /// `None` if there is no state, or if a proxy hides the content type.
    pub(super) fn version(&self) -> Option<u64> {
        let content_type = self.content_type.as_deref().filter(|_| self.has_state())?;
        let version = content_type
            .split(';')
            .filter_map(|parameter| parameter.split_once('='))
            .find(|(name, _)| name.trim().eq_ignore_ascii_case(VERSION_PARAMETER))
            .and_then(|(_, value)| value.trim().trim_matches('"').parse().ok());
        Some(version.unwrap_or(0))
    }
}

pub(super) fn content_type_of(version: u64) -> String {
    format!("{JSON}; {VERSION_PARAMETER}={version}")
}
