//! Streams on each surface, even across `kill -9`.

use std::thread;
use std::time::Duration;

use headwater_client::{AppendOptions, CreateOptions, HeadwaterError, Result, Stream};

use crate::server::{Server, code, on_each_surface, texts};
use crate::state::{Balance, book};

#[test]
fn a_stream_is_created_written_followed_closed_and_deleted() -> Result<()> {
    on_each_surface(|_, stream| {
        let other = CreateOptions { ttl_seconds: Some(60), ..Default::default() };
        assert_eq!(code(stream.create_with(other)), "STREAM_EXISTS");
        stream.set_retention_rule("max-messages=9")?;
        stream.append("[1,2]")?;
        let mut live = stream.follow("now");
        assert!(texts(live.by_ref().take(2)).is_empty());
        let last = stream.append("3")?;
        stream.close()?;
        assert_eq!(texts(live), ["3"]);
        let head = stream.head()?;
        assert_eq!((head.offset, head.closed, head.next_record), (last.offset, true, Some(2)));
        assert_eq!(head.retention_rule.unwrap(), "max-messages=9");
        let linked = ureq::get(stream.link(Duration::from_mins(9))?.url).call().unwrap();
        assert_eq!(linked.into_body().read_to_string().unwrap(), "[[1,2],3]");
        stream.delete()?;
        assert_eq!(stream.follow("-1").map(code).collect::<Vec<_>>(), ["STREAM_NOT_FOUND"]);
        Ok(())
    })
}

#[test]
fn conditions_and_keys_survive_a_crash() -> Result<()> {
    on_each_surface(|server, stream| {
        let first = |key| AppendOptions { expect_offset: Some("-1"), key, close: false };
        assert!(!stream.append_with(["1", "2"], first(Some("für 1")))?.duplicate);
        server.restart();
        assert!(stream.append_with(["1", "2"], first(Some("für 1")))?.duplicate);
        assert_eq!(stream.append_with(["3"], first(None)).unwrap_err(), HeadwaterError::Conflict);
        assert_eq!(stream.state().update(Some("für 1"), book(4))?.state.0, 3);
        Ok(())
    })
}

#[test]
fn a_writer_and_a_follower_continue_through_a_crash() -> Result<()> {
    on_each_surface(|server, stream| {
        let sent: Vec<_> = (0..10_000).map(|number| format!("[{number}]")).collect();
        let (batches, writer) = (stream.follow("-1"), stream.writer());
        let follower = thread::spawn(|| texts(batches));
        let write = |part: &[String]| part.iter().try_for_each(|text| writer.append(text.clone()));
        write(&sent[..4500])?;
        server.kill();
        thread::scope(|scope| {
            scope.spawn(|| server.restart());
            write(&sent[4500..])
        })?;
        writer.flush()?;
        assert_eq!(texts(stream.read("-1")), sent);
        stream.close()?;
        assert_eq!(follower.join().unwrap(), sent);
        Ok(())
    })
}

#[test]
fn concurrent_updates_apply_exactly_once_through_a_crash() -> Result<()> {
    on_each_surface(|server, stream| {
        let double =
            || stream.state::<Balance>().update::<HeadwaterError>(None, |sum| Ok(vec![sum.0 + 1]));
        thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| (0..5).try_for_each(|_| double().map(drop)).unwrap());
            }
            double().map(|_| server.restart())
        })?;
        assert_eq!(double()?.state.0, (1 << 22) - 1);
        Ok(())
    })
}

#[test]
fn an_update_restores_a_snapshot_that_overtakes_it() -> Result<()> {
    on_each_surface(|_, stream| {
        let compact = |snapshot| {
            let offset = stream.append("7")?.offset;
            stream.publish_snapshot(&offset, snapshot, "application/json; state-version=1")?;
            stream.retain(&offset)
        };
        let decide = |sum: &Balance| -> Result<_> {
            if sum.0 == 0 {
                compact(b"7")?;
            }
            Ok(vec![sum.0])
        };
        assert_eq!(stream.state().update(None, decide)?.state.0, 14);
        Ok(())
    })
}

#[test]
fn a_writer_stops_when_it_is_fenced_or_the_stream_is_closed() -> Result<()> {
    on_each_surface(|_, stream| {
        let writers = [stream.writer_as("worker", 0), stream.writer_as("worker", 1)];
        let write = |epoch: usize, text| {
            code(writers[epoch].append(text).and_then(|()| writers[epoch].flush()))
        };
        assert_eq!([write(0, "1"), write(0, "2"), write(1, "3")], [""; 3]);
        assert_eq!([write(0, "4"), write(0, "5")], ["PRODUCER_FENCED"; 2]);
        stream.close()?;
        assert_eq!(write(1, "6"), "STREAM_CLOSED");
        assert_eq!(texts(stream.read("-1")), ["1", "2", "3"]);
        Ok(())
    })
}

#[test]
fn a_writer_fails_if_an_earlier_one_has_used_its_epoch() -> Result<()> {
    let server = Server::new();
    for (name, content_type) in [("json", "application/json"), ("text", "text/plain")] {
        let stream =
            server.client().stream(&format!("demo/{name}"))?.with_content_type(content_type);
        stream.create()?;
        let pinned = stream.with_incarnation(stream.head()?.incarnation.as_deref());
        let run = |stream: &Stream, epoch, text: &str| {
            let writer = stream.writer_as("sensor", epoch);
            (code(writer.append(text).and_then(|()| writer.flush())), writer.unsent())
        };
        assert_eq!(run(&stream, 1, "1").0, "");
        for handle in [&stream, &pinned] {
            assert_eq!(run(handle, 1, "2"), ("PRODUCER_FENCED".to_owned(), vec!["2".into()]));
        }
        assert_eq!(run(&stream, 2, "3").0, "");
        assert_eq!(texts(stream.read("-1")), ["1", "3"]);
    }
    Ok(())
}

#[tokio::test]
async fn a_writer_fails_if_only_the_first_message_of_its_batch_is_a_duplicate() -> Result<()> {
    let server = Server::new();
    let stream = server.async_client().stream("demo/a")?;
    stream.create().await?;
    let mut codes = Vec::new();
    for messages in [&["1"][..], &["2", "3"]] {
        let writer = stream.writer_as("sensor", 1);
        for message in messages {
            writer.append(*message).await?;
        }
        codes.push(code(writer.flush().await));
    }
    assert_eq!(codes, ["", "PRODUCER_FENCED"]);
    Ok(())
}
