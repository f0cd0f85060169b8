//! `headwater subscription ls` and `show`.

use headwater_contract::{
    DiscardedRange, LinkedStream, SubscriptionQuotas, SubscriptionType, member,
};
use http::Method;
use serde_json::{Value, json};

use super::stalls::{self, Active};
use super::target::{Selection, Target};
use crate::client::selection::Namespace;
use crate::client::server_args::TableArgs;
use crate::client::{Client, typed};
use crate::failure::hint::shell;
use crate::failure::{Exit, Failure, Outcome};
use crate::output::screen::{Field, Paint, Screen, print, printable, say};
use crate::output::table::{Column, Kind, Table};

/// List the subscriptions of a bucket, and whether they fail.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  headwater subscription ls demo")]
pub(crate) struct List {
    /// A bucket, or /v1/stream.
    #[arg(value_name = "BUCKET", value_parser = with_optional_slash)]
    namespace: Namespace,

    /// List only ids with this prefix.
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,

    #[command(flatten)]
    common: TableArgs,
}

/// Show the settings and the state of a subscription, and why its streams fail.
///
/// For a pool, it shows the number of alarms, and how late the oldest due one is. For the first
/// failing streams, it reports the record, the pending messages, the worker and the error. On a
/// terminal, it also lists the first active streams.
#[derive(Debug, clap::Args)]
#[command(after_help = SHOW_EXAMPLES)]
pub(crate) struct Show {
    /// List its streams with their cursors and alarms instead.
    #[arg(long)]
    streams: bool,

    /// List the streams of a pool that are leased, have stalled or have a late alarm, with their
    /// workers, pending messages and errors. A stream is failing from its third attempt on, unless
    /// its handler has asked for a delay.
    #[arg(long, conflicts_with = "streams")]
    active: bool,

    /// Print one JSON object per line.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    target: Target,
}

const SHOW_EXAMPLES: &str = "\
Examples:
  headwater subscription show demo/mail --streams
  headwater subscription show demo/agents --active";

/// The most streams that are listed, and the most that are explained, after the settings of a pool.
const ACTIVE_SHOWN_MAX: usize = 20;

const SUBSCRIPTIONS: &[Column] = &[
    Column::new(member!(SubscriptionEntry.subscription_id), Kind::Text),
    Column::new(member!(SubscriptionEntry.r#type), Kind::Text),
    Column::new(member!(SubscriptionEntry.status), Kind::Text),
    Column::new(member!(SubscriptionEntry.pending_streams), Kind::Number),
    Column::new(member!(SubscriptionEntry.pattern), Kind::Text).optional(1),
    Column::new(member!(SubscriptionEntry.holder), Kind::Text).optional(2),
    Column::new(member!(SubscriptionEntry.last_error), Kind::Text).optional(3),
    Column::new(member!(SubscriptionEntry.leased_streams), Kind::Number).optional(2),
    Column::new(member!(SubscriptionEntry.alarms), Kind::Number).optional(4),
    Column::new(member!(SubscriptionEntry.paused), Kind::JsonOnly),
    Column::new(member!(SubscriptionEntry.alarm_late_ms), Kind::JsonOnly),
];

const LINKS: &[Column] = &[
    Column::new(member!(LinkedStream.path), Kind::Text),
    Column::new(member!(LinkedStream.link_type), Kind::Text).optional(2),
    Column::new(member!(LinkedStream.acked_offset), Kind::Number),
    Column::new(member!(LinkedStream.tail_offset), Kind::Number),
    Column::new(member!(LinkedStream.has_pending), Kind::Text).optional(1),
    Column::new(member!(LinkedStream.pending_messages), Kind::Number).optional(1),
    Column::new(member!(LinkedStream.acked_record), Kind::Number).optional(3),
    Column::new(member!(LinkedStream.pending_since), Kind::Text).optional(4),
    Column::new(member!(LinkedStream.alarm_at_ms), Kind::Time).optional(1),
    Column::new(member!(LinkedStream.discarded), Kind::JsonOnly),
    Column::new(member!(LinkedStream.incarnation), Kind::JsonOnly),
    Column::new(member!(LinkedStream.holder), Kind::JsonOnly),
    Column::new(member!(LinkedStream.leased_since), Kind::JsonOnly),
    Column::new(member!(LinkedStream.attempt), Kind::JsonOnly),
    Column::new(member!(LinkedStream.last_worker), Kind::JsonOnly),
    Column::new(member!(LinkedStream.last_error), Kind::JsonOnly),
    Column::new(member!(LinkedStream.retry_after_ms), Kind::JsonOnly),
];

const ACTIVE_LINKS: &[Column] = &[
    Column::new(member!(LinkedStream.path), Kind::Text),
    Column::new(member!(LinkedStream.holder), Kind::Text),
    Column::new(member!(LinkedStream.leased_since), Kind::Text).optional(1),
    Column::new(member!(LinkedStream.attempt), Kind::Number),
    Column::new(member!(LinkedStream.acked_offset), Kind::Number).optional(5),
    Column::new(member!(LinkedStream.tail_offset), Kind::Number).optional(6),
    Column::new(member!(LinkedStream.pending_messages), Kind::Number).optional(2),
    Column::new(member!(LinkedStream.acked_record), Kind::Number).optional(3),
    Column::new(member!(LinkedStream.pending_since), Kind::Text).optional(4),
    Column::new(member!(LinkedStream.last_worker), Kind::Text).optional(7),
    Column::new(member!(LinkedStream.last_error), Kind::Text).optional(8),
    Column::new(member!(LinkedStream.alarm_at_ms), Kind::Time).optional(4),
    Column::new(member!(LinkedStream.retry_after_ms), Kind::Number).optional(2),
];

fn with_optional_slash(text: &str) -> Result<Namespace, &'static str> {
    text.trim_end_matches('/').parse()
}

pub(super) fn list(args: &List, screen: Screen) -> Outcome {
    let client = Client::new(&args.common.server)?;
    let mut table = Table::new(SUBSCRIPTIONS, screen, args.common.json);
    let listing = args.namespace.subscriptions(&client).query_if("prefix", args.prefix.as_deref());
    let member = member!(SubscriptionListing.subscriptions);
    let mut first_failed = None;
    let last = listing.each_page(member, |entries| {
        let failed =
            entries.iter().find(|it| it[member!(SubscriptionEntry.last_error)].is_string());
        let id = failed.and_then(|entry| entry[member!(SubscriptionEntry.id)].as_str());
        first_failed = first_failed.take().or(id.map(str::to_owned));
        table.print(entries)
    })?;
    if let Some(SubscriptionQuotas { subscriptions, links }) =
        typed::parse(&last[member!(SubscriptionListing.limits)])?
    {
        let [subscriptions, links] =
            [subscriptions, links].map(|it| format!("{} of {}", it.used, Value::from(it.max)));
        say(format_args!("in use: {subscriptions} subscriptions, {links} links"));
    }
    if let Some(id) = first_failed {
        let name = printable(&shell(&format!("{}/{id}", args.namespace)));
        hint(screen, &format!("`headwater subscription show {name}` shows why it fails"));
    }
    Ok(())
}

pub(super) fn show(Show { streams, active, json, target }: &Show, screen: Screen) -> Outcome {
    if *streams {
        return print_links(target, Selection::All, Table::new(LINKS, screen, *json));
    }
    let subscription = target.send(Method::GET, "?limit=1", None, "show")?.json()?;
    let is_pool = subscription[member!(SubscriptionEntry.r#type)] == json!(SubscriptionType::Pool);
    let table = Table::new(ACTIVE_LINKS, screen, *json);
    match (active, is_pool) {
        (true, true) => {
            print_links(target, Selection::Active, table)?;
            let is_for_person = screen.stdout_is_terminal() && !json;
            if is_for_person {
                report_failing(target, &Active::of(target)?, screen);
            }
            Ok(())
        }
        (true, false) => Err(Failure::new(Exit::Usage, format!("{target} is not a pool"))
            .hint("without --active, this shows the holder of its only lease")),
        (false, _) => {
            screen.record(&fields(&subscription), *json)?;
            if is_pool && !json { print_first_active(target, table, screen) } else { Ok(()) }
        }
    }
}

fn print_links(target: &Target, selection: Selection, mut table: Table) -> Outcome {
    target.each_page_of_links(selection, |links| {
        table.print(links)?;
        links.iter().for_each(report_discarded);
        Ok(())
    })
}

fn print_first_active(target: &Target, mut table: Table, screen: Screen) -> Outcome {
    let active = Active::of(target)?;
    if screen.stdout_is_terminal() && !active.links.is_empty() {
        print(b"\n")?;
        table.print(&active.links[..active.links.len().min(ACTIVE_SHOWN_MAX)])?;
        if active.has_more || active.links.len() > ACTIVE_SHOWN_MAX {
            say("more streams are active: --active lists all");
        }
    }
    report_failing(target, &active, screen);
    Ok(())
}

/// Prints on stderr why the first failing streams fail, and what to do next.
fn report_failing(target: &Target, Active { failing, delayed, .. }: &Active, screen: Screen) {
    if !failing.is_empty() || *delayed > 0 {
        say("");
    }
    failing.iter().take(ACTIVE_SHOWN_MAX).filter_map(stalls::describe).for_each(say);
    if failing.len() > ACTIVE_SHOWN_MAX {
        say("more streams are failing: --active --json lists all with their errors");
    }
    match delayed {
        0 => {}
        1 => say("1 stream is delayed by its handler, and is not failing"),
        _ => say(format_args!(
            "{delayed} streams are delayed by their handlers, and are not failing"
        )),
    }
    if *delayed > 0 {
        let show = printable(&target.command("show"));
        hint(screen, &format!("`{show} --active` lists the delayed streams, with their delays"));
    }
    let Some(first) = failing.first() else { return };
    let (skip, retry) = (stalls::skip_command(target, first), printable(&target.command("retry")));
    let what = stalls::obstacle(first);
    let shown = if stalls::is_stuck(first) {
        format!("the {what} that blocks it")
    } else {
        format!("its next {what}, which may be good")
    };
    hint(screen, &format!("`{skip}` shows {shown}, and asks before it skips"));
    hint(screen, &format!("once the handler is fixed, `{retry}` tries again without a delay"));
}

fn hint(screen: Screen, text: &str) {
    screen.say_labelled(Paint::Hint, "hint:", text);
}

/// Prints a note on stderr if retention has passed the cursor of `link`.
pub(super) fn report_discarded(link: &Value) {
    if let Ok(LinkedStream { path, discarded: Some(range), .. }) = typed::parse(link) {
        let DiscardedRange { from_offset, to_offset } = range;
        let [path, from, to] = [path, from_offset, to_offset].map(|text| printable(&text));
        say(format_args!("{path}: unacknowledged messages from {from} to {to} were discarded"));
    }
}

pub(super) fn fields(subscription: &Value) -> [Field; 21] {
    let field = |name| (name, subscription[name].clone());
    let webhook = &subscription[member!(SubscriptionEntry.webhook)];
    let signing = &webhook[member!(Webhook.signing)];
    [
        field(member!(SubscriptionEntry.subscription_id)),
        field(member!(SubscriptionEntry.r#type)),
        field(member!(SubscriptionEntry.pattern)),
        ("webhook_url", webhook[member!(Webhook.url)].clone()),
        ("jwks_url", signing[member!(WebhookSigning.jwks_url)].clone()),
        field(member!(SubscriptionEntry.wake_stream)),
        field(member!(SubscriptionEntry.lease_ttl_ms)),
        field(member!(SubscriptionEntry.description)),
        field(member!(SubscriptionEntry.created_at)),
        field(member!(SubscriptionEntry.status)),
        field(member!(SubscriptionEntry.pending_streams)),
        field(member!(SubscriptionEntry.generation)),
        field(member!(SubscriptionEntry.holder)),
        field(member!(SubscriptionEntry.next_attempt_at)),
        field(member!(SubscriptionEntry.last_error)),
        field(member!(SubscriptionEntry.paused)),
        field(member!(SubscriptionEntry.pending_since)),
        field(member!(SubscriptionEntry.last_response)),
        field(member!(SubscriptionEntry.leased_streams)),
        field(member!(SubscriptionEntry.alarms)),
        field(member!(SubscriptionEntry.alarm_late_ms)),
    ]
}
