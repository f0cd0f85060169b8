//! What `write_scopes` has beyond the shared scenarios.

use std::collections::BTreeMap;
use std::future::{pending, ready};

use futures_util::FutureExt as _;
use futures_util::future::{join, join_all};
use headwater_client::{BoxError, Fault, HeadwaterError, Result, Share, Start, Stream};
use parking_lot::Mutex;
use serde::Serialize;
use serde_json::json;
use tokio::sync::Notify;

use crate::server::{Server, texts};

const PATH: &str = "demo/scopes.ada";
const ONLY_A: &str = r#"{"scopes":["demo/a:read"]}"#;

fn reading(name: &str) -> Vec<Share> {
    vec![Share::stream(name, ["read"])]
}

fn last(stream: &Stream) -> String {
    texts(stream.read_from(Start::last(1))).concat()
}

#[test]
fn further_members_must_be_an_object_without_scopes_but_block_no_removal() -> Result<()> {
    fn write(stream: &Stream, members: &impl Serialize) -> Result<(Option<Fault>, String)> {
        stream.write_scopes(|| Result::<_>::Ok((reading("removed"), ())))?;
        let result: Result<()> = stream.write_scopes(|| Ok((reading("a"), members)));
        Ok((result.err().and_then(|error| error.fault()), last(stream)))
    }
    let server = Server::new();
    let stream = server.client().stream(PATH)?.with_content_type("text/plain");
    let with_title = r#"{"scopes":["demo/a:read"],"title":"}"}"#;
    assert_eq!(write(&stream, &json!({ "title": "}" }))?, (None, with_title.to_owned()));
    assert_eq!(write(&stream, &json!({}))?, (None, ONLY_A.to_owned()));
    let reserved = r#"{"scopes":["demo/a:read"],"b":{"$serde_json::private::RawValue":1}}"#;
    let members = json!({ "b": { "$serde_json::private::RawValue": 1 } });
    assert_eq!(write(&stream, &members)?, (None, reserved.to_owned()));
    let left_out = (Some(Fault::Argument), ONLY_A.to_owned());
    assert_eq!(write(&stream, &json!({ "scopes": ["demo:read"] }))?, left_out);
    assert_eq!(write(&stream, &[1])?, left_out);
    assert_eq!(write(&stream, &BTreeMap::from([((1, 2), 3)]))?, left_out);
    Ok(())
}

#[tokio::test]
async fn the_calls_that_wait_share_the_newest_load() -> Result<()> {
    let server = Server::new();
    let (stream, loads) = (server.async_client().stream(PATH)?, &Mutex::new(Vec::new()));
    let call = |id: usize| {
        stream.write_scopes(move || {
            loads.lock().push(id);
            ready(Result::<_>::Ok((reading(&id.to_string()), ())))
        })
    };
    join_all((0..30).map(call)).await.into_iter().collect::<Result<()>>()?;
    assert!(loads.lock().iter().all(|id| [0, 29].contains(id)), "{loads:?}");
    assert_eq!(last(&server.client().stream(PATH)?), r#"{"scopes":["demo/29:read"]}"#);
    Ok(())
}

#[tokio::test]
async fn only_its_own_caller_gets_the_error_of_a_load() -> Result<()> {
    let server = Server::new();
    let stream = server.async_client().stream(PATH)?;
    let call = |id: usize| {
        stream.write_scopes(move || ready(Err::<(_, ()), BoxError>(format!("load {id}").into())))
    };
    let errors: Vec<_> =
        join_all((0..3).map(call)).await.into_iter().filter_map(Result::err).collect();
    assert_eq!([&errors[0], &errors[2]].map(ToString::to_string), ["load 0", "load 2"]);
    assert_eq!(errors[1].downcast_ref().and_then(HeadwaterError::fault), Some(Fault::Data));
    assert_eq!(last(&server.client().stream(PATH)?), "");
    Ok(())
}

#[tokio::test]
async fn a_dropped_call_leaves_its_attempt_to_those_that_share_it() -> Result<()> {
    let server = Server::new();
    let (stream, is_loading) = (server.async_client().stream(PATH)?, Notify::new());
    let write = |name| stream.write_scopes(move || ready(Result::<_>::Ok((reading(name), ()))));
    let hung = stream.write_scopes(|| {
        is_loading.notify_one();
        pending::<Result<(_, ())>>()
    });
    let dropped = async {
        tokio::select! {
            result = hung => panic!("{result:?}"),
            () = is_loading.notified() => Ok(()),
        }
    };
    // `boxed` also shows that a call can be sent to another task.
    let calls = [write("first").boxed(), write("a").boxed(), dropped.boxed()];
    join_all(calls).await.into_iter().collect::<Result<()>>()?;
    assert_eq!(last(&server.client().stream(PATH)?), ONLY_A);
    Ok(())
}

#[tokio::test]
async fn a_later_list_also_ends_a_call_whose_load_hangs() -> Result<()> {
    let server = Server::new();
    let stream = server.async_client().stream(PATH)?;
    let hung = stream.write_scopes(pending::<Result<(_, ())>>);
    let later = stream.write_scopes(|| ready(Result::<_>::Ok((reading("a"), ()))));
    assert_eq!(join(hung, later).await, (Ok(()), Ok(())));
    assert_eq!(last(&server.client().stream(PATH)?), ONLY_A);
    Ok(())
}
