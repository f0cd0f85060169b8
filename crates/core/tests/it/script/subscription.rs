//! The questions of scripts on subscriptions. Wake ids and jitter are fixed, and the limits small.

use std::sync::Arc;

use headwater_core::command::Command;
use headwater_core::ids::{Offset, SubscriptionName};
use headwater_core::refusal::Refusal;
use headwater_core::state::State;
use headwater_core::subscription::{
    Ack, Due, Fence, Link, Quota, SubscriptionCommand, Verb, WebhookResult,
};
use headwater_core::values::{Definition, Secret, Subscription, Tail, WakeId};
use headwater_core::wire::subscription::{SubscriptionBody, stream_name};

use super::words::Words;
use crate::world::World;

/// The value that gives no jitter.
const RANDOM: u64 = 200;

/// The command of `subscription NAME VERB …`.
pub(super) fn command(
    world: &World,
    name: &SubscriptionName,
    words: &mut Words<'_>,
) -> Result<Command, Refusal> {
    let (bucket, tails) = (name.bucket(), world.tails(name.bucket()));
    let link = |tail: &Tail| world.subscription(name)?.link_at(tail);
    let pending = tails.iter().filter(|tail| link(tail).is_some_and(|link| link.has_pending()));
    let pending = pending.cloned().collect();
    let generation = words.number("generation").unwrap_or_default();
    let fence = Fence { wake_id: WakeId(RANDOM).to_string(), generation };
    let verb = match words.next() {
        "create" => {
            let config = SubscriptionBody::parse(bucket, &words.body())?.config()?;
            let (created_at, secret, server_url) = (world.now.node, Secret([7; 32]), String::new());
            let new =
                Subscription::new(Arc::new(Definition { config, created_at, secret, server_url }));
            let linked = tails.iter().filter(|tail| new.link_at(tail).is_some());
            let cursors = linked.map(|tail| (tail.stream, tail.offset)).collect();
            Verb::Create(new.definition, cursors)
        }
        "delete" => Verb::Delete,
        "link" => {
            let stream = stream_name(bucket, words.next())?;
            let tail = tails.into_iter().filter(|tail| tail.name == stream).collect();
            Verb::Link(vec![stream], tail)
        }
        "unlink" => Verb::Unlink(stream_name(bucket, words.next())?),
        "wake" => Verb::Wake(pending),
        "done" => Verb::Delivered(fence, WebhookResult::Done),
        "accepted" => Verb::Delivered(fence, WebhookResult::Accepted),
        "failed" => Verb::Delivered(fence, WebhookResult::Failed),
        "expire" => Verb::ExpireLease { is_unanswered: words.flag("unanswered") },
        "claim" => Verb::Claim(words.next().into(), pending),
        "release" => Verb::Release(fence),
        "ack" => {
            let offsets = ["a", "b"].into_iter().filter_map(|id| {
                Some((stream_name(bucket, id).unwrap(), Offset(words.number(id)?)))
            });
            Verb::Ack(Ack { fence, offsets: offsets.collect(), done: words.flag("done") }, tails)
        }
        verb => panic!("{}: no such verb: {verb}", words.place),
    };
    let all = world.shards().iter().flat_map(State::subscription_names);
    let links: Vec<_> = all.map(|name| world.subscription(&name).unwrap().link_count()).collect();
    Ok(Command::Subscription(Box::new(SubscriptionCommand {
        name: name.clone(),
        verb,
        random: RANDOM,
        subscriptions: Quota { used: links.len(), limit: 2 },
        links: Quota { used: links.iter().sum(), limit: 5 },
    })))
}

/// The generation, what is due next, and the cursor and tail of each linked stream.
pub(super) fn state(world: &World, name: &SubscriptionName) -> String {
    let Some(subscription) = world.subscription(name) else { return "none".into() };
    let tails = world.tails(name.bucket());
    let links: Vec<_> = tails.iter().filter_map(|tail| subscription.link_at(tail)).collect();
    let progress = &subscription.progress;
    let due = match progress.due(links.iter().any(Link::has_pending), world.now.node) {
        Due::Wait(Some(at)) => format!("wait until {}", at.0),
        Due::Wait(None) => "wait".into(),
        Due::Deliver => "deliver".into(),
        Due::ExpireLease => "expire".into(),
    };
    let links = links.iter().map(|link| {
        format!("{}={}..{}", link.name.local(), link.acked.unwrap_or_default().0, link.tail.0)
    });
    let phase = if progress.wake.is_some() { "woken" } else { "idle" };
    format!(
        "{phase} generation={} {}; {due}",
        progress.generation,
        links.collect::<Vec<_>>().join(" ")
    )
}
