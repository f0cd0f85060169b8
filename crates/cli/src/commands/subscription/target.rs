//! The subscription that a command is about, and requests to it.

use std::str::FromStr;

use derive_more::Display;
use headwater_client::escape;
use headwater_contract::member;
use http::Method;
use serde_json::Value;

use crate::client::selection::Namespace;
use crate::client::server_args::ServerArgs;
use crate::client::{Call, Client, Response};
use crate::failure::{Failure, Outcome};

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

/// Which of the linked streams to list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Selection {
    All,
    /// Those of a pool that are leased or have stalled.
    Active,
}

impl Target {
    fn path(&self) -> String {
        format!("{}/{}", self.address.namespace.subscriptions_path(), escape(&self.address.id))
    }

    /// Sends a request to its path with `suffix`. `verb` completes "cannot … subscription".
    pub(super) fn send(
        &self,
        method: Method,
        suffix: &str,
        body: Option<Value>,
        verb: &str,
    ) -> Result<Response, Failure> {
        self.call(&Client::new(&self.server)?, method, suffix, verb).send_json(body)
    }

    /// The request of [`Self::send`], before it is sent.
    pub(super) fn call<'a>(
        &self,
        client: &'a Client,
        method: Method,
        suffix: &str,
        verb: &str,
    ) -> Call<'a> {
        client
            .call(method, &(self.path() + suffix), format_args!("{verb} {self}"))
            .about(self.address.namespace.subject())
    }

    /// Calls `each` with the linked streams of each page.
    pub(super) fn each_page_of_links(
        &self,
        selection: Selection,
        each: impl FnMut(&[Value]) -> Outcome,
    ) -> Outcome {
        let client = Client::new(&self.server)?;
        self.call(&client, Method::GET, "", "list the streams of")
            .query_if("active", (selection == Selection::Active).then_some(true))
            .each_page(member!(Subscription.streams), each)
            .map(drop)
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
