//! The bucket and the streams that the requests of a mixed case use.

use serde_json::Value;

use crate::ask::{Ask, Surface};
use crate::model::{Key, key};

pub(super) const BUCKET: &str = "mixed-a";

/// Names that begin with `w` are wake streams.
pub(super) const STREAMS: [&str; 9] = ["s1", "s1", "s1", "s2", "s2", "s2", "t u", "w1", "w2"];

/// Where the requests of a case go.
#[derive(Debug)]
pub struct Scope {
    /// Whether it uses the base surface instead of a bucket.
    pub is_base: bool,
    /// Whether its subscriptions are pools.
    pub has_pools: bool,
    /// The receivers of webhooks.
    pub urls: [String; 3],
}

impl Scope {
    pub(super) fn surface(&self) -> Surface {
        if self.is_base { Surface::Base } else { Surface::Root }
    }

    pub(super) fn key(&self, id: &str) -> Key {
        key(self.surface(), BUCKET, id)
    }

    pub(super) fn on_bucket(&self, method: &'static str, resource: &str) -> Ask {
        Ask {
            method,
            stream: None,
            resource: resource.to_owned(),
            ..Ask::about(self.surface(), BUCKET, "")
        }
    }

    /// A request on `{subscriptions}/{path}`.
    pub fn request(&self, method: &'static str, path: &str, body: &Value) -> Ask {
        let mut ask = self.on_bucket(method, &format!("subscriptions/{path}"));
        if !body.is_null() {
            ask.body = body.to_string().into_bytes();
        }
        ask
    }
}
