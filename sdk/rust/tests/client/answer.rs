//! Answers of a model.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc;
use std::time::Duration;
use std::{iter, thread};

use futures_util::{StreamExt as _, stream};
use headwater_client::{
    AnswerDecoder, AnswerEvent, BoxError, EndReason, HeadwaterError, Message, Result, Stream,
};
use serde_json::json;

use crate::server::{Server, code};
use crate::support::{GUARD, until};

const START: AnswerEvent = AnswerEvent::Start;

fn token(text: &str) -> AnswerEvent {
    AnswerEvent::Token { text: text.to_owned() }
}

fn end(reason: EndReason) -> AnswerEvent {
    AnswerEvent::End { reason }
}

fn new_stream(server: &Server, name: &str) -> Result<Stream> {
    let stream = server.client().bucket("demo")?.stream(name)?;
    stream.create().map(|()| stream)
}

/// Waits until the stream is closed.
fn events(stream: &Stream) -> Vec<AnswerEvent> {
    until(|| stream.head().expect("a stream").closed);
    let messages = stream.read("-1").flat_map(|batch| batch.expect("a batch").messages);
    messages.map(|message| message.parse().expect("an event")).collect()
}

#[test]
fn the_events_have_the_text_of_the_other_packages() -> Result<()> {
    assert_eq!(Message::json(&token("a"))?, r#"{"type":"token","text":"a"}"#.into());
    assert_eq!(Message::json(&end(EndReason::Error))?, r#"{"type":"end","reason":"error"}"#.into());
    Ok(())
}

#[test]
fn half_an_emoji_is_replaced_in_one_token_and_joined_by_a_decoder() -> Result<()> {
    let server = Server::new();
    let stream = new_stream(&server, "a")?;
    for text in [r"ü\ud83d", "", r"\ude00\ud83d\ude00\n"] {
        stream.append(format!(r#"{{"text":"{text}","type":"token"}}"#))?;
    }
    stream.close()?;
    assert_eq!(events(&stream), [token("ü\u{fffd}"), token(""), token("\u{fffd}😀\n")]);
    let mut decoder = AnswerDecoder::default();
    let messages = stream.read("-1").flat_map(|batch| batch.expect("a batch").messages);
    let joined = messages.map(|message| decoder.decode(&message)).collect::<Result<Vec<_>>>()?;
    assert_eq!(joined, [token("ü"), token(""), token("😀😀\n")]);
    Ok(())
}

#[test]
fn an_event_is_parsed_from_a_value_and_needs_its_members() {
    let parse = |value| serde_json::from_value::<AnswerEvent>(value).ok();
    assert_eq!(parse(json!({ "type": "token", "text": "😀" })), Some(token("😀")));
    assert_eq!(
        ["token", "end", "other"].map(|it| parse(json!({ "type": it }))),
        [None, None, None]
    );
}

#[tokio::test]
async fn a_model_that_blocks_the_runtime_does_not_look_dead() -> Result<()> {
    let server = Server::new();
    let (direct, bucket) = (new_stream(&server, "a")?, server.client().bucket("demo")?);
    let check = move || bucket.finish_interrupted_after("a", Duration::from_secs(6));
    let model = stream::once(async { thread::spawn(check).join().unwrap().map(|()| "a") });
    let answer = server.async_client().stream("demo/a")?;
    assert_eq!(answer.write_answer(model).await?, EndReason::Complete);
    assert_eq!(events(&direct), [START, token("a"), end(EndReason::Complete)]);
    Ok(())
}

#[test]
fn an_answer_ends_with_error_if_its_model_fails_or_panics() -> Result<()> {
    let server = Server::new();
    let failing = new_stream(&server, "a")?;
    let error = failing.write_answer([Ok("a"), Err(BoxError::from("overloaded")), Ok("b")]);
    assert_eq!(error.unwrap_err().to_string(), "overloaded");
    assert_eq!(events(&failing), [START, token("a"), end(EndReason::Error)]);

    let panicking = new_stream(&server, "b")?;
    let model = iter::from_fn(|| -> Option<Result<String>> { panic!("a bug of the model") });
    assert!(catch_unwind(AssertUnwindSafe(|| panicking.write_answer(model))).is_err());
    assert_eq!(events(&panicking), [START, end(EndReason::Error)]);
    Ok(())
}

#[test]
fn an_answer_ends_with_error_if_a_token_is_refused() -> Result<()> {
    let server = Server::with_flags(&["--auth", "--max-append-size=64KiB"]);
    let stream = new_stream(&server, "a")?;
    let written = stream.write_answer([Ok("x".repeat(70_000))]);
    assert_eq!(code(written), "BODY_TOO_LARGE");
    assert_eq!(events(&stream), [START, end(EndReason::Error)]);
    Ok(())
}

#[test]
fn an_answer_outlasts_the_limit_on_retries_during_a_crash() -> Result<()> {
    let mut server = Server::new();
    let direct = new_stream(&server, "a")?;
    let answer = server.client().retry_for(Duration::ZERO).stream("demo/a")?.start_answer()?;
    server.kill();
    assert!(answer.write("a")?);
    server.restart();
    assert_eq!(answer.finish(EndReason::Complete)?, EndReason::Complete);
    assert_eq!(events(&direct), [START, token("a"), end(EndReason::Complete)]);
    Ok(())
}

#[test]
fn a_started_answer_reports_a_stop_and_is_stopped_by_its_drop() -> Result<()> {
    let server = Server::new();
    let (stopped, dropped) = (new_stream(&server, "a")?, new_stream(&server, "b")?);
    let answer = stopped.start_answer()?;
    stopped.stop_answer()?;
    until(|| answer.has_ended());
    assert!(!answer.write("late")?);
    assert_eq!(answer.finish(EndReason::Complete)?, EndReason::Stopped);
    dropped.start_answer()?.write("a")?;
    assert_eq!(events(&dropped), [START, token("a"), end(EndReason::Stopped)]);
    Ok(())
}

#[test]
fn an_answer_with_a_silent_model_fails_if_its_stream_is_deleted() -> Result<()> {
    let server = Server::new();
    let (stream, (_silence, tokens)) = (new_stream(&server, "a")?, mpsc::channel::<Result<&str>>());
    let direct = stream.clone();
    let model = iter::from_fn(move || {
        direct.delete().unwrap();
        tokens.recv_timeout(GUARD).ok()
    });
    assert_eq!(code(stream.write_answer(model)), "STREAM_NOT_FOUND");
    Ok(())
}

#[tokio::test]
async fn a_stop_during_the_start_does_not_end_the_answer_of_another_writer() -> Result<()> {
    let server = Server::new();
    let (taken, empty) = (new_stream(&server, "a")?, new_stream(&server, "b")?);
    let _first = taken.start_answer()?;
    let write = async |path| {
        let model = stream::iter(["a"]).map(Ok::<_, HeadwaterError>);
        server.async_client().stream(path)?.write_answer_until(model, async {}).await
    };
    assert!(matches!(
        write("demo/a").await,
        Err(HeadwaterError::Conflict) | Ok(EndReason::Stopped)
    ));
    assert_eq!(write("demo/b").await?, EndReason::Stopped);
    assert!(!taken.head()?.closed);
    // A stop waits only briefly. After that, a task of this runtime stores the end.
    let stored = tokio::task::spawn_blocking(move || events(&empty)).await.unwrap();
    assert_eq!(stored, [START, end(EndReason::Stopped)]);
    Ok(())
}

#[test]
fn finish_interrupted_ends_only_started_open_answers_with_the_prefix() -> Result<()> {
    let server = Server::new();
    let [open, done, empty, other] =
        ["a-open", "a-done", "a-empty", "b"].map(|name| new_stream(&server, name).unwrap());
    for stream in [&open, &other] {
        stream.append(Message::json(&START)?)?;
    }
    done.write_answer(iter::empty::<Result<String>>())?;
    server.client().bucket("demo")?.finish_interrupted_after("a-", Duration::ZERO)?;
    assert_eq!(events(&open), [START, end(EndReason::Interrupted)]);
    assert_eq!(events(&done), [START, end(EndReason::Complete)]);
    assert!(!empty.head()?.closed && !other.head()?.closed);
    Ok(())
}

#[test]
fn finish_interrupted_leaves_a_thread_of_runs_open() -> Result<()> {
    let server = Server::new();
    let thread = new_stream(&server, "thread-a")?;
    thread.set_attrs(&json!({ "hw-thread": true }))?;
    thread.append(json!({ "run": "0123456789abcdef" }))?;
    server.client().bucket("demo")?.finish_interrupted_after("", Duration::ZERO)?;
    assert!(!thread.head()?.closed);
    Ok(())
}
