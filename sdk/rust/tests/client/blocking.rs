//! The blocking client: threads, runtimes, and what programs rely on.

use std::cell::RefCell;
use std::rc::Rc;
use std::thread;
use std::time::Duration;

use headwater_client::{
    Cancellation, Headwater, HeadwaterError, ListOptions, ReadOptions, Result, Writer,
};
use tokio::runtime::Handle;

use crate::server::{ROOT_KEY, Server, texts};
use crate::state::Balance;
use crate::support::Log;

#[test]
fn handles_and_iterators_are_send_sync_and_unpin() -> Result<()> {
    fn check(_: impl Send + Sync + Unpin) {}
    let client = Headwater::new("http://127.0.0.1:1", None).retry_for(Duration::ZERO);
    let (bucket, stream) = (client.bucket("demo")?, client.stream("demo/a")?);
    check((stream.read("-1"), stream.follow_with("-1", ReadOptions { skip_gaps: true })));
    check((bucket.list(ListOptions::default()), bucket.changes(None, ""), stream.writer()));
    check((None::<headwater_client::Bootstrap>, client, bucket, stream));
    Ok(())
}

#[tokio::test]
async fn the_client_works_and_is_dropped_inside_a_task() -> Result<()> {
    let server = Server::new();
    let stream = server.client().stream("demo/a")?;
    let task = tokio::spawn(async move {
        stream.create()?;
        // More steps than Tokio allows a task before it has to yield.
        let writer = stream.writer();
        (0..200).try_for_each(|_| writer.append("1").and_then(|()| writer.flush()))?;
        let (runtime, is_not_send) = (Handle::current().id(), Rc::new(1));
        stream.state().update(None, |_: &Balance| {
            assert_eq!(Handle::current().id(), runtime);
            stream.head().map(|_| vec![*is_not_send])
        })
    });
    assert_eq!(task.await.unwrap()?.state.0, 201);
    Ok(())
}

#[test]
fn a_thread_local_writer_is_flushed_when_its_thread_ends() -> Result<()> {
    thread_local!(static WRITER: RefCell<Option<Writer>> = const { RefCell::new(None) });
    let server = Server::new();
    let stream = server.client().stream("demo/a")?;
    stream.create()?;
    let writer = stream.writer();
    let write = || WRITER.with_borrow_mut(|local| local.insert(writer).append("1"));
    thread::spawn(write).join().unwrap()?;
    assert_eq!(texts(stream.read("-1")), ["1"]);
    Ok(())
}

#[test]
#[cfg(target_os = "linux")]
fn writers_that_wait_for_the_server_have_no_threads() -> Result<()> {
    let mut server = Server::new();
    let stream = server.client().stream("demo/a")?;
    stream.create()?;
    server.kill();
    let writers: Vec<_> = (0..300).map(|_| stream.writer()).collect();
    writers.iter().try_for_each(|writer| writer.append("1"))?;
    // Other tests run in this process too.
    let threads = std::fs::read_dir("/proc/self/task").unwrap().count();
    server.restart();
    writers.iter().try_for_each(Writer::flush)?;
    assert!(threads < 250, "{threads}");
    assert_eq!(texts(stream.read("-1")).len(), 300);
    Ok(())
}

#[test]
fn a_cancellation_ends_only_the_operations_of_its_handle() -> Result<()> {
    let mut server = Server::new();
    let (stream, cancellation) = (server.client().stream("demo/a")?, Cancellation::new());
    stream.create()?;
    let cancellable = stream.with_cancellation(&cancellation);
    let (writer, live) = (cancellable.writer(), cancellable.follow("-1"));
    server.kill();
    writer.append("1")?;
    thread::scope(|scope| {
        let follower = scope.spawn(|| live.map(Result::err).collect::<Vec<_>>());
        cancellation.cancel();
        assert_eq!(follower.join().unwrap(), [Some(HeadwaterError::Cancelled)]);
    });
    assert_eq!(writer.flush(), Err(HeadwaterError::Cancelled));
    server.restart();
    stream.append("2")?;
    assert_eq!(texts(stream.read("-1")), ["2"]);
    Ok(())
}

#[test]
fn retry_for_limits_a_follower_and_a_feed_that_are_connected() -> Result<()> {
    let mut server = Server::new();
    let bucket = server.client().retry_for(Duration::from_millis(100)).bucket("demo")?;
    let stream = bucket.stream("a")?;
    stream.create()?;
    let (mut live, mut feed) = (stream.follow("-1"), bucket.changes(None, ""));
    live.next().unwrap()?;
    feed.next().unwrap()?;
    stream.append("1")?;
    live.next().unwrap()?;
    server.kill();
    assert!(matches!(live.last(), Some(Err(HeadwaterError::Network(_)))));
    assert!(matches!(feed.last(), Some(Err(HeadwaterError::Network(_)))));
    Ok(())
}

#[test]
fn a_token_source_runs_on_the_callers_thread_and_may_use_a_client() -> Result<()> {
    thread_local!(static TOKEN: RefCell<String> = const { RefCell::new(String::new()) });
    let (server, log) = (Server::new(), Log::default());
    let client = server.client().with_http_client(log.agent(|_| false));
    let stream = client.with_token_source(|| TOKEN.with_borrow(String::clone)).stream("demo/a")?;
    assert_eq!(stream.create().unwrap_err().code(), Some("UNAUTHORIZED"));
    TOKEN.set(ROOT_KEY.to_owned());
    stream.create()?;
    assert_eq!(stream.follow("-1").take(2).flatten().count(), 2);
    assert_eq!((log.count("/-/"), log.count("long-poll")), (0, 1));

    let direct = server.client().stream("demo/a")?;
    let source = move || direct.head().map(|_| ROOT_KEY.to_owned()).unwrap();
    let writer = server.client().with_token_source(source).stream("demo/a")?.writer();
    writer.append("1")?;
    writer.flush()
}
