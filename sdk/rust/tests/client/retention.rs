//! Streams that a retention rule trims.

use std::thread;
use std::time::{Duration, Instant};

use headwater_client::{CreateOptions, Headwater, KeyOptions, ReadOptions, Result, Stream};

use crate::server::{Server, code, on_each_surface, texts};
use crate::state::{Balance, book};
use crate::support::Log;

/// Has a rule discard all but a last message 9.
fn trim(stream: &Stream) -> Result<()> {
    let boundary = Some(stream.append("8")?.offset);
    stream.append("9")?;
    stream.set_retention_rule("max-messages=1")?;
    let start = Instant::now();
    while stream.head()?.snapshot_offset != boundary {
        assert!(start.elapsed() < Duration::from_mins(1));
        thread::sleep(Duration::from_millis(20));
    }
    Ok(())
}

#[test]
fn after_a_trim_readers_report_a_gap_and_updates_fail() -> Result<()> {
    on_each_surface(|_, stream| {
        let seen = stream.append("1")?.offset;
        let mut live = stream.follow("oldest");
        assert_eq!(live.next().unwrap()?.gap, None);
        let overtaken = stream.state().update(None, |_: &Balance| trim(stream).map(|()| vec![1]));
        let late = stream.state().update(None, book(1));
        assert_eq!([overtaken, late].map(code), ["OFFSET_TRIMMED"; 2]);
        assert_eq!(code(stream.read(&seen).next().unwrap()), "OFFSET_TRIMMED");

        let head = stream.head()?;
        assert!(head.snapshot_is_placeholder);
        for batch in [live.next(), stream.read_with(&seen, ReadOptions { skip_gaps: true }).next()]
        {
            let batch = batch.unwrap()?;
            let gap = batch.gap.unwrap();
            assert_eq!((&gap.from_offset, &Some(gap.to_offset)), (&seen, &head.snapshot_offset));
            assert_eq!(batch.messages, ["9".into()]);
        }
        assert_eq!(code(stream.bootstrap()), "OFFSET_TRIMMED");
        let bootstrap = stream.bootstrap_with(ReadOptions { skip_gaps: true })?;
        assert!(bootstrap.snapshot.is_none() && bootstrap.gap.is_some());
        assert_eq!(bootstrap.gap, stream.read("oldest").next().unwrap()?.gap);
        assert_eq!(stream.read("now").next().unwrap()?.gap, None);
        Ok(())
    })
}

#[test]
fn an_empty_snapshot_of_the_application_counts_unless_at_offset_0() -> Result<()> {
    on_each_surface(|_, stream| {
        let (start, end) = (stream.head()?.offset, stream.append("1")?.offset);
        for (offset, expected) in [(start, None), (end, Some(vec![]))] {
            stream.publish_snapshot(&offset, b"", "application/octet-stream")?;
            let bootstrap = stream.bootstrap()?;
            assert_eq!((bootstrap.snapshot, bootstrap.gap), (expected, None));
        }
        Ok(())
    })
}

#[test]
fn create_without_the_inherited_rule_accepts_an_existing_stream() -> Result<()> {
    let server = Server::with_flags(&[]);
    let bucket = ureq::put(format!("{}/ruled", server.url()));
    bucket.header("stream-retention", "max-messages=5").send_empty().unwrap();
    let (old, new) = (server.client().stream("ruled/old")?, server.client().stream("ruled/new")?);
    old.create()?;
    for (stream, rule) in [(&old, Some("max-messages=5")), (&new, None), (&new, None)] {
        stream.create_without_inherited_rule(CreateOptions::default())?;
        assert_eq!(stream.head()?.retention_rule.as_deref(), rule);
    }
    let other = CreateOptions { ttl_seconds: Some(60), ..Default::default() };
    assert_eq!(code(old.create_without_inherited_rule(other)), "STREAM_EXISTS");
    Ok(())
}

#[test]
fn each_handle_protects_its_events_from_a_rule_with_one_request() -> Result<()> {
    let server = Server::new();
    let log = Log::default();
    let stream = server.client().with_http_client(log.agent(|_| false)).stream("demo/a")?;
    let options = CreateOptions { retention_rule: Some("max-messages=1"), ..Default::default() };
    let handle = stream.state().create_on_update(options);
    for _ in 0..3 {
        handle.update(None, book(1))?;
    }
    stream.state().update(None, book(1))?;
    assert_eq!([log.count("/snapshot/"), log.count("/info")], [1, 0]);
    let head = stream.head()?;
    assert_eq!(head.snapshot_offset.unwrap().parse(), Ok(0));
    assert!(!head.snapshot_is_placeholder);
    Ok(())
}

#[test]
fn an_update_appends_nothing_until_its_events_are_safe_from_the_rule() -> Result<()> {
    let server = Server::new();
    let stream = server.client().stream("demo/a")?;
    stream
        .create_with(CreateOptions { retention_rule: Some("max-age=1d"), ..Default::default() })?;
    let key = server.client().create_key(&["demo:read,append"], KeyOptions::default())?;
    let per_caller = Headwater::new(&server.url(), None)
        .with_token_function(move || Ok(key.token.clone()))
        .cache_token(false);
    let handle = per_caller.stream("demo/a")?.state();
    for _ in 0..2 {
        let error = handle.update(None, book(1)).unwrap_err();
        assert_eq!(error.status(), Some(403));
        assert!(error.to_string().contains("allow the action publish"), "{error}");
    }
    assert!(texts(stream.read("-1")).is_empty());
    stream.state().update(None, book(1))?;
    assert_eq!(handle.update(None, book(1))?.state.0, 2);
    Ok(())
}
