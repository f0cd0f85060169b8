//! Loads, updates and followers of a state handle.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};

use futures_util::FutureExt as _;
use futures_util::future::try_join_all;
use headwater_client::{BoxError, HeadwaterError, Result, State, Stream, VersionedState};
use serde::{Deserialize, Serialize};

use crate::server::{Server, code, on_each_surface, texts};
use crate::support::Log;

#[derive(Debug, Default, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Balance(pub(crate) i64);

impl State for Balance {
    type Event = i64;

    fn fold(&mut self, cents: i64) {
        self.0 += cents;
    }
}

impl VersionedState for Balance {
    const STATE_NAME: &str = "balance";
    const VERSION: u64 = 1;
}

pub(crate) fn no_funds() -> HeadwaterError {
    HeadwaterError::Invalid("no funds".to_owned())
}

pub(crate) fn book(cents: i64) -> impl Fn(&Balance) -> Result<Vec<i64>> {
    move |balance| if balance.0 + cents < 0 { Err(no_funds()) } else { Ok(vec![cents]) }
}

/// Creates `demo/a`.
pub(crate) fn create(server: &Server) -> Result<Stream> {
    let stream = server.client().stream("demo/a")?;
    stream.create().map(|()| stream)
}

fn recreate(stream: &Stream, event: &str) -> Result<()> {
    stream.delete()?;
    stream.create()?;
    stream.append(event).map(drop)
}

/// `demo/a`, with a client that calls `meanwhile` and loses the response to its first append.
fn with_lost_response(
    server: &Server,
    meanwhile: impl Fn() -> Result<()> + Send + Sync + 'static,
) -> Result<Stream> {
    let is_first = AtomicBool::new(true);
    let agent = Log::default().agent(move |line| {
        line.starts_with("POST") && is_first.swap(false, Ordering::Relaxed) && meanwhile().is_ok()
    });
    server.client().with_http_client(agent).stream("demo/a")
}

#[tokio::test]
async fn concurrent_updates_of_a_handle_take_one_request_each() -> Result<(), BoxError> {
    let server = Server::new();
    let stream = create(&server)?;
    let log = Log::default();
    let handle = server.client().with_http_client(log.agent(|_| false)).stream("demo/a")?.state();
    let updates = (0..50).map(|_| {
        let handle = handle.clone();
        tokio::task::spawn_blocking(move || handle.update(None, book(1)))
    });
    let updated = try_join_all(updates).await?.into_iter().collect::<Result<Vec<_>>>()?;
    let mut balances: Vec<_> = updated.iter().map(|updated| updated.state.0).collect();
    balances.sort_unstable();
    assert!(balances.into_iter().eq(1..=50));
    assert_eq!(log.count(""), 51);

    let loaded = handle.load()?;
    let head = stream.head()?;
    assert_eq!((loaded.offset, loaded.incarnation), (head.offset, head.incarnation));
    assert_eq!(log.count("bootstrap"), 1);
    Ok(())
}

#[test]
fn an_outdated_state_neither_accepts_nor_refuses_a_command() -> Result<()> {
    on_each_surface(|_, stream| {
        let handle = stream.state::<Balance>();
        handle.load()?;
        stream.append("100")?;
        assert_eq!(handle.update(None, book(-80))?.state.0, 20);
        stream.append("-20")?;
        assert_eq!(handle.update(None, book(-20)).err(), Some(no_funds()));
        stream.append("5")?;
        let or_nothing = |balance: &Balance| Ok(book(-5)(balance).unwrap_or_default());
        assert_eq!(handle.update::<HeadwaterError>(None, or_nothing)?.events, [-5]);
        assert!(handle.update(None, or_nothing)?.events.is_empty());
        assert_eq!(texts(stream.read("-1")), ["100", "-80", "-20", "5", "-5"]);
        Ok(())
    })
}

#[test]
fn a_retried_append_skips_no_event_of_another_writer() -> Result<()> {
    let server = Server::new();
    let other = create(&server)?;
    let stream = with_lost_response(&server, move || other.append("10").map(drop))?;
    let updated = stream.state().update(None, book(1))?;
    assert_eq!((updated.state.0, updated.events, updated.duplicate), (11, vec![1], false));
    Ok(())
}

#[test]
fn a_handle_never_mixes_two_incarnations() -> Result<()> {
    let server = Server::new();
    let stream = create(&server)?;
    let handle = stream.state();
    let first = handle.update(None, book(1))?;
    let pinned = stream.with_incarnation(first.incarnation.as_deref()).state();
    pinned.load()?;
    let mut states = handle.follow();
    assert_eq!(states.next().unwrap()?.state.0, 1);

    // Each new stream ends at the kept offset.
    recreate(&stream, "2")?;
    assert_eq!(code(states.next().unwrap()), "STREAM_REPLACED");
    assert_eq!(code(pinned.update(None, book(1))), "STREAM_REPLACED");
    assert_eq!(handle.load()?.state.0, 2);
    recreate(&stream, "7")?;
    assert_eq!(handle.update(None, book(-3))?.state.0, 4);
    recreate(&stream, "1000")?;
    assert_eq!(handle.update(None, book(1))?.state.0, 1001);

    let retrying = with_lost_response(&server, move || recreate(&stream, "9"))?.state();
    assert_eq!(code(retrying.update(None, book(1))), "STREAM_REPLACED");
    assert_eq!(retrying.load()?.state.0, 9);
    Ok(())
}

#[test]
fn a_follower_and_a_kept_state_continue_through_a_crash_and_a_trim() -> Result<()> {
    on_each_surface(|server, stream| {
        let handle = stream.state::<Balance>();
        let mut states = handle.follow().map(|loaded| loaded.unwrap().state.0);
        assert_eq!(states.next(), Some(0));
        handle.update(None, book(1))?;
        assert_eq!(states.next(), Some(1));
        let offset = stream.append("2")?.offset;
        stream.publish_snapshot(&offset, b"3", "application/json; state-version=1")?;
        stream.retain(&offset)?;
        server.restart();
        assert_eq!(states.next(), Some(3));
        assert_eq!(handle.update(None, book(4))?.state.0, 7);
        stream.close()?;
        assert_eq!(states.collect::<Vec<_>>(), [7]);
        Ok(())
    })
}

#[tokio::test]
async fn neither_a_dropped_update_nor_a_follower_blocks_the_next() -> Result<(), BoxError> {
    let server = Server::new();
    create(&server)?;
    let handle = server.async_client().stream("demo/a")?.state::<Balance>();
    let mut states = handle.follow();
    states.next().await.unwrap()?;
    assert!(states.next().now_or_never().is_none());
    handle.load().await?;
    assert!(handle.update(Some("a"), book(1)).now_or_never().is_none());
    let update = tokio::spawn(async move { handle.update(Some("a"), book(1)).await });
    assert_eq!(update.await??.state.0, 1);
    assert_eq!(states.next().await.unwrap()?.state.0, 1);
    Ok(())
}

/// Its fold panics at the first two negative events of the process.
#[derive(Default, Clone, PartialEq, Serialize, Deserialize)]
struct Readings(Vec<f64>);

impl State for Readings {
    type Event = f64;

    fn fold(&mut self, reading: f64) {
        static NEGATIVE: AtomicU8 = AtomicU8::new(0);
        self.0.push(reading);
        assert!(reading >= 0.0 || NEGATIVE.fetch_add(1, Ordering::Relaxed) >= 2);
    }
}

impl VersionedState for Readings {
    const STATE_NAME: &str = "readings";
    const VERSION: u64 = 1;
}

#[test]
fn an_unreadable_event_is_not_stored_and_a_panic_leaves_no_partial_state() -> Result<()> {
    let server = Server::new();
    let stream = create(&server)?;
    let handle = stream.state::<Readings>();
    let unreadable = handle.update(None, |_| Ok(vec![f64::NAN]));
    assert!(matches!(unreadable, Err(HeadwaterError::Invalid(_))));
    let negative = || handle.update::<HeadwaterError>(None, |_| Ok(vec![-1.0]));
    assert!(catch_unwind(AssertUnwindSafe(negative)).is_err());
    assert!(handle.load()?.state.0.is_empty());
    stream.append("1")?;
    stream.append("-1")?;
    assert!(catch_unwind(AssertUnwindSafe(|| handle.load())).is_err());
    assert_eq!(handle.load()?.state.0.len(), 2);
    Ok(())
}

#[test]
fn floats_survive_events_and_snapshots() -> Result<()> {
    let server = Server::new();
    let stream = create(&server)?;
    let readings: Vec<f64> = (1..=2000).map(|tenths| f64::from(tenths) * 0.1).collect();
    let handle = stream.state::<Readings>().with_snapshots();
    let updated = handle.update::<HeadwaterError>(None, |_| Ok(readings.clone()))?;
    stream.retain(&updated.offset)?;
    assert_eq!(stream.state::<Readings>().load()?.state.0, readings);
    Ok(())
}
