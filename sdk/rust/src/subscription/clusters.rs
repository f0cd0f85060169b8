//! Claims from the pools of one name in all buckets, in each cluster that splits have made.
//!
//! Among several clusters, a claim either takes slots or waits, so that a cluster without work
//! holds none. The acks claim nothing, so that the buckets take turns.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use http::Method;
use serde::Deserialize;
use serde_json::json;
use tokio::time::{Instant, sleep, sleep_until};

use super::AsyncSubscription;
use super::claim::claim_with;
use super::options::Stop;
use super::pool::{ClaimEnd, Claims, MAX_WAKES_PER_CLAIM};
use super::pool_acks::{PoolWake, add_first_pages};
use super::slot_requests::SlotRequests;
use crate::error::{HeadwaterError, Result};
use crate::follow::RawEntry;
use crate::response;
use crate::retry::{Backoff, FIRST_DELAY, Patience};

/// The store of a cluster. `None` until a response names one.
type Cluster = Option<String>;

#[derive(Deserialize)]
struct Answer<'a> {
    wakes: Vec<PoolWake>,
    #[serde(borrow)]
    streams: HashMap<String, Vec<RawEntry<'a>>>,
    ready: bool,
    cluster: Cluster,
    neighbors: Vec<String>,
}

#[derive(Default)]
struct Claimed {
    wakes: Vec<PoolWake>,
    is_ready: bool,
    /// The cluster that has responded, with each of its neighbors.
    splits: Vec<(String, String)>,
}

/// The cluster and the limit of a claim, and its result.
type Ended = (Cluster, usize, Result<Claimed>);

/// The failures of a cluster since its last response.
#[derive(Default)]
struct Outage {
    backoff: Backoff,
    has_refused_credential: bool,
}

pub(super) struct Clusters<'a> {
    pools: &'a AsyncSubscription,
    worker: &'a str,
    stop: &'a Stop,
    concurrency: usize,
    neighbors: BTreeMap<String, BTreeSet<String>>,
    outages: HashMap<String, Outage>,
    /// The clusters that have a ready stream, in the order in which they get free slots.
    in_line: VecDeque<Cluster>,
    /// The open claims that take slots, and the sum of their limits.
    taking: FuturesUnordered<BoxFuture<'a, Ended>>,
    reserved: usize,
    waiting: FuturesUnordered<BoxFuture<'a, Ended>>,
    requests: HashMap<String, Weak<SlotRequests>>,
}

impl<'a> Clusters<'a> {
    pub(super) fn new(
        pools: &'a AsyncSubscription,
        worker: &'a str,
        stop: &'a Stop,
        concurrency: usize,
    ) -> Self {
        let (neighbors, outages, taking, waiting, requests) = Default::default();
        let (in_line, reserved) = (VecDeque::from([None]), 0);
        Self {
            pools,
            worker,
            stop,
            concurrency,
            neighbors,
            outages,
            in_line,
            taking,
            reserved,
            waiting,
            requests,
        }
    }

    fn claim(&self, cluster: Cluster, limit: usize, delay: Duration) -> BoxFuture<'a, Ended> {
        let route = cluster.as_deref().map(|cluster| self.route_to(cluster));
        let request = self.pools.request(Method::POST, "/claim").query("cluster", route.as_deref());
        let request = request.json_body(&json!({ "worker": self.worker, "limit": limit }));
        let waits = cluster.is_none() || limit == 0;
        let request = if waits { request.waiting() } else { request.header("prefer", "wait=0") };
        let patience = if cluster.is_some() { Patience::NONE } else { Patience::Unlimited };
        let stop = self.stop;
        Box::pin(async move {
            if !delay.is_zero() {
                sleep(delay).await;
            }
            let began = Instant::now();
            let claimed = claim_with(request, patience, stop, parse).await;
            let claimed = claimed.map(Option::unwrap_or_default);
            // A server that is stopping ends each claim at once.
            if waits && claimed.as_ref().is_ok_and(|it| it.wakes.is_empty() && !it.is_ready) {
                stop.interrupt(sleep_until(began + FIRST_DELAY)).await;
            }
            (cluster, limit, claimed)
        })
    }

    fn wait_for(&self, cluster: String, delay: Duration) {
        self.waiting.push(self.claim(Some(cluster), 0, delay));
    }

    /// That cluster, and then all others by their distance from it.
    fn route_to(&self, cluster: &str) -> String {
        let (mut route, mut at) = (vec![cluster], 0);
        while let Some(neighbors) = route.get(at).and_then(|each| self.neighbors.get(*each)) {
            for next in neighbors {
                if !route.contains(&next.as_str()) {
                    route.push(next);
                }
            }
            at += 1;
        }
        route.join(",")
    }

    fn note_response(&mut self, cluster: Cluster, claimed: Claimed) -> ClaimEnd {
        let known: BTreeSet<_> = self.neighbors.keys().cloned().collect();
        for (one, other) in claimed.splits {
            self.neighbors.entry(one.clone()).or_default().insert(other.clone());
            self.neighbors.entry(other).or_default().insert(one);
        }
        for new in self.neighbors.keys().filter(|it| !known.contains(*it)) {
            self.wait_for(new.clone(), Duration::ZERO);
        }
        self.outages.retain(|failed, _| Some(failed) != cluster.as_ref());
        match cluster {
            None if !self.neighbors.is_empty() => {}
            Some(cluster) if !claimed.is_ready => self.wait_for(cluster, Duration::ZERO),
            cluster => self.in_line.push_back(cluster),
        }
        ClaimEnd::Wakes(claimed.wakes)
    }

    fn note_failure(&mut self, cluster: String, error: HeadwaterError) -> ClaimEnd {
        // Each failover ends a waiting claim once.
        let is_expected = error.is_retryable() && !self.outages.contains_key(&cluster);
        let outage = self.outages.entry(cluster.clone()).or_default();
        outage.has_refused_credential = matches!(error.status(), Some(401 | 403));
        let asked = match &error {
            HeadwaterError::Refused { retry_after: Some(asked), .. } => *asked,
            _ => Duration::ZERO,
        };
        let delay = outage.backoff.next_delay().max(asked);
        let refusing = self.outages.values().filter(|it| it.has_refused_credential).count();
        if refusing == self.neighbors.len() {
            return ClaimEnd::Fatal(error);
        }
        self.wait_for(cluster.clone(), delay);
        if is_expected { ClaimEnd::Wakes(Vec::new()) } else { ClaimEnd::Failed(cluster, error) }
    }
}

impl Claims for Clusters<'_> {
    /// No cluster gets more than its share of all slots, because its response may never come.
    fn begin(&mut self, free_slots: Option<usize>) {
        let Some(free_slots) = free_slots else { return self.waiting.clear() };
        let most = self.concurrency.div_ceil(self.neighbors.len().max(1)).min(MAX_WAKES_PER_CLAIM);
        while free_slots > self.reserved
            && let Some(cluster) = self.in_line.pop_front()
        {
            let limit = (free_slots - self.reserved).div_ceil(self.in_line.len() + 1).min(most);
            self.reserved += limit;
            self.taking.push(self.claim(cluster, limit, Duration::ZERO));
        }
    }

    async fn next(&mut self) -> Option<ClaimEnd> {
        let (cluster, limit, result) = tokio::select! {
            Some(ended) = self.taking.next() => ended,
            Some(ended) = self.waiting.next() => ended,
            else => return None,
        };
        self.reserved -= limit;
        Some(match (result, cluster) {
            (Ok(claimed), cluster) => self.note_response(cluster, claimed),
            (Err(error), Some(cluster)) => self.note_failure(cluster, error),
            (Err(error), None) => ClaimEnd::Fatal(error),
        })
    }

    fn pool_of(&mut self, wake: &PoolWake) -> Result<(AsyncSubscription, Arc<SlotRequests>)> {
        let bucket = wake.bucket_id.as_deref().unwrap_or_default();
        let pool =
            AsyncSubscription::new(&self.pools.session, &format!("/{bucket}"), &self.pools.id)?;
        let requests = self.requests.get(bucket).and_then(Weak::upgrade).unwrap_or_else(|| {
            // Only when the table would grow, so that the cost for each turn is small.
            if self.requests.len() == self.requests.capacity() {
                self.requests.retain(|_, requests| requests.strong_count() > 0);
            }
            let requests = Arc::new(SlotRequests::new(&pool, self.worker, self.stop));
            self.requests.insert(bucket.to_owned(), Arc::downgrade(&requests));
            requests
        });
        Ok((pool, requests))
    }
}

fn parse(body: &[u8]) -> Result<Claimed> {
    let Answer { mut wakes, mut streams, ready, cluster, neighbors } = response::json(body)?;
    for of_bucket in wakes.chunk_by_mut(|one, next| one.bucket_id == next.bucket_id) {
        let entries = of_bucket.first().and_then(|it| streams.remove(it.bucket_id.as_ref()?));
        add_first_pages(of_bucket, entries.unwrap_or_default());
    }
    let splits = neighbors.into_iter().filter_map(|it| Some((cluster.clone()?, it))).collect();
    Ok(Claimed { wakes, is_ready: ready, splits })
}
