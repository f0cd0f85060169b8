//! `GET /-/metrics`: all metrics, in the text formats of Prometheus.

mod families;
mod object_store;
mod read_cache;

use std::sync::Arc;

use http::{StatusCode, header};

use crate::api::{App, Node};
use crate::common::blocking;
use crate::common::metrics::{self, Format};
use crate::http::{Body, HandlerResult, Head, respond};

pub(crate) async fn scrape(node: &Node, app: &Arc<App>, head: &Head) -> HandlerResult {
    let accept = head.headers.get(header::ACCEPT).and_then(|accept| accept.to_str().ok());
    let format = Format::accepted(accept.unwrap_or_default());
    let (space, files) = match node {
        Node::Owner(owner) => tokio::join!(
            owner.disk_status().space(&owner.engine),
            owner.disk_status().files(&app.config.data_dir)
        ),
        Node::Standby(_) => Default::default(),
    };
    let (node, app) = (node.clone(), Arc::clone(app));
    // This takes locks, so it has a thread of its own and does not wait behind requests.
    let text = blocking::watch(move || {
        let mut all = families::gather(&node, &app, space, &files);
        all.extend(read_cache::families(&app.read_cache));
        metrics::write(all, format)
    });
    Ok(respond::uncached(StatusCode::OK, format.media_type(), Body::Full(text.await?.into())))
}
