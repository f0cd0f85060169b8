//! `Duration::MAX` stands for "no limit", and overflows no deadline.

use std::time::Duration;

use headwater_client::{
    Cancellation, EndReason, Headwater, KeyOptions, Result, SubscriptionConfig,
};
use http::Method;

use crate::server::{ROOT_KEY, Server, texts};
use crate::state::{Balance, book};
use crate::support::Log;

const MAX: Duration = Duration::MAX;

fn without_limits(client: Headwater) -> Headwater {
    client.with_timeout(MAX).retry_for(MAX).retry_live_for(Some(MAX))
}

#[test]
fn a_client_without_time_limits_writes_reads_and_retries() -> Result<()> {
    let (server, log) = (Server::new(), Log::default());
    let clients = [
        server.client(),
        server.client().with_token_function(|| Ok(ROOT_KEY.to_owned())),
        server.client().with_http_client(log.failing("POST", 2, 503)),
    ];
    for (number, client) in clients.into_iter().map(without_limits).enumerate() {
        let path = format!("/demo/{number}");
        let stream = client.stream(&path)?;
        stream.create()?;
        let mut follower = stream.follow("-1");
        stream.append("1")?;
        assert_eq!(follower.next().unwrap()?.messages, ["1".into()]);
        stream.state::<Balance>().update(None, book(2))?;
        let writer = stream.writer();
        writer.append("3")?;
        writer.flush()?;
        let upload = client.raw(Method::POST, &path).header("content-type", "application/json");
        assert!(upload.send_body(&mut &b"4"[..], None).unwrap().status().is_success());
        stream.close()?;
        assert_eq!(texts(follower), ["2", "3", "4"]);
        client.bucket("demo")?.changes(None, "").next().unwrap()?;
    }
    Ok(())
}

#[test]
fn a_wait_without_a_limit_ends_with_its_reason() -> Result<()> {
    let server = Server::new();
    let bucket = without_limits(server.client()).bucket("demo")?;
    let answer = bucket.stream("answer")?;
    answer.create()?;
    answer.start_answer()?.finish(EndReason::Stopped)?;
    bucket.drain_answers(MAX)?;
    bucket.finish_interrupted_after("", MAX)?;
    let cancellation = Cancellation::new();
    cancellation.cancel();
    assert!(cancellation.wait_timeout(MAX));
    Ok(())
}

#[test]
fn the_longest_lifetime_is_accepted_unless_the_server_has_a_limit() -> Result<()> {
    let server = Server::new();
    let client = server.client();
    let stream = client.stream("demo/a")?;
    stream.create()?;
    let key = KeyOptions { expires_in: Some(MAX), ..Default::default() };
    let key = client.create_key(&["demo:read"], key)?;
    client.with_token(&key.token).stream("demo/a")?.head()?;
    assert_eq!(stream.link(MAX).unwrap_err().status(), Some(400));
    let pool = SubscriptionConfig::pool().pattern("*").lease(MAX);
    let created = client.bucket("demo")?.subscription("jobs")?.create(&pool);
    assert_eq!(created.unwrap_err().status(), Some(400));
    Ok(())
}
