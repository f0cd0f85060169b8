//! The subscription that a command is about, and requests to it.

use std::str::FromStr;

use derive_more::Display;
use headwater_client::escape;
use headwater_contract::member;
use http::Method;
use serde_json::Value;

use crate::address::StreamAddress;
use crate::client::selection::Namespace;
use crate::client::server_args::ServerArgs;
use crate::client::{Call, Client, Response};
use crate::failure::hint::shell;
use crate::failure::{Exit, Failure, Outcome};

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
    /// The streams of a pool that are leased, have stalled or have a due alarm.
    Active,
}

/// The page in which [`Target::link`] looks for a stream.
const NEIGHBOURS_MAX: usize = 10;

impl Target {
    pub(super) fn new(namespace: Namespace, id: String, server: ServerArgs) -> Self {
        Self { address: Address { namespace, id }, server }
    }

    /// `headwater subscription VERB` for this subscription, which a user can paste into a shell.
    pub(super) fn command(&self, verb: &str) -> String {
        let Address { namespace, id } = &self.address;
        format!("headwater subscription {verb} {}", shell(&format!("{namespace}/{id}")))
    }

    /// The address of one of its streams.
    pub(super) fn stream(&self, name: &str) -> Result<StreamAddress, Failure> {
        self.address.namespace.stream(name)
    }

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

    /// Its settings and its state, with at most one of its streams.
    pub(super) fn summary(&self, client: &Client) -> Result<Value, Failure> {
        self.call(client, Method::GET, "", "look at").query("limit", 1).send_with_retries()?.json()
    }

    /// The link of a stream that exists, as the server has sent it.
    pub(super) fn link(&self, client: &Client, name: &str) -> Result<Value, Failure> {
        let name = name.trim_matches('/');
        let call = self.call(client, Method::GET, "", "list the streams of");
        let call = call.query("after", just_before(name)).query("limit", NEIGHBOURS_MAX);
        let page = call.send_with_retries()?.json()?;
        let mut links = page[member!(Subscription.streams)].as_array().into_iter().flatten();
        let refusal = match links.find(|link| link[member!(LinkedStream.path)] == name) {
            Some(link) if link[member!(LinkedStream.incarnation)].is_string() => {
                return Ok(link.clone());
            }
            Some(_) => Failure::new(Exit::NotFound, format!("the stream {name} does not exist")),
            None => Failure::new(Exit::Conflict, format!("{self} has no stream {name}")),
        };
        let list = self.command("show");
        Err(refusal.hint(format!("`{list} --streams` lists its streams, named without the bucket")))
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

/// A text that sorts directly before `name`, since a page of links can only begin after a name.
fn just_before(name: &str) -> String {
    let mut text = name.to_owned();
    let previous = text.pop().and_then(|last| ('\u{1}'..last).next_back());
    text.extend(previous.into_iter().flat_map(|previous| [previous, char::MAX]));
    text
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
