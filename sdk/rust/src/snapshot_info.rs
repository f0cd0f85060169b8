//! What a client knows about the visible snapshot of a stream.

use http::{HeaderMap, Method};
use serde::Deserialize;

use crate::error::Result;
use crate::message::JSON;
use crate::response::{has_placeholder, header};
use crate::retry::Patience;
use crate::stream::AsyncStream;

const VERSION_PARAMETER: &str = "state-version";

/// The default is that of a stream without a snapshot.
#[derive(Debug, Clone, Default, Deserialize)]
pub(crate) struct SnapshotInfo {
    pub(crate) offset: u64,
    pub(crate) bytes: u64,
    pub(crate) content_type: Option<String>,
    pub(crate) digest: Option<String>,
    pub(crate) placeholder: bool,
}

#[derive(Deserialize)]
pub(crate) struct StreamInfo {
    pub(crate) snapshot: Option<SnapshotInfo>,
    pub(crate) retention_rule: Option<String>,
}

impl StreamInfo {
    pub(crate) async fn fetch(stream: &AsyncStream) -> Result<Self> {
        stream.resource(Method::GET, "info").patience(Patience::NONE).json().await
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
    pub(crate) fn is_incomplete(&self) -> bool {
        self.has_state() && (self.content_type.is_none() || self.digest.is_none())
    }

    /// `None` if there is no state, or if a proxy hides the content type.
    pub(crate) fn version(&self) -> Option<u64> {
        let content_type = self.content_type.as_deref().filter(|_| self.has_state())?;
        let version = content_type
            .split(';')
            .filter_map(|parameter| parameter.split_once('='))
            .find(|(name, _)| name.trim().eq_ignore_ascii_case(VERSION_PARAMETER))
            .and_then(|(_, value)| value.trim().trim_matches('"').parse().ok());
        Some(version.unwrap_or(0))
    }
}

pub(crate) fn content_type_of(version: u64) -> String {
    format!("{JSON}; {VERSION_PARAMETER}={version}")
}
