//! Streams that are deleted and created again.

use headwater_client::{HeadwaterError, ListOptions, Result, Stream};
use ureq::SendBody;
use ureq::http::Request;
use ureq::middleware::MiddlewareNext;

use crate::agent::Agent;
use crate::server::{Server, code, on_each_surface, texts};
use crate::state::Balance;

fn recreate(stream: &Stream) -> Result<()> {
    stream.delete()?;
    stream.create()?;
    stream.append("7").map(drop)
}

#[test]
fn operations_fail_after_a_recreation_and_the_handle_works() -> Result<()> {
    on_each_surface(|_, stream| {
        let (writer, mut live) = (stream.writer(), stream.follow("-1"));
        let write = |text| writer.append(text).and_then(|()| writer.flush());
        write("1")?;
        let batch = live.next().unwrap()?;
        let saved = stream.with_incarnation(batch.incarnation.as_deref());
        let codes = [
            code(saved.state().update(None, |_: &Balance| recreate(stream).map(|()| vec![1]))),
            code(live.next().unwrap()),
            code(write("2")),
            code(saved.read(&batch.offset).next().unwrap()),
            code(saved.publish_snapshot(&batch.offset, b"1", "application/json")),
            code(saved.head()),
            code(saved.delete()),
        ];
        assert_eq!(codes, ["STREAM_REPLACED"; 7]);
        assert_eq!(stream.state::<Balance>().load()?.state.0, 7);
        Ok(())
    })
}

#[test]
fn a_writer_does_not_repeat_its_first_append_on_a_new_stream() -> Result<()> {
    let server = Server::new();
    let stream = server.client().stream("demo/a")?;
    stream.create()?;
    let direct = stream.clone();
    let lossy = move |request: Request<SendBody<'_>>, next: MiddlewareNext<'_>| {
        let is_append = request.method() == "POST";
        let response = next.handle(request)?;
        if is_append && response.status().is_success() {
            recreate(&direct).unwrap();
            return Err(ureq::Error::ConnectionFailed);
        }
        Ok(response)
    };
    let agent = Agent::with(lossy);
    let writer = server.client().with_http_client(agent).stream("demo/a")?.writer();
    writer.append("1")?;
    assert_eq!(code(writer.flush()), "STREAM_REPLACED");
    assert_eq!(texts(stream.read("-1")), ["7"]);
    Ok(())
}

#[test]
fn all_results_have_the_same_incarnation() -> Result<()> {
    let server = Server::new();
    let bucket = server.client().bucket("demo")?;
    let stream = bucket.stream("a")?;
    stream.create()?;
    let expected = stream.append("1")?.incarnation.unwrap();
    let listed = bucket.list(ListOptions::default()).next().unwrap()?;
    for found in [stream.head()?.incarnation, stream.bootstrap()?.incarnation, listed.incarnation] {
        assert_eq!(found.as_ref(), Some(&expected));
    }
    Ok(())
}

#[test]
fn only_an_incarnation_protects_a_new_stream_of_equal_length_from_a_delete() -> Result<()> {
    on_each_surface(|_, stream| {
        stream.append("1")?;
        let seen = stream.head()?;
        let saved = stream.with_incarnation(seen.incarnation.as_deref());
        assert!(matches!(saved.delete_expecting("-1"), Err(HeadwaterError::Conflict)));
        recreate(stream)?;
        assert_eq!(code(saved.delete_expecting(&seen.offset)), "STREAM_REPLACED");
        assert_eq!(stream.head()?.offset, seen.offset);
        stream.delete_expecting(&seen.offset)?;
        assert_eq!(code(stream.read("-1").next().unwrap()), "STREAM_NOT_FOUND");
        saved.delete_expecting(&seen.offset)
    })
}

#[test]
fn an_offset_beyond_the_end_fails_unless_its_incarnation_matches() -> Result<()> {
    on_each_surface(|_, stream| {
        let saved = stream.append("1000")?.offset;
        recreate(stream)?;
        let learning = stream.with_incarnation(None);
        for handle in [stream, &learning, &learning] {
            assert_eq!(code(handle.read(&saved).next().unwrap()), "STREAM_REPLACED");
            assert_eq!(code(handle.follow(&saved).next().unwrap()), "STREAM_REPLACED");
        }
        let pinned = stream.with_incarnation(stream.head()?.incarnation.as_deref());
        assert!(pinned.read(&saved).next().unwrap()?.up_to_date);
        Ok(())
    })
}
