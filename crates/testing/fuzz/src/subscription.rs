//! The parsers behind subscriptions and retention rules: bodies, URLs, patterns, rules, tokens and
//! leases.

use std::collections::BTreeSet;
use std::sync::Arc;

use headwater_core::entry::{Entry, SubscriptionChange};
use headwater_core::glob::Glob;
use headwater_core::ids::{BucketId, NodeTime, SubscriptionName};
use headwater_core::invalid::code;
use headwater_core::retention_rule::RetentionRule;
use headwater_core::subscription::Fence;
use headwater_core::values::{Definition, Secret, WakeId};
use headwater_core::webhook_policy::{Allowed, WebhookPolicy};
use headwater_core::webhook_url::WebhookUrl;
use headwater_core::wire::changes::{After, ChangeToken, ChangesQuery};
use headwater_core::wire::lease::{self, PoolLeases};
use headwater_core::wire::path::{self, Target};
use headwater_core::wire::pools::{self, KnownClusters};
use headwater_core::wire::subscription::{CLAIM_LIMIT_MAX, STREAMS_MAX, SubscriptionBody};

/// Input: a JSON body. Each of its lines is also given to the other parsers.
pub(crate) fn run(data: &[u8]) {
    let demo = BucketId::parse("demo").expect("a valid id");
    body(&BucketId::base(), data);
    body(&demo, data);
    let text = String::from_utf8_lossy(data);
    for (line, next) in text.lines().zip(text.lines().cycle().skip(1)) {
        if let Ok(rule) = RetentionRule::parse(line) {
            assert_eq!(RetentionRule::parse(&rule.to_string()), Ok(rule));
        }
        if let Ok(glob) = Glob::parse(line) {
            assert!(!glob.matches(next) || has_literal_parts(&glob, next), "the index finds it");
        }
        if let Ok(url) = WebhookUrl::parse(line) {
            assert!(url.is_https() || WebhookPolicy::default().check(&url).is_err());
            let policy =
                WebhookPolicy { loopback: true, allowed: Vec::from_iter(Allowed::parse(next)) };
            assert!(policy.check_address(&url, [169, 254, 0, 1].into()).is_err(), "link-local");
            let request = http::Request::post(url.target()).header("host", url.authority());
            assert!(request.body(()).is_ok(), "it can be sent");
        }
        if let Ok(ChangesQuery { after: After::Token(token), .. }) =
            ChangesQuery::parse(&demo, Some(line))
        {
            assert_eq!(ChangeToken::parse(&token.to_string()), Ok(token));
        }
        for bucket in ["", "demo"] {
            let parse = |text: &str| lease::parse(text, bucket, code::INVALID_HEADER).ok();
            if let Some(name) = parse(line) {
                assert_eq!(name.pool.bucket().as_str(), bucket);
                let text = PoolLeases::of(&name.pool).encode(name.generation, name.id);
                assert_eq!(parse(&text), Some(name));
            }
        }
        if let Ok(target) = path::parse(line)
            && let Ok(name) = pools::name(&target)
        {
            assert!(pools::is_claim(&target) && SubscriptionName::new(demo.clone(), &name).is_ok());
        }
        if let Ok(known) = KnownClusters::parse(Some(line)) {
            let hop = known.next_hop("own", &BTreeSet::from(["near"]));
            assert!(hop.is_none_or(|it| it == "near"), "a claim goes only to a neighbor");
        }
        if let Ok(Target::Subscription { name, .. }) = path::parse(line) {
            let encoded = path::encode_subscription(&name);
            let again = path::parse(&encoded);
            assert!(matches!(again, Ok(Target::Subscription { name: same, .. }) if same == name));
        }
    }
}

fn has_literal_parts(glob: &Glob, name: &str) -> bool {
    let rest = name.strip_prefix(glob.prefix()).and_then(|rest| {
        glob.infixes().try_fold(rest, |rest, infix| Some(rest.split_once(infix)?.1))
    });
    rest.is_some_and(|rest| rest.ends_with(glob.suffix()))
}

/// The requests of a pool's workers stay within their limits, and name each wake once.
fn pool_bodies(pool: &SubscriptionName, body: &SubscriptionBody<'_>) {
    let (acks, releases) = (body.pool_acks(pool).ok(), body.pool_releases(pool).ok());
    let of_ack = acks.as_ref().and_then(|wakes| wakes.claim.clone());
    for claim in body.pool_claim().into_iter().chain(of_ack) {
        assert!((1..=CLAIM_LIMIT_MAX).contains(&claim.limit));
    }
    assert!(body.name_claim().map_or(0, |claim| claim.limit) <= CLAIM_LIMIT_MAX);
    for wakes in acks.iter().chain(&releases) {
        let generations: BTreeSet<_> = wakes.acks.iter().map(|it| it.fence.generation).collect();
        assert_eq!(generations.len(), wakes.acks.len());
        assert!((1..=if wakes.is_list { STREAMS_MAX } else { 1 }).contains(&wakes.acks.len()));
    }
    if let Some(wakes) = acks {
        let offsets: usize = wakes.acks.iter().map(|ack| ack.offsets.len()).sum();
        assert!(offsets <= STREAMS_MAX);
        assert_eq!(offsets, wakes.incarnations.len(), "the handler pairs them");
        assert_eq!(offsets, wakes.alarms.len(), "the handler pairs them");
        assert!(wakes.acks.iter().all(|ack| ack.done || ack.failure.is_none()));
        assert!(wakes.claim.is_none() || (wakes.is_list && !wakes.is_heartbeat()));
        for Fence { wake_id, .. } in wakes.acks.iter().map(|ack| &ack.fence) {
            let digits = wake_id.get(2..).unwrap_or_default();
            let id = WakeId(u64::from_str_radix(digits, 16).unwrap_or(0));
            assert_eq!(id.is_written_as(wake_id), id.to_string() == *wake_id);
        }
    }
}

/// Recovery must be able to read each configuration that is accepted.
fn body(bucket: &BucketId, data: &[u8]) {
    let Ok(body) = SubscriptionBody::parse(bucket, data) else { return };
    let name = SubscriptionName::new(bucket.clone(), "a").expect("a valid id");
    pool_bodies(&name, &body);
    assert!(body.ack().map_or(0, |ack| ack.offsets.len()) <= STREAMS_MAX);
    assert!(body.cursors().map_or(0, |cursors| cursors.len()) <= STREAMS_MAX);
    let (update, Ok(creation)) = (body.update(), body.creation()) else { return };
    assert!(creation.is_fulfilled_by(&creation.config), "the request can be repeated");
    let config = creation.config;
    assert!(update.ok().is_none_or(|update| update.pattern == config.pattern));
    let (created_at, secret, server_url) = (NodeTime(0), Secret([0; 32]), String::new());
    let created = SubscriptionChange::Created(Arc::new(Definition {
        config,
        created_at,
        secret,
        server_url,
    }));
    let entry = Entry::Subscription(name, Box::new(created));
    assert_eq!(Entry::decode(&entry.encode()), Ok(entry));
}
