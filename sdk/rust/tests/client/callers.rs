//! One client that acts for several users.

use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{join_all, try_join_all};
use headwater_client::{AppendOptions, AsyncHeadwater, KeyOptions, NewApiKey, Result};

use crate::caller::{self, AsCaller, CALLER};
use crate::server::{ROOT_KEY, Server, code, texts};
use crate::state::{Balance, book, create};
use crate::support::Log;

fn key(server: &Server, scope: &str) -> Result<NewApiKey> {
    server.client().create_key(&[scope], KeyOptions::default())
}

fn without_token(server: &Server) -> AsyncHeadwater {
    AsyncHeadwater::new(&server.url(), None)
}

/// A client for each way in which the caller's token gets in.
fn backends(server: &Server) -> [AsyncHeadwater; 2] {
    [
        without_token(server)
            .cache_token(false)
            .with_token_function(|| async { Ok(caller::token()) }),
        without_token(server).with_http_client(AsCaller::new(ROOT_KEY)),
    ]
}

#[tokio::test]
async fn each_append_has_the_credential_of_its_caller() -> Result<()> {
    let server = Server::new();
    let stored = create(&server)?;
    let keys = [key(&server, "demo:append")?, key(&server, "demo:read")?];
    for client in backends(&server) {
        let stream = client.stream("demo/a")?;
        let append = |n: usize| CALLER.scope(keys[n].token.clone(), stream.append(n.to_string()));
        let results = join_all([0, 1].repeat(10).into_iter().map(append)).await;
        assert!(results.into_iter().map(code).eq(["", "FORBIDDEN"].repeat(10)));
    }
    assert_eq!(texts(stored.read("-1")), ["0"; 20]);
    Ok(())
}

#[tokio::test]
async fn a_follower_gets_nothing_after_its_key_is_revoked() -> Result<()> {
    let server = Server::new();
    let stream = create(&server)?;
    for client in backends(&server) {
        let NewApiKey { key, token, .. } = key(&server, "demo:read")?;
        let mut batches = client.stream("demo/a")?.follow("now");
        let mut next = async || loop {
            match CALLER.scope(token.clone(), batches.next()).await.unwrap() {
                Ok(batch) if batch.messages.is_empty() => drop(stream.append("1")?),
                batch => return batch,
            }
        };
        next().await?;
        server.client().revoke_key(&key.id)?;
        stream.append("2")?;
        assert_eq!(next().await.unwrap_err().status(), Some(401));
    }
    Ok(())
}

#[test]
fn a_kept_state_is_neither_shown_to_nor_evicted_by_a_caller_who_may_not_read() -> Result<()> {
    let server = Server::new();
    create(&server)?;
    let log = Log::default();
    let client = server.client().with_http_client(log.agent(|_| false));
    let uncached = client.clone().with_token_function(|| Ok(caller::token())).cache_token(false);
    for client in [uncached, client.with_token_source(caller::token)] {
        let handle = client.stream("demo/a")?.state::<Balance>();
        CALLER.sync_scope(ROOT_KEY.to_owned(), || handle.update(None, book(1)))?;
        let peek = || handle.update(None, |state| panic!("it sees {state:?}"));
        assert_eq!(code(CALLER.sync_scope(key(&server, "demo:append")?.token, peek)), "FORBIDDEN");
        CALLER.sync_scope(ROOT_KEY.to_owned(), || handle.update(None, book(1)))?;
    }
    assert_eq!(log.count("bootstrap"), 2);
    Ok(())
}

#[tokio::test]
async fn a_cached_token_function_sees_no_caller() -> Result<()> {
    let server = Server::new();
    let client = without_token(&server).with_token_function(|| async { Ok(caller::token()) });
    let stream = client.stream("demo/a")?;
    assert_eq!(code(CALLER.scope(ROOT_KEY.to_owned(), stream.create()).await), "UNAUTHORIZED");
    Ok(())
}

#[test]
fn the_writer_of_a_users_client_has_that_users_token() -> Result<()> {
    let server = Server::new();
    create(&server)?;
    let backend = server.client();
    for (token, expected) in
        [(key(&server, "demo:read")?.token, "FORBIDDEN"), (String::new(), "UNAUTHORIZED")]
    {
        let writer = backend.with_token(&token).stream("demo/a")?.writer();
        writer.append("1")?;
        assert_eq!(code(writer.flush()), expected);
    }
    backend.stream("demo/a")?.append("1").map(drop)
}

#[tokio::test]
async fn open_appends_are_bounded_for_each_bucket() -> Result<()> {
    let (server, log) = (Server::new(), Log::default());
    create(&server)?;
    let client = without_token(&server).with_timeout(Duration::from_hours(1));
    let client = client.with_http_client(log.stalling("/slow/"));
    let (slow, other) = (client.stream("slow/a")?, client.stream("demo/a")?);
    let mut stalled: Vec<_> = (0..100).map(|_| Box::pin(slow.append("1"))).collect();
    assert!(stalled.iter_mut().all(|append| append.now_or_never().is_none()));
    try_join_all((0..100).map(|_| other.append("1"))).await?;
    assert_eq!((log.count("/slow/a"), log.count("/demo/a")), (64, 100));
    Ok(())
}

#[tokio::test]
async fn multiplex_shares_appends_and_a_bad_key_fails_only_its_own() -> Result<()> {
    let (server, log) = (Server::new(), Log::default());
    create(&server)?;
    let client = without_token(&server).multiplex(true).with_http_client(log.stalling("/slow/"));
    let (stream, long) = (client.stream("demo/a")?, "k".repeat(2000));
    let keys = [[None; 20].as_slice(), &[Some(""), Some(&long), Some("\n\0")]].concat();
    let append = |key| stream.append_with(["1"], AppendOptions { key, ..Default::default() });
    let results = join_all(keys.into_iter().map(append)).await;
    assert!((0..results.len()).filter(|&n| results[n].is_err()).eq([20, 21]), "{results:?}");
    assert!(log.count("/-/append") > 0);
    Ok(())
}

#[tokio::test]
async fn a_cached_token_function_cannot_see_its_first_caller() -> Result<()> {
    let server = Server::new();
    create(&server)?;
    let client = without_token(&server).with_token_function(|| async { Ok(caller::token()) });
    let head = CALLER.scope(ROOT_KEY.to_owned(), client.stream("demo/a")?.head()).await;
    assert_eq!(head.unwrap_err().status(), Some(401));
    Ok(())
}

#[tokio::test]
async fn a_shared_request_has_the_context_of_no_caller() -> Result<()> {
    let server = Server::new();
    create(&server)?;
    // Only a request without a caller gets the root key.
    let client = without_token(&server).with_http_client(AsCaller::new(ROOT_KEY)).multiplex(true);
    let stream = client.stream("demo/a")?;
    let appends = (0..20).map(|_| CALLER.scope("nobody".to_owned(), stream.append("1")));
    assert!(join_all(appends).await.last().unwrap().is_ok());
    Ok(())
}
