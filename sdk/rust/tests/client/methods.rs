//! Forks, starts, keys and raw requests.

use std::time::Duration;

use headwater_client::{HeadwaterError, KeyOptions, Result, Start};
use serde_json::json;

use crate::server::{Server, code, on_each_surface, texts};
use crate::support::Log;

#[test]
fn a_follower_starts_at_the_last_records_and_has_their_times() -> Result<()> {
    on_each_surface(|_, stream| {
        stream.append("1")?;
        stream.append("2.50")?;
        let mut timed = stream.follow_from(Start::last(1).with_times());
        let mut plain = stream.follow_from(Start::last(1));
        assert_eq!(timed.next().unwrap()?.messages, plain.next().unwrap()?.messages);
        stream.append("null")?;
        stream.close()?;
        let batch = timed.next().unwrap()?;
        assert_eq!(batch.messages, ["null".into()]);
        assert!(matches!(batch.times[..], [Some(_)]));
        assert_eq!(texts(plain), ["null"]);
        assert_eq!(texts(stream.read_from(Start::since_ms(0))), ["1", "2.50", "null"]);
        Ok(())
    })
}

#[test]
fn a_stream_of_each_surface_has_attributes_and_forks() -> Result<()> {
    on_each_surface(|_, stream| {
        stream.set_attrs(&json!({ "title": "ü" }))?;
        assert_eq!(stream.attrs()?, json!({ "title": "ü" }));
        let saved = stream.with_incarnation(stream.append("1")?.incarnation.as_deref());
        let fork = saved.fork("demo/fork", None)?;
        fork.append("2")?;
        assert_eq!(texts(fork.read("-1")), ["1", "2"]);
        fork.delete()?;
        stream.delete()?;
        stream.create()?;
        assert_eq!(code(saved.fork("demo/fork", None)), "STREAM_REPLACED");
        Ok(())
    })
}

#[test]
fn the_refusal_of_a_fork_names_a_missing_source() -> Result<()> {
    let server = Server::new();
    let refusal = server.client().stream("demo/missing")?.fork("demo/fork", None).err();
    let text = refusal.expect("a refusal").to_string();
    assert!(text.ends_with("(stream demo/missing)"), "{text}");
    Ok(())
}

#[test]
fn a_merge_keeps_the_attributes_that_it_does_not_name() -> Result<()> {
    on_each_surface(|_, stream| {
        stream.set_attrs(&json!({ "kept": 1, "removed": 2, "replaced": { "a": 3 } }))?;
        stream.merge_attrs(&json!({ "removed": null, "replaced": { "b": 4 } }))?;
        assert_eq!(stream.attrs()?, json!({ "kept": 1, "replaced": { "b": 4 } }));
        Ok(())
    })
}

#[test]
fn a_key_has_its_end_and_debug_output_hides_its_token() -> Result<()> {
    let server = Server::new();
    let client = server.client();
    let options = KeyOptions { expires_in: Some(Duration::from_hours(1)), ..Default::default() };
    let created = client.create_key(&["demo:read"], options)?;
    assert!(!format!("{created:?}").contains(&created.token));
    let listed = client.list_keys().next().unwrap()?;
    assert!(listed.scopes == ["demo:read"] && listed.expires_at_ms > Some(listed.created_at_ms));
    client.revoke_key(&listed.id)?;
    client.revoke_key(&listed.id)?;
    assert!(matches!(client.revoke_key(".."), Err(HeadwaterError::Invalid(_))));
    Ok(())
}

#[test]
fn a_raw_request_has_the_credential_and_a_post_is_not_retried() -> Result<()> {
    let (server, log) = (Server::new(), Log::default());
    let client = server.client().with_http_client(log.agent(|line| line.starts_with("POST")));
    let json = [("Content-Type", "application/json")];
    assert_eq!(client.request("PUT", "/demo/a", &json, b"[1]")?.status(), 201);
    assert!(matches!(
        client.request("POST", "/demo/a", &json, b"2"),
        Err(HeadwaterError::Network(_))
    ));
    assert_eq!(client.request("GET", "/demo/a?offset=-1", &[], b"")?.body(), b"[1,2]");
    assert_eq!(code(client.request("GET", "/demo/b", &[], b"")), "STREAM_NOT_FOUND");
    assert!(matches!(client.request("GET", "demo/a", &[], b""), Err(HeadwaterError::Invalid(_))));
    Ok(())
}
