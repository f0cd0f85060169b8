//! The subscription that a command is about, and requests to it.

use std::str::FromStr;

use derive_more::Display;
use serde_json::Value;
use ureq::http::Method;

use crate::address::encode;
use crate::client::selection::Namespace;
use crate::client::server_args::ServerArgs;
use crate::client::{Answer, Client};
use crate::failure::Failure;
use crate::failure::hint::Subject;

/// A subscription and its server.
#[derive(Debug, clap::Args, Display)]
#[display("subscription {}/{}", address.namespace, address.id)]
pub(super) struct Target {
    /// BUCKET/ID or /v1/stream/ID.
    #[arg(value_name = "SUBSCRIPTION")]
    address: Address,

    #[command(flatten)]
    pub(super) server: ServerArgs,
}

#[derive(Debug, Clone)]
struct Address {
    namespace: Namespace,
    id: String,
}

impl Target {
    pub(super) fn path(&self) -> String {
        format!("{}/{}", self.address.namespace.subscriptions().path, encode(&self.address.id))
    }

    pub(super) fn subject(&self) -> Subject {
        self.address.namespace.subject()
    }

    /// Sends a request to its path with `suffix`. `verb` completes "cannot … subscription".
    pub(super) fn send(
        &self,
        method: Method,
        suffix: &str,
        body: Option<Value>,
        verb: &str,
    ) -> Result<Answer, Failure> {
        Client::new(&self.server)?
            .call(method, self.path() + suffix, self.subject(), format_args!("{verb} {self}"))
            .send_json(body)
    }
}

impl FromStr for Address {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (namespace, id) = text.rsplit_once('/').unwrap_or_default();
        match namespace.parse() {
            Ok(namespace) if !id.is_empty() => Ok(Self { namespace, id: id.to_owned() }),
            _ => Err("expected BUCKET/ID or /v1/stream/ID, like demo/mail"),
        }
    }
}
