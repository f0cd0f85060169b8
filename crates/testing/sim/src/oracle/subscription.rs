//! Compares subscriptions, and the wakes that workers get, with the model.

use std::collections::BTreeSet;
use std::fmt::Debug;

use headwater_core::ids::{BucketId, SubscriptionName};
use headwater_core::subscription::{Link, LinkType};
use headwater_core::values::Progress;
use headwater_engine::{Engine, Wake};

use super::{Check, violation};
use crate::model::{Model, Stream, Subscription};

pub(crate) fn equal<T: PartialEq + Debug>(what: &str, got: &T, expected: &T) -> Check {
    if got == expected { Ok(()) } else { violation!("{what}: {got:?} instead of {expected:?}") }
}

pub(super) fn check_all(engine: &Engine, model: &Model) -> Check {
    for bucket in model.buckets.iter().chain([&BucketId::base()]) {
        let names = model.subscriptions_in(bucket).map(|(name, _)| name.clone()).collect();
        equal(
            "subscriptions",
            &engine.subscriptions.names_now(bucket, "", "", usize::MAX),
            &Ok(names),
        )?;
    }
    model.subscriptions.keys().try_for_each(|name| check_stored(engine, model, name))
}

/// Compares all that is stored of a subscription, and its links as `GET` shows them.
pub(crate) fn check_stored(engine: &Engine, model: &Model, name: &SubscriptionName) -> Check {
    let (got, expected) =
        (engine.subscriptions.with(name, Clone::clone).ok(), model.subscriptions.get(name));
    let compare = || {
        equal("exists", &got.is_some(), &expected.is_some())?;
        let Some((got, expected)) = got.zip(expected) else { return Ok(()) };
        equal("configuration", &got.definition.config, &expected.config)?;
        equal("progress", &got.progress, &expected.logged)?;
        let leased = expected.wakes.current.as_ref().filter(|wake| wake.lease_until.is_some());
        let announced = leased.map_or(&expected.wakes.kept, |wake| &wake.tails);
        equal("announced tails", &got.announced, announced)?;
        let (links, _) = engine.subscriptions.links_now(name, "").unwrap_or_default();
        let linked: BTreeSet<_> =
            model.linked(expected).map(|it| it.0).chain(&expected.explicit).collect();
        equal("links", &links.iter().map(|link| &link.name).collect(), &linked)?;
        links.iter().try_for_each(|link| {
            check_link(model, expected, link, model.visible(&link.name).map_or(0, Stream::tail))
        })
    };
    compare().map_err(|wrong| wrong.prefixed(&name.to_string()))
}

/// Compares what the engine has logged about wakes with the model's own count.
pub(crate) fn check_logged(expected: &Subscription) -> Check {
    let Subscription { logged, wakes, .. } = expected;
    let Progress { generation, stalls, failures, .. } = *logged;
    let counts = (wakes.generation, wakes.stalls, wakes.failures);
    equal("generation, stalls and failures", &(generation, stalls, failures), &counts)?;
    equal("paused", &logged.is_paused, &expected.is_paused)?;
    let wake = logged.wake.as_ref().map(|it| (it.id.to_string(), it.lease_until.map(|at| at.0)));
    equal(
        "wake and lease",
        &wake,
        &wakes.current.as_ref().map(|it| (it.id.clone(), it.lease_until)),
    )?;
    if !(wakes.delay.0..=wakes.delay.1).contains(&logged.retry_at.0) {
        return violation!("the delay ends at {}, not within {:?}", logged.retry_at.0, wakes.delay);
    }
    Ok(())
}

/// Checks a wake at the time when it is handed to a worker or a receiver.
pub(crate) fn check_wake(model: &Model, wake: &Wake, now: u64) -> Check {
    let found = model.subscriptions.get(&wake.name);
    let Some((subscription, current)) = found.and_then(|it| Some((it, it.wakes.current.as_ref()?)))
    else {
        return violation!("a wake is sent that has not begun");
    };
    equal("fence", &Some(wake.fence.clone()), &subscription.wakes.fence(now))?;
    if model.is_outdated(current) {
        return violation!("a wake is sent whose streams cannot be read as announced");
    }
    for name in current.announced.keys().filter(|name| subscription.links(name)) {
        if !wake.links.iter().any(|link| link.name == *name) {
            return violation!("the wake omits {}", name.key());
        }
    }
    let is_pending =
        |name: &&_| wake.links.iter().any(|link| link.name == **name && link.has_pending());
    let sent: Vec<_> = wake.links.iter().map(|link| &link.name).filter(is_pending).collect();
    let stored = current.tails.iter().map(|tail| &tail.name).filter(is_pending).collect();
    equal("order of the pending streams", &sent, &stored)?;
    wake.links.iter().try_for_each(|link| {
        let tail = current.announced.get(&link.name).map_or(0, |(_, tail)| *tail);
        check_link(model, subscription, link, tail)
    })
}

/// An element of `streams` must name a readable offset, and exactly what was discarded before it.
fn check_link(model: &Model, subscription: &Subscription, link: &Link, tail: u64) -> Check {
    let stream = model.visible(&link.name);
    let (cursor, retained) = stream.map_or((0, 0), |it| (subscription.cursor(it), it.retained()));
    let compare = || {
        equal("linked", &true, &subscription.links(&link.name))?;
        equal(
            "explicit",
            &(link.kind == LinkType::Explicit),
            &subscription.explicit.contains(&link.name),
        )?;
        equal("incarnation", &link.stream, &stream.map(|it| it.id))?;
        equal("tail_offset", &link.tail.0, &tail)?;
        let discarded = link.discarded().map(|range| range.start.0..range.end.0);
        equal("discarded", &discarded, &(cursor < retained).then_some(cursor..retained))?;
        let has_offset =
            stream.is_some_and(|it| it.is_trimmed || subscription.cursors.contains_key(&it.id));
        equal(
            "acked_offset",
            &link.read_from().map(|it| it.0),
            &has_offset.then_some(cursor.max(retained)),
        )?;
        equal("has_pending", &link.has_pending(), &(cursor < tail))
    };
    compare().map_err(|wrong| wrong.prefixed(link.name.key()))
}
