//! What the calls of a state handle create and cost, and how they fail.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::Command;
use std::time::Duration;
use std::{env, thread};

use futures_util::future::{join_all, try_join_all};
use headwater_client::{
    AppendOptions, BoxError, CreateOptions, HeadwaterError, Result, State, VersionedState,
};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::server::{Server, code, on_each_surface, texts};
use crate::state::{Balance, book, create, no_funds};
use crate::support::Log;

#[test]
fn only_an_accepted_command_creates_its_stream() -> Result<()> {
    on_each_surface(|_, stream| {
        let attrs = json!({ "title": "a" });
        let options = CreateOptions { attrs: Some(&attrs), ..Default::default() };
        let pinned = stream.with_incarnation(stream.head()?.incarnation.as_deref());
        let handle = stream.state().create_on_update(options);
        handle.update(None, book(5))?;
        stream.delete()?;
        assert_eq!(handle.update(Some("a"), book(-1)).err(), Some(no_funds()));
        assert_eq!(handle.update::<HeadwaterError>(None, |_| Ok(vec![]))?.state.0, 0);
        assert!(pinned.state().create_on_update(options).update(None, book(1)).is_err());
        assert_eq!(code(handle.load()), "STREAM_NOT_FOUND");

        let mut events = Some(vec![2]);
        handle.update::<HeadwaterError>(Some("a"), |_| Ok(events.take().unwrap()))?;
        assert_eq!((texts(stream.read("-1")), stream.attrs()?), (vec!["2".to_owned()], attrs));
        Ok(())
    })
}

#[tokio::test]
async fn handles_that_create_one_stream_decide_on_each_others_events() -> Result<(), BoxError> {
    let server = Server::new();
    let stream = server.async_client().stream("demo/a")?;
    let updates = (0..5).map(|_| {
        let handle = stream.state::<Balance>().create_on_update(CreateOptions::default());
        tokio::spawn(async move { handle.update(None, |it| Ok(vec![it.0 + 1])).await })
    });
    try_join_all(updates).await?.into_iter().collect::<Result<Vec<_>>>()?;
    assert_eq!(stream.state::<Balance>().load().await?.state.0, 31);
    Ok(())
}

#[tokio::test]
async fn waiting_updates_share_the_time_of_an_outage() -> Result<()> {
    let (server, log) = (Server::new(), Log::default());
    create(&server)?;
    let limit = Duration::from_millis(500);
    let client = server.async_client().retry_for(limit).with_timeout(limit);
    let handle = client.with_http_client(log.stalling("POST")).stream("demo/a")?.state();
    for result in join_all((0..20).map(|_| handle.update(None, book(1)))).await {
        assert!(matches!(result, Err(HeadwaterError::Network(_))));
    }
    assert!(log.count("POST") <= 4, "{}", log.count("POST"));
    Ok(())
}

#[test]
fn a_short_outage_fails_only_the_updates_that_meet_it() -> Result<()> {
    let server = Server::new();
    create(&server)?;
    let client = server.client().with_http_client(Log::default().failing("POST", 1, 502));
    let handle = client.retry_for(Duration::ZERO).stream("demo/a")?.state();
    thread::scope(|scope| {
        for _ in 0..20 {
            scope.spawn(|| handle.update(None, book(1)));
        }
    });
    assert_eq!(handle.load()?.state.0, 19);
    Ok(())
}

thread_local!(static CLONES: Cell<u64> = const { Cell::new(0) });

/// Counts its clones. Its fold panics at 13.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
struct Sum<const INFALLIBLE: bool>(u64);

impl<const INFALLIBLE: bool> Clone for Sum<INFALLIBLE> {
    fn clone(&self) -> Self {
        CLONES.set(CLONES.get() + 1);
        Self(self.0)
    }
}

impl<const INFALLIBLE: bool> State for Sum<INFALLIBLE> {
    type Event = u64;

    fn fold(&mut self, event: u64) {
        assert!(event != 13, "unlucky");
        self.0 += event;
    }
}

impl<const INFALLIBLE: bool> VersionedState for Sum<INFALLIBLE> {
    const STATE_NAME: &str = "counted";
    const VERSION: u64 = 1;
    const INFALLIBLE_FOLD: bool = INFALLIBLE;
}

#[test]
fn an_infallible_fold_needs_a_clone_only_for_a_state_that_is_held() -> Result<()> {
    let server = Server::new();
    let stream = create(&server)?;
    let handle = stream.state::<Sum<true>>().snapshot_every(4);
    let add = || handle.update::<HeadwaterError>(None, |_| Ok(vec![1]));
    let mut states = handle.follow();
    for round in 1..=5 {
        stream.append("1")?;
        assert_eq!(add()?.state.0, 2 * round);
        assert!(states.any(|loaded| loaded.unwrap().state.0 == 2 * round));
    }
    assert_eq!(CLONES.get(), 0);
    let held = add()?;
    assert_eq!((add()?.state.0, held.state.0, CLONES.take()), (12, 11, 1));
    stream.state::<Sum<false>>().update::<HeadwaterError>(None, |_| Ok(vec![1, 1]))?;
    assert_eq!(CLONES.get(), 1);
    Ok(())
}

#[test]
fn an_event_that_does_not_parse_is_named() -> Result<()> {
    let server = Server::new();
    let stream = create(&server)?;
    stream.state().snapshot_every(1).update(None, book(1))?;
    let kept = stream.state::<Balance>();
    let mut states = kept.follow();
    assert_eq!(states.next().unwrap()?.state, kept.load()?.state);
    stream.append_with(["22", "true", "3"], AppendOptions::default())?;
    for result in [kept.load(), stream.state().load(), states.next().unwrap()] {
        let Err(HeadwaterError::Invalid(text)) = result else { panic!("{result:?}") };
        assert!(text.contains("offset 5 of /demo/a, which ends at 10"), "{text}");
    }
    Ok(())
}

#[test]
fn a_panic_of_fold_keeps_its_payload() -> Result<()> {
    let server = Server::new();
    let stream = create(&server)?;
    stream.append("1")?;
    stream.append("13")?;
    let panic = catch_unwind(AssertUnwindSafe(|| stream.state::<Sum<false>>().load()));
    assert_eq!(panic.unwrap_err().downcast_ref(), Some(&"unlucky"));
    Ok(())
}

#[test]
fn stderr_names_the_event_of_a_panic() -> Result<(), BoxError> {
    let output = Command::new(env::current_exe()?).arg("fold_keeps_its_payload").output()?;
    let stderr = String::from_utf8(output.stderr)?;
    assert!(stderr.contains("fold failed on the event at offset 2 of /demo/a"), "{stderr}");
    Ok(())
}
