//! Several states of one stream, and whose snapshot each one uses.

use std::sync::mpsc;

use headwater_client::{Result, State, StateHandle, Stream, VersionedState};
use serde::{Deserialize, Serialize};

use crate::server::{Server, on_each_surface};
use crate::state::{Balance, book, create};

const COUNT: &str = "application/json; state-version=1; state-name=%43ount%20%c3%bc";
const UNNAMED: &str = "application/json; state-version=1";

#[derive(Debug, Default, Clone, PartialEq, Serialize, Deserialize)]
struct Count(i64);

impl State for Count {
    type Event = i64;

    fn fold(&mut self, _: i64) {
        self.0 += 1;
    }
}

impl VersionedState for Count {
    const STATE_NAME: &str = "Count ü";
    const VERSION: u64 = 1;

    fn migrate(version: u64, snapshot: &[u8]) -> Option<Self> {
        let tally = snapshot.strip_prefix(b"\xff").filter(|_| version == 0)?;
        tally.len().try_into().ok().map(Self)
    }
}

fn publisher<S: VersionedState>(stream: &Stream, events: u64) -> StateHandle<S> {
    stream.state().snapshot_every(events).on_error(|error| panic!("{error}"))
}

/// Appends 500, publishes the state 70 there, and appends 500 again. Returns that offset.
fn publish(stream: &Stream, content_type: &str) -> Result<String> {
    let offset = stream.append("500")?.offset;
    stream.publish_snapshot(&offset, b"70", content_type)?;
    stream.append("500").map(|_| offset)
}

fn snapshot(stream: &Stream) -> Result<String> {
    Ok(String::from_utf8_lossy(&stream.bootstrap()?.snapshot.unwrap_or_default()).into())
}

#[test]
fn a_snapshot_with_another_name_is_neither_used_nor_replaced() -> Result<()> {
    let server = Server::new();
    let stream = create(&server)?;
    let (sender, errors) = mpsc::channel();
    let early = publisher::<Count>(&stream, 1).on_error(move |error| drop(sender.send(error)));
    early.load()?;
    let offset = publish(&stream, &format!("{UNNAMED}; state-name=balance"))?;
    for handle in [&early, &early, &publisher(&stream, 1).on_error(drop)] {
        assert_eq!(handle.load()?.state.0, 2);
    }
    assert_eq!((snapshot(&stream)?, errors.try_iter().count()), ("70".to_owned(), 1));

    stream.retain(&offset)?;
    let error = stream.state::<Count>().load().unwrap_err();
    assert_eq!(error.code(), Some("OFFSET_TRIMMED"));
    assert!(error.to_string().contains(r#""balance", not to "Count ü""#), "{error}");
    Ok(())
}

#[test]
fn a_named_state_takes_over_an_unnamed_snapshot_unless_that_is_newer() -> Result<()> {
    let server = Server::new();
    let stream = create(&server)?;
    publish(&stream, UNNAMED)?;
    assert_eq!(publisher::<Count>(&stream, 100).load()?.state.0, 2);
    let published = server.client().request("GET", "/demo/a/snapshot", &[], b"")?;
    assert_eq!(published.headers()["content-type"], COUNT);
    assert_eq!(publisher(&stream, 1).on_error(drop).update(None, book(1))?.state.0, 1001);
    assert_eq!(snapshot(&stream)?, "2");

    publish(&stream, "application/json; state-version=2")?;
    assert_eq!(publisher::<Count>(&stream, 1).load()?.state.0, 5);
    assert_eq!(snapshot(&stream)?, "70");
    Ok(())
}

#[test]
fn a_snapshot_is_trusted_with_the_same_name_or_without_a_name_and_history() -> Result<()> {
    on_each_surface(|_, stream| {
        let offset = publish(stream, &format!(r#"{UNNAMED};State-Name="%43OUNT%20%C3%BC""#))?;
        assert_eq!(stream.state::<Count>().load()?.state.0, 71);
        stream.retain(&offset)?;
        stream.retain(&publish(stream, UNNAMED)?)?;
        assert_eq!(stream.state::<Count>().load()?.state.0, 71);
        Ok(())
    })
}

#[test]
fn a_snapshot_is_published_after_a_number_of_events_of_any_handle() -> Result<()> {
    let server = Server::new();
    let stream = create(&server)?;
    let kept = publisher(&stream, 3);
    for expected in ["", "", "3", "3", "3", "6"] {
        kept.update(None, book(1))?;
        assert_eq!(snapshot(&stream)?, expected);
    }
    for expected in ["6", "6", "9"] {
        publisher(&stream, 3).update(None, book(1))?;
        assert_eq!(snapshot(&stream)?, expected);
    }
    Ok(())
}

#[test]
fn a_running_handle_or_follower_does_not_undo_a_repaired_snapshot() -> Result<()> {
    let server = Server::new();
    let stream = create(&server)?;
    let handle = publisher::<Balance>(&stream, 1);
    let mut states = handle.follow().map(|loaded| loaded.unwrap().state.0);
    assert_eq!(states.next(), Some(handle.load()?.state.0));
    publish(&stream, &format!("{UNNAMED}; state-name=balance"))?;
    for expected in ["70", "572", "573"] {
        handle.update(None, book(1))?;
        states.next();
        assert_eq!(snapshot(&stream)?, expected);
    }
    stream.append("1")?;
    stream.close()?;
    assert_eq!((states.last(), snapshot(&stream)?), (Some(574), "574".to_owned()));
    Ok(())
}

#[test]
fn migrate_gets_the_bytes_of_a_snapshot_without_a_label() -> Result<()> {
    let server = Server::new();
    let stream = create(&server)?;
    let offset = stream.append("500")?.offset;
    stream.publish_snapshot(&offset, b"\xff|||", "application/octet-stream")?;
    stream.append("500")?;
    assert_eq!(stream.state::<Count>().load()?.state.0, 4);
    assert_eq!(stream.state::<Balance>().load()?.state.0, 1000);
    stream.retain(&offset)?;
    assert_eq!(stream.state::<Count>().load()?.state.0, 4);
    let error = stream.state::<Balance>().load().unwrap_err();
    assert!(error.to_string().contains("Convert it in `migrate`"), "{error}");
    Ok(())
}
