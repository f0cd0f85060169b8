//! A retention rule, compared with the exact time and length of each message.

use std::num::NonZeroU64;

use headwater_core::command::{Body, Command};
use headwater_core::content::ContentType;
use headwater_core::ids::{BucketId, Offset, StreamName, SubscriptionName};
use headwater_core::retention_rule::RetentionRule;
use headwater_core::stream::append::Append;
use headwater_core::stream::create::{Create, NewStream};
use headwater_core::stream::rule::SlowestCursor;
use proptest::prelude::*;

use crate::world::World;

fn rules() -> impl Strategy<Value = RetentionRule> {
    let limit = |max: u64| prop::option::of((1..max).prop_map(|n| NonZeroU64::new(n).unwrap()));
    (limit(900), limit(60), limit(20), limit(2_000)).prop_map(
        |(max_age, max_bytes, max_messages, max_unacked_age)| RetentionRule {
            max_age,
            max_bytes,
            max_messages,
            max_unacked_age,
            delete_after: None,
        },
    )
}

fn world_with(name: &StreamName, rule: RetentionRule) -> World {
    let mut world = World::new();
    world.submit(&Command::Create(Box::new(Create {
        settings: NewStream { rule: Some(rule), ..NewStream::default() },
        ..Create::new(name.clone())
    })));
    world
}

fn append(name: &StreamName, len: u8) -> Command {
    let body = Body::Message(vec![0; len.into()].into());
    Command::Append(Append::new(name.clone(), Some(ContentType::default()), body))
}

/// Whether the rule discards a message, if it is `age` old. `later` has the start, the end and the
/// time of this message and of all later ones.
fn is_due(rule: RetentionRule, later: &[[u64; 3]], age: u64, acked: u64) -> bool {
    let exceeds = |value, limit: Option<NonZeroU64>| limit.is_some_and(|limit| value > limit.get());
    let ([start, end, _], [_, tail, _]) = (later[0], later[later.len() - 1]);
    let is_over = exceeds(age, rule.max_age)
        || exceeds(later.len() as u64, rule.max_messages)
        || (exceeds(tail - start, rule.max_bytes) && later.len() > 1);
    // No run lasts as long as the default wait of a limit of size.
    is_over && (end <= acked || exceeds(age, rule.max_unacked_age.or(rule.max_age)))
}

proptest! {
    #[test]
    fn a_retention_rule_never_trims_early_and_has_a_bounded_delay(
        rule in rules(),
        steps in prop::collection::vec((0..9_u8, prop_oneof![0..9_u64, 0..200_u64], 0..7_u64), 60),
    ) {
        let name = StreamName::on_base("/a").unwrap();
        let subscription = SubscriptionName::new(BucketId::base(), "s").unwrap();
        let shortest_age = rule.max_age.into_iter().chain(rule.max_unacked_age).min();
        let slack = shortest_age.map_or(0, |age| age.get() / 64);
        let (mut world, mut kept, mut tail, mut acked) = (world_with(&name, rule), vec![], 0, 0);
        for (len, wait, ack) in steps {
            if len > 0 {
                world.submit(&append(&name, len));
                kept.push([tail, tail + u64::from(len), world.now.node.0]);
                tail += u64::from(len);
            }
            world.advance(wait);
            acked = tail.min(acked + ack);
            let slowest = Some(SlowestCursor { offset: Offset(acked), name: subscription.clone() });
            if let Some((Some(due), _)) = world.check_rule(&name, slowest, 0) {
                world.submit(&due);
            }
            let (now, retained) = (world.now.node.0, world.stream(&name).unwrap().retained().0);
            while let Some(&[start, _, at]) = kept.first() {
                if start == retained {
                    prop_assert!(!is_due(rule, &kept, (now - at).saturating_sub(slack), acked));
                    break;
                }
                prop_assert!(is_due(rule, &kept, now - at, acked), "early: {:?}", kept[0]);
                kept.remove(0);
            }
        }
        world.check();
    }
}
