//! What a client knows about the visible snapshot of a stream.

use http::{HeaderMap, Method};
use serde::Deserialize;

use crate::error::Result;
use crate::message::JSON;
use crate::response::{has_placeholder, header};
use crate::retry::Patience;
use crate::stream::AsyncStream;

const VERSION_PARAMETER: &str = "state-version";
const NAME_PARAMETER: &str = "state-name";
const MAX_ENCODED_NAME_BYTES: usize = 128;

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
    pub(crate) async fn fetch(stream: &AsyncStream, patience: Patience) -> Result<Self> {
        stream.resource(Method::GET, "info").patience(patience).json().await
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

    /// Includes an empty one.
    pub(crate) fn exists(&self) -> bool {
        self.digest.is_some() || self.has_state()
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
        let version = self.parameter(VERSION_PARAMETER).and_then(|value| value.parse().ok());
        (self.has_state() && self.content_type.is_some()).then(|| version.unwrap_or(0))
    }

    /// Compares the snapshot's name with that of a state.
    pub(crate) fn owner(&self, own_name: &str) -> Owner<'_> {
        if self.bytes == 0 || self.version().is_none() {
            return Owner::Same;
        }
        match self.parameter(NAME_PARAMETER).unwrap_or_default() {
            name if name.eq_ignore_ascii_case(&encode_name(own_name)) => Owner::Same,
            "" => Owner::Unnamed,
            name => Owner::Other(name),
        }
    }

    fn parameter(&self, wanted: &str) -> Option<&str> {
        let parameters = self.content_type.as_deref()?.split(';');
        parameters
            .filter_map(|parameter| parameter.split_once('='))
            .find(|(name, _)| name.trim().eq_ignore_ascii_case(wanted))
            .map(|(_, value)| value.trim().trim_matches('"'))
    }
}

/// Whose state a snapshot holds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Owner<'a> {
    /// Includes the case where there is nothing to compare.
    Same,
    /// The snapshot names no state, so it can belong to any.
    Unnamed,
    /// The snapshot belongs to the state with this encoded name.
    Other(&'a str),
}

pub(crate) fn content_type_of(name: &str, version: u64) -> String {
    format!("{JSON}; {VERSION_PARAMETER}={version}; {NAME_PARAMETER}={}", encode_name(name))
}

/// The result has no capitals, so it survives a change of the content type's case.
fn encode_name(name: &str) -> String {
    let encode = |byte| match byte {
        b'a'..=b'z' | b'0'..=b'9' | b'.' | b'_' | b'-' => char::from(byte).to_string(),
        _ => format!("%{byte:02x}"),
    };
    let mut encoded: String = name.bytes().map(encode).collect();
    encoded.truncate(MAX_ENCODED_NAME_BYTES);
    encoded
}
