//! `GET /-/top`: the busiest streams and buckets.

use std::collections::HashMap;

use headwater_core::wire::query;
use http::StatusCode;
use http::request::Parts;
use serde_json::{Value, json};

use crate::common::metrics::Metrics;
use crate::common::metrics::busiest::{self, SPAN, Top};
use crate::http::{HandlerResult, respond};

pub(crate) fn show(metrics: &Metrics, head: &Parts) -> HandlerResult {
    let (by, limit) = query::busiest(head.uri.query())?;
    let mut loads = HashMap::new();
    let mut parts = HashMap::new();
    metrics.each_worker(|worker| {
        worker.busiest.add_to(&mut loads, metrics.age());
        worker.busiest.add_parts_to(&mut parts, metrics.age());
    });
    let busiest::Tops { streams, buckets } = busiest::top(loads, parts, by, limit as usize);
    let body = json!({
        "seconds": SPAN.as_secs(),
        "streams": entries("stream", streams),
        "buckets": entries("bucket_id", buckets),
    });
    Ok(respond::json(StatusCode::OK, &body))
}

fn entries(name: &str, loads: Top) -> Vec<Value> {
    let entry = |(what, load): (Box<str>, busiest::Traffic)| {
        json!({
            name: what,
            "requests": load.requests,
            "received_bytes": load.received,
            "sent_bytes": load.sent,
        })
    };
    loads.into_iter().map(entry).collect()
}
