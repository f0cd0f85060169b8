//! The attributes that a state's definition stores with its events, in listings and in the feed.

use futures_util::future::try_join_all;
use headwater_client::{
    CreateOptions, Fault, Headwater, ListOptions, Result, State, VersionedState,
    update_all_blocking,
};
use http::Response;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::server::{Server, code, on_each_surface, texts};
use crate::state::create;
use crate::support::Log;

/// Its summary is its last event.
#[derive(Debug, Default, Clone, PartialEq, Serialize, Deserialize)]
struct Job(Value);

impl State for Job {
    type Event = Value;

    fn fold(&mut self, event: Value) {
        self.0 = event;
    }
}

impl VersionedState for Job {
    const STATE_NAME: &str = "job";
    const VERSION: u64 = 1;
    const INFALLIBLE_FOLD: bool = true;
    const ATTRS: Option<fn(&Self) -> Value> = Some(|job| job.0.clone());
}

fn set(summary: Value) -> impl Fn(&Job) -> Result<Vec<Value>> {
    move |_| Ok(vec![summary.clone()])
}

#[test]
fn an_update_sets_only_the_members_of_its_summary_and_a_duplicate_none() -> Result<()> {
    on_each_surface(|_, stream| {
        stream.set_attrs(&json!({ "title": "kept" }))?;
        let job = stream.state::<Job>();
        let start = set(json!({ "status": "running", "step": 1 }));
        job.update(Some("start"), &start)?;
        assert_eq!(stream.attrs()?, json!({ "title": "kept", "status": "running", "step": 1 }));
        job.update(None, set(json!({ "status": "done", "step": null })))?;
        assert!(job.update(Some("start"), &start)?.duplicate);
        assert_eq!(stream.attrs()?, json!({ "title": "kept", "status": "done" }));
        Ok(())
    })
}

#[test]
fn no_event_is_stored_without_its_summary() -> Result<()> {
    let server = Server::new();
    let stream = create(&server)?;
    let job = stream.state::<Job>();
    assert_eq!(job.update(None, set(json!(1))).unwrap_err().fault(), Some(Fault::Argument));
    let large = json!({ "text": "x".repeat(20_000) });
    assert_eq!(code(job.update(None, set(large))), "INVALID_ATTRIBUTES");

    let proxy = Log::default().failing("/-/append", usize::MAX, 404);
    let behind_proxy = server.client().with_http_client(proxy).stream("demo/a")?;
    let refused = behind_proxy.state::<Job>().update(None, set(json!({ "status": "done" })));
    assert_eq!(refused.unwrap_err().status(), Some(404));
    assert!(texts(stream.read("-1")).is_empty());
    Ok(())
}

#[tokio::test]
async fn concurrent_updates_leave_the_summaries_of_their_last_events() -> Result<()> {
    let mut server = Server::new();
    let bucket = server.async_client().bucket("demo")?;
    let run = async |number: usize| {
        let job = bucket.stream(&format!("job-{}", number % 10))?.state::<Job>();
        let job = job.create_on_update(CreateOptions::default());
        for step in 0..3 {
            job.update(None, set(json!({ "writer": number, "step": step }))).await?;
        }
        Result::<()>::Ok(())
    };
    try_join_all((0..20).map(run)).await?;
    server.restart();
    let bucket = server.client().bucket("demo")?;
    let entries: Vec<_> = bucket.list(ListOptions { attrs: true, ..Default::default() }).collect();
    assert_eq!(entries.len(), 10);
    for entry in entries {
        let entry = entry?;
        let job = bucket.stream(&entry.stream_id)?.state::<Job>().load()?;
        assert_eq!(entry.attrs.as_ref(), Some(&job.state.0));
    }
    Ok(())
}

#[test]
fn the_feed_and_a_filtered_listing_have_the_summaries() -> Result<()> {
    let server = Server::new();
    let bucket = server.client().bucket("demo")?;
    let streams = [bucket.stream("a")?, bucket.stream("b")?];
    streams.iter().try_for_each(headwater_client::Stream::create)?;
    let mut feed = bucket.changes_with_attrs(None, "b");
    assert_eq!(feed.next().unwrap()?.streams.len(), 1);

    let events = ["done", "failed"].map(|status| vec![json!({ "status": status })]);
    let handles = streams.each_ref().map(headwater_client::Stream::state::<Job>);
    update_all_blocking(handles, None, |_| Result::<_>::Ok(events.clone()))?;
    let failed = bucket.list_by_attr("status=failed", ListOptions::default());
    assert!(failed.map(|entry| entry.unwrap().stream_id).eq(["b"]));
    let mut changed = feed.by_ref().flat_map(|changes| changes.unwrap().streams);
    assert_eq!(changed.next().unwrap().attrs, Some(json!({ "status": "failed" })));

    let json = [("content-type", "application/json")];
    server.client().request("PUT", "/demo/b/attrs", &json, br#"{"n":1e999}"#)?;
    assert_eq!(changed.next().unwrap().attrs, Some(json!({ "n": null })));
    streams[1].delete()?;
    assert!(feed.any(|changes| changes.unwrap().deleted == ["b"]));
    Ok(())
}

/// A server whose feed has no attributes and no offsets of forks.
pub(crate) fn earlier_server() -> Headwater {
    const PAGE: &[u8] =
        br#"{"next":"1","complete":true,"streams":[{"stream_id":"a","status":"Open",
        "content_type":"text/plain","tail_offset":0,"created_at_ms":1,"last_write_at_ms":1}]}"#;
    let page = |_: &str| Response::builder().header("content-type", "application/json").body(PAGE);
    Headwater::new("http://127.0.0.1", None).with_http_client(Log::default().mock(page))
}

#[test]
fn a_feed_without_the_requested_attributes_fails() -> Result<()> {
    let bucket = earlier_server().bucket("demo")?;
    assert_eq!(bucket.changes(None, "").next().unwrap()?.streams.len(), 1);
    let error = bucket.changes_with_attrs(None, "").next().unwrap().unwrap_err();
    assert!(error.to_string().contains("no attributes"), "{error}");
    Ok(())
}
