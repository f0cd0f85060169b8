//! `headwater subscription`: manages subscriptions (`protocol.md` §25).

mod copy;
mod create;
mod distance;
mod seek;
mod show;
mod skip;
mod stalls;
mod target;
mod update;
mod wake;

use headwater_client::escape;
use headwater_contract::{NewLinks, SubscriptionUpdate, member};
use http::Method;
use serde_json::json;

use self::target::Target;
use crate::client::Client;
use crate::client::server_args::TableArgs;
use crate::confirm;
use crate::failure::Outcome;
use crate::output::screen::{Screen, say};
use crate::output::table::{Column, Kind, Table};

/// Manage pools of workers and other subscriptions, and find or skip what blocks them.
///
/// A subscription is named BUCKET/ID or /v1/stream/ID. Its streams are named without the bucket or
/// /v1/stream/.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = EXAMPLES)]
pub(crate) enum Verb {
    Create(create::Args),
    Ls(show::List),
    Show(show::Show),
    Update(update::Args),
    /// Stop wakes and claims, and keep the cursors.
    ///
    /// Retention rules can still discard pending messages: max-bytes and max-messages after an
    /// hour, and max-age and delete-after on time. A rule's max-unacked-age sets another wait for
    /// all four. Streams also still expire.
    #[command(after_help = "Example:\n  headwater subscription pause demo/mail")]
    Pause(update::Patch),
    /// Resume a paused subscription from its cursors.
    #[command(after_help = "Example:\n  headwater subscription resume demo/mail")]
    Resume(update::Patch),
    /// Retry a failed delivery, or the failing streams of a pool, now instead of after a delay.
    #[command(after_help = "Example:\n  headwater subscription retry demo/mail")]
    Retry(update::Patch),
    Skip(skip::Args),
    Seek(seek::Args),
    Copy(copy::Args),
    /// Remove a subscription with its cursors and alarms.
    ///
    /// A new pool of the same name processes all retained messages again, unless it has `--start
    /// now`. A new subscription of another type skips the pending messages.
    #[command(after_help = "Example:\n  headwater subscription rm demo/mail --yes")]
    Rm(Remove),
    /// Add streams to a subscription. They start at their current ends, but in a pool at their
    /// oldest message.
    #[command(after_help = "Example:\n  headwater subscription link demo/mail refunds returns")]
    Link(Links),
    /// Remove streams from a subscription. Streams that match its pattern stay linked; the
    /// others lose their cursors and alarms.
    #[command(after_help = "Example:\n  headwater subscription unlink demo/mail refunds")]
    Unlink(Links),
    Claim(wake::Claim),
    Ack(wake::Ack),
    /// End a claimed wake without moving a cursor, so that another worker can claim it.
    #[command(after_help = "Example:\n  headwater subscription release demo/mail wake.json")]
    Release(wake::Saved),
    /// Sign all webhooks with a new key, and list the published keys.
    #[command(after_help = "Example:\n  headwater subscription rotate-key")]
    RotateKey(TableArgs),
}

#[derive(Debug, clap::Args)]
pub(crate) struct Remove {
    /// Do not ask for confirmation.
    #[arg(long, short)]
    yes: bool,

    #[command(flatten)]
    target: Target,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Links {
    #[command(flatten)]
    target: Target,

    /// Names of streams, without the bucket.
    #[arg(value_name = "NAME", required = true, help_heading = None)]
    streams: Vec<String>,
}

const EXAMPLES: &str = "\
Examples:
  headwater subscription create demo/mail --pattern 'order-*' --pool
  headwater subscription claim demo/mail > wake.json
  headwater subscription ack demo/mail wake.json

To find a stuck stream and its cause, and to skip the message that blocks it:
  headwater subscription ls demo
  headwater subscription show demo/mail
  headwater subscription skip demo/mail --stream order-7";

pub(crate) fn run(verb: Verb, screen: Screen) -> Outcome {
    let paused = |paused| SubscriptionUpdate { paused: Some(paused), ..Default::default() };
    let retry = SubscriptionUpdate { retry_now: Some(true), ..Default::default() };
    match verb {
        Verb::Create(args) => create::run(&args, screen),
        Verb::Ls(args) => show::list(&args, screen),
        Verb::Show(args) => show::show(&args, screen),
        Verb::Update(args) => update::run(&args, screen),
        Verb::Pause(patch) => patch.send(&paused(true), "pause", screen),
        Verb::Resume(patch) => patch.send(&paused(false), "resume", screen),
        Verb::Retry(patch) => patch.send(&retry, "retry", screen),
        Verb::Skip(args) => skip::run(&args, screen),
        Verb::Seek(args) => seek::run(&args, screen),
        Verb::Copy(args) => copy::run(&args, screen),
        Verb::Rm(args) => remove(&args),
        Verb::Link(args) => link(&args),
        Verb::Unlink(args) => unlink(&args),
        Verb::Claim(args) => wake::claim(&args, screen),
        Verb::Ack(args) => wake::ack(args, screen),
        Verb::Release(args) => wake::release(args),
        Verb::RotateKey(args) => rotate_key(&args, screen),
    }
}

fn remove(Remove { yes, target }: &Remove) -> Outcome {
    confirm::ask(&format!("remove {target} with its cursors and alarms?"), *yes)?;
    // The server also accepts the removal of a missing subscription, which would hide a typo.
    if let Err(failure) = target.send(Method::GET, "?limit=1", None, "remove")
        && failure.is_missing()
    {
        return Err(failure);
    }
    target.send(Method::DELETE, "", None, "remove")?;
    say(format_args!("removed {target}"));
    Ok(())
}

fn link(Links { target, streams }: &Links) -> Outcome {
    let links = json!(NewLinks { streams: streams.clone() });
    target.send(Method::POST, "/streams", Some(links), "link streams to")?;
    say(format_args!("linked {} to {target}", streams.join(", ")));
    Ok(())
}

fn unlink(Links { target, streams }: &Links) -> Outcome {
    for stream in streams {
        let resource = format!("/streams/{}", escape(stream));
        target.send(Method::DELETE, &resource, None, &format!("unlink {stream} from"))?;
        say(format_args!("unlinked {stream} from {target}"));
    }
    Ok(())
}

fn rotate_key(args: &TableArgs, screen: Screen) -> Outcome {
    const KEYS: &[Column] = &[Column::new(member!(Jwk.kid), Kind::Text)];
    let client = Client::new(&args.server)?;
    let set =
        client.call(Method::POST, "/-/webhook-keys", "rotate the signing key").send()?.json()?;
    Table::new(KEYS, screen, args.json)
        .print(set[member!(JwkSet.keys)].as_array().map_or(&[], Vec::as_slice))
}
