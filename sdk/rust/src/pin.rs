//! Keeps the requests of an operation on one stream, although its name can be used again.

use std::sync::{Arc, OnceLock};

use crate::error::{HeadwaterError, Result};

/// The incarnation that requests name. By default, the first response sets it for all clones.
#[derive(Debug, Clone, Default)]
pub struct IncarnationPin(Arc<OnceLock<String>>);

impl IncarnationPin {
    /// A pin with a saved incarnation.
    pub fn new(incarnation: &str) -> Self {
        Self(Arc::new(incarnation.to_owned().into()))
    }

    /// The incarnation, once it is known.
    pub fn get(&self) -> Option<&str> {
        self.0.get().map(String::as_str)
    }

    /// Fails if a response is about another stream.
    pub(crate) fn check(&self, received: &str) -> Result<()> {
        let is_same = self.0.get_or_init(|| received.to_owned()) == received;
        if is_same { Ok(()) } else { Err(HeadwaterError::replaced()) }
    }
}

/// A redaction changes only the revision, which follows a dot in the incarnation.
pub(crate) fn is_same_stream(one: &str, other: &str) -> bool {
    one.split('.').next() == other.split('.').next()
}
