//! The checks after the last split. A fresh node of each cluster must have all that clients have
//! seen of its buckets, and after a purge nothing of the others, and no redacted secret.

use std::collections::BTreeSet;

use headwater_core::ids::StreamName;
use headwater_core::stream::read::StreamMetadata;

use super::pool;
use super::process::Process;
use super::seen::{
    BUCKETS, LOGS, PRODUCERS, bucket_id, count_batches, marker, name_in, snapshot_at,
};
use super::shared::ClusterNo;
use super::world::World;
use crate::cluster::env::Env;
use crate::cluster::network::LATE_MAX;
use crate::oracle::{Check, violation};

pub(super) fn check(world: &mut World) -> Check {
    world.shared.has_clients.set(false);
    world.processes.values().for_each(|process| process.host.end());
    world.run_for(LATE_MAX)?;
    world.shared.seen.borrow_mut().woken.clear();
    let splits = world.shared.moves.borrow().len();
    (0..=splits).try_for_each(|cluster| check_cluster(world, cluster))?;
    world.shared.seen.borrow().record.check()
}

fn check_cluster(world: &mut World, cluster: ClusterNo) -> Check {
    let fresh = world.start(cluster, 0);
    fresh.env().bucket.lock().lost.clear();
    world.run_until("a fresh owner", |_| fresh.is_serving.get())?;
    let (own, foreign): (Vec<_>, Vec<_>) =
        BUCKETS.into_iter().partition(|it| world.shared.home(it) == cluster);
    let redacted = fresh.redacted_secrets();
    let had_secret = object_with(fresh.env(), &redacted).is_some();
    let purges = &fresh.engine().purges;
    let requested_at = purges.request();
    let is_purged = |_: &_| purges.status().oldest_deletion.is_none_or(|it| it > requested_at);
    world.run_until("the end of a purge", is_purged)?;
    if let Some(key) = object_with(fresh.env(), &redacted) {
        return violation!("after its purge, cluster {cluster} has a redacted secret in {key}");
    }
    if had_secret {
        fresh.env().count("split: purge erased redacted bytes");
    }
    for bucket in own {
        world.run_client(&fresh, "the data", move |it| it.check_bucket(bucket))?;
        let is_woken = |it: &World| it.shared.seen.borrow().woken.contains(&bucket_id(bucket));
        world.run_until("a wake", is_woken)?;
    }
    pool::finish_work(world, &fresh)?;
    for bucket in foreign {
        if fresh.engine().bucket_now(&bucket_id(bucket)).is_some_and(|it| !it.listed.is_empty()) {
            return violation!("cluster {cluster} has kept streams of {bucket}");
        }
        let markers = [marker(&name_in(bucket, LOGS[0]))].into();
        if let Some(key) = object_with(fresh.env(), &markers) {
            return violation!("after its purge, cluster {cluster} has data of {bucket} in {key}");
        }
    }
    for (id, (bucket, is_valid)) in &world.shared.seen.borrow().keys {
        let is_expected =
            if world.shared.home(bucket) == cluster { *is_valid } else { Some(false) };
        if is_expected.is_some_and(|it| it != fresh.engine().key_now(*id).is_some()) {
            return violation!("cluster {cluster} should have a key of {bucket}: {is_expected:?}");
        }
    }
    fresh.host.end();
    Ok(())
}

impl Process {
    fn check_bucket(&self, bucket: &'static str) -> Option<()> {
        let (env, seen) = (self.env(), &self.shared.seen);
        // Each producer may first repeat a batch that is stored already, which wakes nobody.
        (0..=LOGS.len() * PRODUCERS.len()).try_for_each(|_| self.append(bucket))?;
        for name in LOGS.map(|local| name_in(bucket, local)) {
            let metadata = self.look_up(&name)?;
            let content = self.content(&metadata)?;
            env.report(seen.borrow().check_content(&name, &content))?;
            let Some(snapshot) = metadata.snapshot else { continue };
            let body = self.reading(|| self.engine().blobs().open(snapshot.blob)?.read(0, 1_000));
            if body.as_deref().ok() != Some(snapshot_at(&name, snapshot.offset).as_bytes()) {
                env.fail(format!("missing: the snapshot of {} is {body:?}", name.key()));
            }
        }
        self.check_secrets(bucket)?;
        let forks = seen.borrow().forks.clone();
        let mut forks = forks.iter().filter(|(name, _)| name.bucket_str() == bucket);
        forks.try_for_each(|(name, source)| self.check_fork(name, source))
    }

    fn check_fork(&self, name: &StreamName, source: &StreamName) -> Option<()> {
        let content = self.content(&self.engine().stream_now(name)?.metadata)?;
        if self.shared.home(source.bucket_str()) != self.cluster && !content.is_empty() {
            self.host.event("client: fork of the other side read");
        }
        self.env().report(count_batches(source, &content)).map(drop)
    }

    pub(super) fn content(&self, metadata: &StreamMetadata) -> Option<Vec<u8>> {
        let mut reader = self.engine().log.range(metadata, metadata.retained, metadata.tail);
        let mut content = Vec::new();
        while let Some(chunk) =
            self.reading(|| reader.next()).inspect_err(|it| self.check_error(it)).ok()?
        {
            content.extend_from_slice(&chunk.bytes);
        }
        (content.len() as u64 == metadata.tail.0).then_some(content)
    }
}

/// The key of an object that contains one of `texts`, which have the same length.
fn object_with(env: &Env, texts: &BTreeSet<String>) -> Option<String> {
    let len = texts.first()?.len();
    let is_wanted = |window: &[u8]| texts.iter().any(|text| text.as_bytes() == window);
    env.bucket.lock().object_with(|bytes| bytes.windows(len).any(is_wanted))
}
