//! The questions of scripts on subscriptions. Wake ids and jitter are fixed, and the limits small.

use std::sync::Arc;

use headwater_core::command::Command;
use headwater_core::ids::{BucketId, Offset, SubscriptionName};
use headwater_core::refusal::Refusal;
use headwater_core::state::State;
use headwater_core::subscription::{
    Ack, Attempt, Backlog, Due, Fence, Link, LinkStart, Offer, Position, Quota,
    SubscriptionCommand, Verb, WebhookResult,
};
use headwater_core::values::{Definition, LeaseName, Secret, Stall, Subscription, Tail, WakeId};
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
    let pending: Vec<_> = pending.cloned().collect();
    let generation = words.number("generation").unwrap_or_default();
    let fence = Fence { wake_id: WakeId(RANDOM).to_string(), generation };
    let verb = match words.next() {
        "create" => {
            let config = SubscriptionBody::parse(bucket, &words.body())?.config()?;
            let (created_at, secret, server_url) = (world.now.node, Secret([7; 32]), String::new());
            let new =
                Subscription::new(Arc::new(Definition { config, created_at, secret, server_url }));
            let linked = tails.iter().filter(|tail| new.link_at(tail).is_some());
            let cursors = linked.filter_map(|tail| {
                let stream = world.shard(tail.name.shard()).find(&tail.name)?;
                Some((
                    tail.stream,
                    stream.first_cursor(&new.definition.config, LinkStart::Default)?.offset,
                ))
            });
            let cursors = cursors.collect();
            Verb::Create(new.definition, cursors)
        }
        "delete" => Verb::Delete,
        "link" => {
            let stream = stream_name(bucket, words.next())?;
            let tail = tails.into_iter().filter(|tail| tail.name == stream).collect();
            Verb::Link(vec![stream], tail)
        }
        "unlink" => Verb::Unlink(stream_name(bucket, words.next())?),
        "update" => Verb::Update(SubscriptionBody::parse(bucket, &words.body())?.update()?),
        "seek" => Verb::Seek(positions(bucket, &tails, words)),
        "wake" => {
            let is_new = words.flag("new-stream");
            let backlog = if is_new { Backlog::NewStream } else { backlog(!pending.is_empty()) };
            Verb::Wake(Attempt { pending, backlog, is_over_quota: false })
        }
        "unclaimed" => Verb::EndUnclaimed(Stall::Unclaimed),
        "done" => Verb::Delivered(fence, Ok(WebhookResult::Done)),
        "accepted" => Verb::Delivered(fence, Ok(WebhookResult::Accepted)),
        "failed" => Verb::Delivered(fence, Err("the receiver answered 500".into())),
        "expire" => Verb::ExpireLease { is_unanswered: words.flag("unanswered") },
        "claim" => Verb::Claim(words.next().into(), pending),
        "release" => Verb::Release(fence),
        "ack" => {
            let offsets = positions(bucket, &tails, words);
            Verb::Ack(Ack::new(fence, offsets, words.flag("done")), [].into())
        }
        "lease" => Verb::BeginLeases(offer(words.next(), tails)),
        verb @ ("ack-lease" | "ack-and-lease") => {
            let worker = (verb == "ack-and-lease").then(|| words.next());
            let offsets = positions(bucket, &tails, words);
            let ack = Ack::new(fence, offsets, words.flag("done"));
            Verb::AckLeases(vec![ack], worker.map(|worker| offer(worker, tails)))
        }
        "end-lease" => Verb::EndLeases(vec![generation]),
        "check-lease" => {
            let lease = LeaseName { pool: name.clone(), generation, id: WakeId(RANDOM) };
            world.shard(bucket.shard()).check_lease(&lease)?;
            Verb::AckLeases(Vec::new(), None)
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

fn offer(worker: &str, tails: Vec<Tail>) -> Offer {
    let streams = tails.into_iter().map(|tail| (WakeId(RANDOM), tail));
    Offer { worker: worker.into(), streams: streams.collect() }
}

/// The offsets in the words `a=` and `b=`. All messages of these scripts have two bytes.
fn positions(bucket: &BucketId, tails: &[Tail], words: &mut Words<'_>) -> Vec<Position> {
    let position = |id| {
        let (name, offset) = (stream_name(bucket, id).unwrap(), Offset(words.number(id)?));
        let tail = tails.iter().find(|tail| tail.name == name).cloned();
        Some(Position { is_inside_message: offset.0 % 2 == 1, ..Position::new(name, offset, tail) })
    };
    ["a", "b"].into_iter().filter_map(position).collect()
}

fn backlog(has_pending: bool) -> Backlog {
    if has_pending { Backlog::Unchanged } else { Backlog::Empty }
}

/// The generation, the cursor and tail of each linked stream, and what is due next or the leases.
pub(super) fn state(world: &World, name: &SubscriptionName) -> String {
    let Some(subscription) = world.subscription(name) else { return "none".into() };
    let tails = world.tails(name.bucket());
    let links: Vec<_> = tails.iter().filter_map(|tail| subscription.link_at(tail)).collect();
    let progress = &subscription.progress;
    let due = match subscription.due(backlog(links.iter().any(Link::has_pending)), false, world.now)
    {
        Due::Wait(Some(at)) => format!("wait until {}", at.0),
        Due::Wait(None) => "wait".into(),
        Due::Deliver => "deliver".into(),
        Due::ExpireLease => "expire".into(),
        Due::EndUnclaimed(_) => "end unclaimed".into(),
        Due::Reset => "reset".into(),
    };
    let links = links.iter().map(|link| {
        format!("{}={}..{}", link.name.local(), link.acked.unwrap_or_default().0, link.tail.0)
    });
    let (generation, links) = (progress.generation, links.collect::<Vec<_>>().join(" "));
    if subscription.definition.config.is_pool() {
        let leases = subscription.leases.all().map(|lease| {
            format!("; {} has {} as {}", lease.holder, lease.tail.name.local(), lease.generation)
        });
        return format!(
            "pool generation={generation} {links}{}",
            leases.collect::<Vec<_>>().concat()
        );
    }
    let phase = if progress.wake.is_some() { "woken" } else { "idle" };
    format!("{phase} generation={generation} {links}; {due}")
}
