//! The snapshots of a state handle, and their versions.

use std::sync::mpsc;

use headwater_client::{
    Headwater, HeadwaterError, KeyOptions, Result, State, StateHandle, Stream, VersionedState,
};
use http::Request;
use serde::{Deserialize, Serialize};
use ureq::SendBody;
use ureq::middleware::MiddlewareNext;

use crate::agent::Agent;
use crate::server::{Server, code, on_each_surface, texts};
use crate::state::create;
use crate::support::{Log, until};

const THRESHOLD: usize = 8 << 10;

/// Version 3 converts the snapshots of version 2.
#[derive(Debug, Default, Clone, PartialEq, Serialize, Deserialize)]
struct Text<const VERSION: u64>(String);

impl<const VERSION: u64> State for Text<VERSION> {
    type Event = String;

    fn fold(&mut self, piece: String) {
        self.0.push_str(&piece);
    }
}

impl<const VERSION: u64> VersionedState for Text<VERSION> {
    const STATE_NAME: &str = "text";
    const VERSION: u64 = VERSION;

    fn migrate(version: u64, snapshot: &[u8]) -> Option<Self> {
        serde_json::from_slice(snapshot).ok().filter(|_| (version, VERSION) == (2, 3))
    }
}

fn publisher<const VERSION: u64>(stream: &Stream) -> StateHandle<Text<VERSION>> {
    stream.state().with_snapshots().on_error(|error| panic!("{error}"))
}

/// Appends an event that takes `bytes` with its quotes and separator, and returns its end.
fn write<S: VersionedState<Event = String>>(
    handle: &StateHandle<S>,
    bytes: usize,
) -> Result<String> {
    handle.update(None, |_| Ok(vec!["x".repeat(bytes - 3)])).map(|updated| updated.offset)
}

fn snapshot_offset(stream: &Stream) -> Result<String> {
    Ok(stream.head()?.snapshot_offset.unwrap_or_default())
}

#[test]
fn a_snapshot_is_published_when_the_events_outweigh_the_last_one() -> Result<()> {
    let server = Server::new();
    let stream = create(&server)?;
    let handle = publisher::<1>(&stream);
    write(&handle, THRESHOLD - 4)?;
    assert_eq!(snapshot_offset(&stream)?, "");
    assert_eq!(write(&handle, 4)?, snapshot_offset(&stream)?);
    let large = write(&handle, 2 * THRESHOLD)?;
    write(&handle, 2 * THRESHOLD)?;
    write(&stream.state::<Text<1>>(), 2 * THRESHOLD)?;
    assert_eq!(snapshot_offset(&stream)?, large);
    assert_eq!(publisher::<1>(&stream).load()?.offset, snapshot_offset(&stream)?);

    let mut states = handle.follow();
    states.next().unwrap()?;
    write(&stream.state::<Text<1>>(), 7 * THRESHOLD)?;
    assert_eq!(states.next().unwrap()?.offset, snapshot_offset(&stream)?);
    assert_eq!(texts(stream.read("-1")).len(), 6);
    Ok(())
}

#[test]
fn a_higher_version_repairs_a_snapshot_or_converts_it() -> Result<()> {
    let server = Server::new();
    let stream = create(&server)?;
    let offset = write(&publisher::<1>(&stream), 4)?;
    stream.publish_snapshot(
        &offset,
        b"\"bad\"",
        "application/json;a=b; State-Version=\"1\"; state-name=text",
    )?;
    assert_eq!(publisher::<1>(&stream).load()?.state.0, "bad");
    assert_eq!(publisher::<2>(&stream).load()?.state.0, "x");
    stream.retain(&write(&publisher::<2>(&stream), 4)?)?;
    assert_eq!(publisher::<3>(&stream).load()?.state.0, "xx");

    for (error, advice) in [
        (publisher::<1>(&stream).load().unwrap_err(), "version 2 instead of version 1. Upgrade"),
        (publisher::<4>(&stream).load().unwrap_err(), "version 2 instead of version 4. Convert"),
    ] {
        assert_eq!(error.code(), Some("OFFSET_TRIMMED"));
        assert!(error.to_string().contains(advice), "{error}");
    }
    Ok(())
}

#[test]
fn older_code_does_not_replace_a_newer_snapshot_that_it_has_not_seen() -> Result<()> {
    on_each_surface(|_, stream| {
        let older = publisher::<1>(stream);
        let offset = write(&older, 4)?;
        stream.publish_snapshot(
            &offset,
            b"\"x\"",
            "application/json; state-version=2; state-name=text",
        )?;
        write(&older, THRESHOLD)?;
        write(&older, THRESHOLD)?;
        assert_eq!(snapshot_offset(stream)?, offset);
        Ok(())
    })
}

#[test]
fn a_rule_waits_for_the_first_snapshot() -> Result<()> {
    on_each_surface(|_, stream| {
        stream.set_retention_rule("delete-after=1d")?;
        let beginning = publisher::<1>(stream).load()?.offset;
        assert_eq!(snapshot_offset(stream)?, "");
        stream.set_retention_rule("max-messages=1")?;
        let handle = publisher::<1>(stream);
        write(&handle, 4)?;
        write(&handle, 4)?;
        assert_eq!(snapshot_offset(stream)?, beginning);
        assert_eq!(texts(stream.read("-1")).len(), 2);
        assert_eq!(write(&handle, THRESHOLD)?, snapshot_offset(stream)?);
        Ok(())
    })
}

#[test]
fn a_placeholder_is_no_state_and_a_kept_state_replaces_it() -> Result<()> {
    let server = Server::new();
    let stream = create(&server)?;
    let handle = publisher::<1>(&stream);
    write(&handle, 4)?;
    write(&handle, 4)?;
    stream.set_retention_rule("max-messages=1")?;
    until(|| stream.head().unwrap().snapshot_is_placeholder);
    stream.set_retention_rule("none")?;
    assert_eq!(code(publisher::<1>(&stream).load()), "OFFSET_TRIMMED");
    write(&handle, THRESHOLD)?;
    assert_eq!(handle.load()?.state, publisher::<1>(&stream).load()?.state);
    Ok(())
}

#[test]
fn a_snapshot_whose_type_is_hidden_is_neither_trusted_nor_replaced_blindly() -> Result<()> {
    let server = Server::new();
    let stream = create(&server)?;
    let offset = write(&publisher::<2>(&stream), 4)?;
    stream.publish_snapshot(
        &offset,
        b"\"other\"",
        "application/json; state-version=2; state-name=text",
    )?;
    let hide = |request: Request<SendBody<'_>>, next: MiddlewareNext<'_>| {
        let mut response = next.handle(request)?;
        response.headers_mut().remove("stream-snapshot-content-type");
        Ok(response)
    };
    let agent = Agent::with(hide);
    let proxied = server.client().with_http_client(agent).stream("demo/a")?;
    assert_eq!(publisher::<1>(&proxied).load()?.state.0, "x");
    write(&publisher::<1>(&proxied), THRESHOLD)?;
    assert_eq!(snapshot_offset(&stream)?, offset);
    assert_eq!(write(&publisher::<2>(&proxied), 4)?, snapshot_offset(&stream)?);
    Ok(())
}

#[test]
fn the_first_update_of_a_stream_without_a_snapshot_takes_two_requests() -> Result<()> {
    let server = Server::new();
    create(&server)?;
    let log = Log::default();
    let stream = server.client().with_http_client(log.agent(|_| false)).stream("demo/a")?;
    write(&publisher::<1>(&stream), 4)?;
    assert_eq!(log.count(""), 2);
    Ok(())
}

#[derive(Default, Clone, PartialEq, Serialize, Deserialize)]
struct Lossy {
    #[serde(skip)]
    count: u64,
}

impl State for Lossy {
    type Event = String;

    fn fold(&mut self, _: String) {
        self.count += 1;
    }
}

impl VersionedState for Lossy {
    const STATE_NAME: &str = "lossy";
    const VERSION: u64 = 1;
}

/// The errors that a handle reports during two thresholds of events.
fn publish_errors<S: VersionedState<Event = String>>(
    stream: &Stream,
) -> Result<Vec<HeadwaterError>> {
    let (sender, errors) = mpsc::channel();
    let handle =
        stream.state::<S>().with_snapshots().on_error(move |error| drop(sender.send(error)));
    for bytes in [THRESHOLD, 4, 4, THRESHOLD] {
        write(&handle, bytes)?;
    }
    Ok(errors.try_iter().collect())
}

#[test]
fn a_lossy_or_forbidden_snapshot_is_reported_and_fails_no_update() -> Result<()> {
    let server = Server::new();
    let stream = create(&server)?;
    let lossy = publish_errors::<Lossy>(&stream)?;
    assert_eq!(lossy.len(), 2);
    assert!(lossy[0].to_string().contains("does not survive its encoding"));

    let key = server.client().create_key(&["demo:read,append"], KeyOptions::default())?;
    let member = Headwater::new(&server.url(), Some(&key.token)).stream("demo/a")?;
    let forbidden = publish_errors::<Text<1>>(&member)?;
    assert!(forbidden.iter().map(HeadwaterError::status).eq([Some(403); 2]), "{forbidden:?}");
    assert_eq!(snapshot_offset(&stream)?, "");
    Ok(())
}
