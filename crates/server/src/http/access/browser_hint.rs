//! The hint of `headwater dev` about the six connections of browsers. Over HTTP/1.1, each live
//! reader takes one of them. Further requests then wait in the browser, without an error.

use std::collections::HashMap;
use std::sync::Arc;

use http::{HeaderValue, Version, header};
use parking_lot::Mutex;

use crate::http::Head;

/// How many HTTP/1.1 connections a browser opens to one host.
const BROWSER_CONNECTIONS: usize = 6;

/// The live readers by `User-Agent` and `Host`. Each reader holds a clone of its value.
#[derive(Default)]
pub(crate) struct BrowserReaders(Mutex<HashMap<[HeaderValue; 2], Arc<()>>>);

impl BrowserReaders {
    /// Counts the live reader of a browser while the result exists, and warns at the sixth.
    pub(crate) fn add(&self, head: &Head) -> Option<Arc<()>> {
        let agent = head.headers.get(header::USER_AGENT)?;
        if head.version != Version::HTTP_11 || !agent.as_bytes().starts_with(b"Mozilla/") {
            return None;
        }
        let mut browsers = self.0.lock();
        browsers.retain(|_, readers| Arc::strong_count(readers) > 1);
        let key = [agent.clone(), head.headers.get(header::HOST)?.clone()];
        let readers = browsers.entry(key).or_default();
        if Arc::strong_count(readers) == BROWSER_CONNECTIONS {
            tracing::warn!(
                "a browser has six live readers over HTTP/1.1, so its further requests will hang: \
                 close tabs, or use HTTP/2 with headwater dev --tls"
            );
        }
        Some(Arc::clone(readers))
    }
}
