//! `headwater subscription copy`.

use std::collections::BTreeMap;
use std::str::FromStr;

use headwater_contract::{
    LinkedStream, NewLinks, NewSubscription, SeekCursor, SubscriptionSettings, SubscriptionStart,
    SubscriptionType, SubscriptionUpdate, member,
};
use headwater_core::subscription::AlarmChange;
use headwater_server::decode_path;
use http::Method;
use serde_json::{Value, json};

use super::seek::move_cursors;
use super::target::Target;
use crate::address::BaseUrl;
use crate::client::page::offset_number;
use crate::client::selection::Namespace;
use crate::client::server_args::{Authorities, ServerArgs};
use crate::client::{Client, retry, typed};
use crate::confirm;
use crate::copy::differences::Names;
use crate::failure::{Exit, Failure, Outcome, unless_missing};
use crate::output::screen::{Screen, say};

/// Copy the cursors and alarms of a subscription from another server.
///
/// First stop the source's writers and workers, and copy its streams with `headwater import`. If a
/// stream is missing or shorter than its source, nothing is changed.
///
/// A missing pool is created with the settings of its source; create a subscription of another type
/// yourself. If the subscription exists, the command asks before it replaces its cursors and
/// alarms. The copy is paused while they are set, and stays paused if it or its source was paused.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// URL of the source's server, followed by BUCKET/ID or /v1/stream/ID.
    #[arg(value_name = "SOURCE")]
    source: SourceUrl,

    /// The bucket into which the streams were imported, or /v1/stream [default: that of the
    /// source].
    #[arg(long = "as", value_name = "BUCKET")]
    namespace: Option<Namespace>,

    /// Value of the Authorization header for the source. The value of --auth is never sent to the
    /// source.
    #[arg(long, env = "STREAM_SOURCE_AUTH", value_name = "VALUE", hide_env_values = true)]
    source_auth: Option<String>,

    /// Like --ca, for the source.
    #[arg(long, value_name = "FILE")]
    source_ca: Option<Authorities>,

    /// Do not ask for confirmation.
    #[arg(long, short)]
    yes: bool,

    /// Print one JSON object.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    server: ServerArgs,
}

const EXAMPLES: &str = "\
Example:
  headwater import https://old.example.com/demo
  headwater subscription copy https://old.example.com/demo/mail";

/// The most streams that one request names. With the longest names, they fit into a body.
const NAMES_MAX: usize = 200;

/// The URL of a subscription on another server.
#[derive(Debug, Clone)]
struct SourceUrl {
    server: BaseUrl,
    namespace: Namespace,
    id: String,
}

/// The linked streams of a subscription, by their names.
type Links = BTreeMap<String, LinkedStream>;

pub(super) fn run(args: &Args, screen: Screen) -> Outcome {
    let SourceUrl { server, namespace, id } = args.source.clone();
    let server = args.server.other(server, args.source_auth.clone(), args.source_ca.clone());
    let source_client = Client::new(&server)?.into_source();
    let source = Target::new(namespace.clone(), id.clone(), server);
    let target = Target::new(args.namespace.clone().unwrap_or(namespace), id, args.server.clone());
    let client = Client::new(&target.server)?;

    let original = source.summary(&source_client)?;
    let source_links = links(&source, &source_client)?;
    let existing = unless_missing(target.summary(&client))?;
    match &existing {
        Some(existing) => confirm_replacement(&target, existing, &original, args.yes)?,
        None => create_pool(&target, &original, &source_links)?,
    }
    let is_paused = |it: &Value| it[member!(SubscriptionEntry.paused)] == true;
    let was_paused = existing.as_ref().is_some_and(is_paused);
    let prepare = || {
        // A worker must not find a stream whose cursor is not set yet.
        set_paused(&target, true)?;
        if existing.is_none() {
            link_remaining(&target, &source_links)?;
        }
        let target_links = links(&target, &client)?;
        check_streams(&target, &source_links, &target_links).map(|()| target_links)
    };
    let target_links = prepare().or_else(|failure| {
        match existing {
            Some(_) => set_paused(&target, was_paused)?,
            None => drop(target.send(Method::DELETE, "", None, "remove the incomplete")?),
        }
        Err(failure)
    })?;
    move_cursors(&target, &cursors(&source_links, &target_links, is_pool(&original))).map_err(
        |failure| failure.hint("the copy is incomplete and paused; the same command completes it"),
    )?;
    if was_paused || is_paused(&original) {
        say(format_args!("{target} is paused; `{}` starts it", target.command("resume")));
    } else {
        set_paused(&target, false)?;
    }
    let copied = || source_links.values().filter(|link| link.incarnation.is_some());
    let alarms = copied().filter_map(|link| link.alarm_at_ms.flatten()).count();
    screen.record(&[("cursors", copied().count().into()), ("alarms", alarms.into())], args.json)
}

fn is_pool(subscription: &Value) -> bool {
    subscription[member!(SubscriptionEntry.r#type)] == json!(SubscriptionType::Pool)
}

fn links(subscription: &Target, client: &Client) -> Result<Links, Failure> {
    let mut links = Links::new();
    let listing = subscription.call(client, Method::GET, "", "list the streams of");
    listing.each_page(member!(Subscription.streams), |page| {
        for link in page {
            let link: LinkedStream = typed::parse(link)?;
            links.insert(link.path.clone(), link);
        }
        Ok(())
    })?;
    Ok(links)
}

fn confirm_replacement(target: &Target, existing: &Value, original: &Value, yes: bool) -> Outcome {
    if is_pool(original) && !is_pool(existing) {
        return Err(Failure::new(Exit::Conflict, format!("cannot copy a pool to {target}"))
            .causes(["that is no pool, so it cannot have alarms"]));
    }
    say(format_args!("{target} exists; its workers repeat what they have done beyond the source"));
    confirm::require("replace its cursors and alarms?", yes)
}

/// The pool starts at the tails, so that no waiting worker gets a stream before it is paused.
fn create_pool(target: &Target, original: &Value, links: &Links) -> Outcome {
    if !is_pool(original) {
        return Err(Failure::new(Exit::NotFound, format!("{target} does not exist here"))
            .causes(["the source is no pool, so its copy may need another URL or wake stream"])
            .hint(format!("create it with `{}`, and repeat", target.command("create"))));
    }
    let text = |name: &str| original[name].as_str().map(str::to_owned);
    let settings = SubscriptionSettings {
        pattern: text(member!(SubscriptionEntry.pattern)),
        streams: Some(named_streams(links).take(NAMES_MAX).collect()),
        lease_ttl_ms: original[member!(SubscriptionEntry.lease_ttl_ms)].as_u64(),
        description: text(member!(SubscriptionEntry.description)),
        ..Default::default()
    };
    let (r#type, start) = (SubscriptionType::Pool, Some(SubscriptionStart::Now));
    let body = json!(NewSubscription { r#type, start, settings });
    target.send(Method::PUT, "", Some(body), "create").map(drop).map_err(|failure| {
        if failure.is_missing() { failure.hint("run `headwater import` first") } else { failure }
    })
}

fn named_streams(links: &Links) -> impl Iterator<Item = String> {
    links.values().filter(|link| link.link_type == "explicit").map(|link| link.path.clone())
}

/// Links the named streams that did not fit into the request of [`create_pool`].
fn link_remaining(target: &Target, links: &Links) -> Outcome {
    let remaining: Vec<_> = named_streams(links).skip(NAMES_MAX).collect();
    remaining.chunks(NAMES_MAX).try_for_each(|part| {
        let body = || Some(json!(NewLinks { streams: part.to_vec() }));
        let send = || target.send(Method::POST, "/streams", body(), "link streams to");
        retry::while_rate_limited(send).map(drop)
    })
}

fn set_paused(target: &Target, paused: bool) -> Outcome {
    let body = || Some(json!(SubscriptionUpdate { paused: Some(paused), ..Default::default() }));
    let verb = if paused { "pause" } else { "resume" };
    retry::while_rate_limited(|| target.send(Method::PATCH, "", body(), verb)).map(drop)
}

/// Fails unless the target has all messages of the source's streams. A cursor would otherwise claim
/// that work is done whose results have not arrived.
fn check_streams(target: &Target, source_links: &Links, target_links: &Links) -> Outcome {
    let tail =
        |link: &LinkedStream| link.incarnation.as_ref().and(offset_number(&link.tail_offset));
    let incomplete: Vec<_> = source_links
        .iter()
        .filter(|(name, link)| target_links.get(*name).and_then(tail) < tail(link))
        .map(|(name, _)| name)
        .collect();
    if incomplete.is_empty() {
        return Ok(());
    }
    let names = Names::from_iter(incomplete).text();
    Err(Failure::new(Exit::Conflict, format!("cannot copy {target}; nothing was changed"))
        .causes([format!("here, these streams are missing, not linked, or shorter: {names}")])
        .hint("stop the source's writers and workers, and repeat `headwater import` first"))
}

/// The cursor and the alarm for each stream of the target. No worker of the source has seen a
/// stream that only the target has, so a pool processes all of it.
fn cursors(source_links: &Links, target_links: &Links, is_pool: bool) -> Vec<SeekCursor> {
    let cursor = |link: &LinkedStream| {
        let source = source_links.get(&link.path).filter(|it| it.incarnation.is_some());
        let offset = source.map(|it| it.acked_offset.as_str()).or(is_pool.then_some("oldest"))?;
        let cleared = link.alarm_at_ms.flatten().and(AlarmChange::Clear.member());
        Some(SeekCursor {
            stream: link.path.clone(),
            offset: Some(offset.to_owned()),
            record: None,
            expected_offset: None,
            incarnation: Some(link.incarnation.clone()?),
            alarm_at_ms: source.and_then(|it| it.alarm_at_ms.flatten()).or(cleared),
        })
    };
    target_links.values().filter_map(cursor).collect()
}

impl FromStr for SourceUrl {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = || {
            let (front, id) = text.trim_end_matches('/').rsplit_once('/')?;
            let (server, namespace) = match front.strip_suffix("/v1/stream") {
                Some(server) => (server, "/v1/stream"),
                None => front.rsplit_once('/')?,
            };
            Some(Self {
                server: server.parse().ok()?,
                namespace: namespace.parse().ok()?,
                id: decode_path(id).ok()?,
            })
        };
        parse().ok_or("expected the URL of a subscription, like https://example.com/demo/mail")
    }
}
