//! Readers that begin with the snapshot.

use headwater_client::{Batch, Result, Start, Stream};

use crate::server::{Server, code, on_each_surface, texts};
use crate::state::create;
use crate::support::until;

/// Appends a message, and replaces all messages by a snapshot.
fn compact(stream: &Stream, snapshot: &str) -> Result<()> {
    let offset = stream.append("0")?.offset;
    stream.publish_snapshot(&offset, snapshot.as_bytes(), "text/plain")?;
    stream.retain(&offset)
}

/// The snapshots in brackets, and the messages.
fn contents(batches: impl Iterator<Item = Result<Batch>>) -> Result<Vec<String>> {
    let mut contents = Vec::new();
    for batch in batches {
        let batch = batch?;
        assert_eq!(batch.gap, None);
        let snapshot = batch.snapshot.as_deref().map(String::from_utf8_lossy);
        contents.extend(snapshot.map(|text| format!("[{text}]")));
        contents.extend(texts([Ok(batch)].into_iter()));
    }
    Ok(contents)
}

#[test]
fn a_reader_begins_with_the_snapshot_unless_its_offset_is_left() -> Result<()> {
    on_each_surface(|_, stream| {
        let read = |saved| contents(stream.read_from(Start::bootstrap(saved)));
        let discarded = stream.append("1")?.offset;
        assert_eq!(read(None)?, ["1"]);
        compact(stream, "one")?;
        assert_eq!(read(None)?, ["[one]"]);
        let left = stream.append("2")?.offset;
        stream.append("3")?;
        assert_eq!(read(None)?, ["[one]", "2", "3"]);
        assert_eq!(read(Some(&discarded))?, ["[one]", "2", "3"]);
        assert_eq!(read(Some(&left))?, ["3"]);
        Ok(())
    })
}

#[test]
fn a_follower_starts_again_from_a_newer_snapshot() -> Result<()> {
    let server = Server::new();
    let stream = create(&server)?;
    stream.append("1")?;
    // The second one has joined the shared connection when the messages are discarded.
    let mut followers = [(); 2].map(|()| stream.follow_from(Start::bootstrap(None).skip_gaps()));
    assert_eq!(contents(followers[0].by_ref().take(1))?, [""; 0]);
    assert_eq!(contents(followers[1].by_ref().take(2))?, ["1"]);
    stream.append("2")?;
    assert_eq!(contents(followers[1].by_ref().take(1))?, ["2"]);
    compact(&stream, "two")?;
    stream.append("3")?;
    stream.close()?;
    let [behind, live] = followers.map(contents);
    assert_eq!(behind?, ["[two]", "3"]);
    let live = live?;
    assert!(live == ["0", "3"] || live == ["[two]", "3"], "{live:?}");
    Ok(())
}

#[test]
fn messages_that_no_snapshot_covers_are_an_error_or_a_gap() -> Result<()> {
    let server = Server::new();
    let stream = create(&server)?;
    stream.set_retention_rule("max-messages=1")?;
    let first = stream.append("1")?.offset;
    stream.append("2")?;
    until(|| stream.read("-1").next().is_some_and(|batch| batch.is_err()));
    for saved in [None, Some("-1")] {
        let start = Start::bootstrap(saved);
        assert_eq!(code(stream.read_from(start.clone()).next().unwrap()), "OFFSET_TRIMMED");
        assert_eq!(code(stream.follow_from(start).next().unwrap()), "OFFSET_TRIMMED");
    }
    let batches =
        stream.read_from(Start::bootstrap(None).skip_gaps()).collect::<Result<Vec<_>>>()?;
    assert_eq!(batches[0].gap.as_ref().map(|gap| &gap.to_offset), Some(&first));
    assert_eq!(batches[0].snapshot, None);
    assert_eq!(texts(batches.into_iter().map(Ok)), ["2"]);
    Ok(())
}
