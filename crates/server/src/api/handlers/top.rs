//! `GET /-/top`: the busiest streams and buckets.

use std::collections::HashMap;

use headwater_contract::{BusyBucket, BusyStream, Top, Traffic};
use headwater_core::wire::query;
use http::StatusCode;

use crate::common::metrics::Metrics;
use crate::common::metrics::busiest::{self, SPAN};
use crate::http::{HandlerResult, Head, respond};

pub(crate) fn show(metrics: &Metrics, head: &Head) -> HandlerResult {
    let (by, limit) = query::busiest(head.uri.query())?;
    let mut loads = HashMap::new();
    let mut parts = HashMap::new();
    metrics.each_worker(|worker| {
        worker.busiest.add_to(&mut loads, metrics.age());
        worker.busiest.add_parts_to(&mut parts, metrics.age());
    });
    let busiest::Tops { streams, buckets } = busiest::top(loads, parts, by, limit as usize);
    let streams = streams
        .into_iter()
        .map(|(name, it)| BusyStream { stream: name.into(), traffic: traffic(it) });
    let buckets = buckets
        .into_iter()
        .map(|(id, it)| BusyBucket { bucket_id: id.into(), traffic: traffic(it) });
    let top =
        Top { seconds: SPAN.as_secs(), streams: streams.collect(), buckets: buckets.collect() };
    Ok(respond::json(StatusCode::OK, &top))
}

fn traffic(busiest::Traffic { requests, received, sent }: busiest::Traffic) -> Traffic {
    Traffic { requests, received_bytes: received, sent_bytes: sent }
}
