//! The operations, with the blocking client.

use std::collections::BTreeMap;
use std::iter;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::Duration;

use headwater_client::{
    BoxError, Cancellation, Delivery, Headwater, HeadwaterError, ListOptions, Result, StateHandle,
    update_all_blocking,
};
use serde_json::{Value, json};

use crate::call::{Call, Events, Handles, fetch, load_scopes, show_updates, stream_ids};
use crate::caller::{self, AsCaller};

static HANDLES: Handles<StateHandle<Events>> = Handles::new(BTreeMap::new());

pub(crate) fn client(call: &Call) -> Headwater {
    let mut client = Headwater::new(&call.url, call.token.as_deref()).retry_live_for(None);
    if let Some(url) = call.token_url.clone() {
        client = client.with_token_function(move || fetch(&url));
    }
    client =
        call.retry_for_ms.map(Duration::from_millis).into_iter().fold(client, Headwater::retry_for);
    client = call
        .timeout_ms
        .map(Duration::from_millis)
        .into_iter()
        .fold(client, Headwater::with_timeout);
    client = match call.per_caller.as_deref() {
        Some("token") => client.with_token_function(|| Ok(caller::token())).cache_token(false),
        Some(_) => client.with_http_client(AsCaller::new("")),
        None => client,
    };
    client = call.multiplex.into_iter().fold(client, Headwater::multiplex);
    call.headers.iter().fold(client, |client, (name, value)| client.with_header(name, value))
}

pub(crate) fn run(client: &Headwater, call: &Call, cancellation: &Cancellation) -> Result<Value> {
    let stream = || client.stream(&call.path).map(|it| it.with_content_type(call.content_type()));
    let subscription = || client.bucket(&call.bucket)?.subscription(&call.subscription);
    let pause = || cancellation.wait_timeout(call.pause());
    let fails = AtomicBool::new(call.fail_once);
    let handler = |delivery: Delivery| -> Result<(), BoxError> {
        if fails.swap(false, Ordering::Relaxed) {
            return Err("the first call fails".into());
        }
        call.send_delivery(&delivery);
        call.check_delivery(&delivery)?;
        call.handler_url(&delivery).as_deref().map(fetch).transpose()?;
        pause();
        Ok(())
    };
    let on_error = |place: &str, error| call.send_error(place, &error);
    Ok(match call.op.as_str() {
        "forget_token" => {
            client.forget_token();
            Value::Null
        }
        "create" if call.if_missing => stream()?.create_if_missing(call.create_options())?.into(),
        "create" => stream()?.create_with(call.create_options())?.into(),
        "append" => stream()?.append_with(call.messages(), call.append_options())?.offset.into(),
        "write" => {
            let writer = match &call.producer {
                Some(id) => stream()?.writer_as(id, call.epoch.unwrap_or(1)),
                None => stream()?.writer(),
            };
            for message in call.messages() {
                writer.append(message)?;
                pause();
            }
            writer.flush()?;
            json!({ "offset": writer.offset(), "incarnation": writer.incarnation() })
        }
        "unsent" => {
            let writer = stream()?.writer();
            for message in call.messages() {
                writer.append(message)?;
            }
            call.send("item", &json!("queued"));
            drop(writer.flush());
            call.shown(&writer.unsent())
        }
        "read" => call.read_result(&stream()?.read_from(call.start()).collect::<Result<Vec<_>>>()?),
        "follow" => {
            for batch in stream()?.follow_from(call.start()) {
                call.send_batch(&batch?);
                pause();
            }
            Value::Null
        }
        "changes" => {
            for changes in client.bucket(&call.bucket)?.changes(None, "") {
                call.send_changes(&changes?);
            }
            Value::Null
        }
        "changes_by_attr" => {
            for changes in
                client.bucket(&call.bucket)?.changes_by_attr(&call.attr, None, &call.prefix)
            {
                call.send_rows(&changes?);
            }
            Value::Null
        }
        "state_update" => {
            let handle = state_handle(client, call, &call.path)?.with_cancellation(cancellation);
            json!(*handle.update(call.key.as_deref(), call.decide())?.state)
        }
        "state_update_all" => {
            let handle = |path: &String| {
                state_handle(client, call, path).map(|kept| kept.with_cancellation(cancellation))
            };
            let handles = call.paths.iter().map(handle).collect::<Result<Vec<_>>>()?;
            show_updates(&update_all_blocking(handles, call.key.as_deref(), call.decide_all())?)
        }
        "state_follow" => {
            let handle = state_handle(client, call, &call.path)?.with_cancellation(cancellation);
            for loaded in handle.follow() {
                call.send("item", &json!(*loaded?.state));
            }
            Value::Null
        }
        "project" => {
            for item in client.bucket(&call.bucket)?.follow_with_progress([], call.follow_options())
            {
                call.send_projected(item?);
            }
            Value::Null
        }
        "fork" => stream()?.fork(&call.to, call.offset.as_deref()).map(drop)?.into(),
        "attrs" => stream()?.attrs()?,
        "merge_attrs" => stream()?.merge_attrs(&json!(call.attrs))?.into(),
        "set_attrs" => stream()?.set_attrs(&json!(call.attrs))?.into(),
        "answer" => {
            let (is_silent, pause) = (call.silent, call.pause());
            let silence = iter::from_fn(move || {
                sleep(Duration::from_hours(is_silent.into()));
                None
            });
            let tokens =
                call.tokens.clone().into_iter().inspect(move |_| sleep(pause)).chain(silence);
            json!(stream()?.write_answer(tokens.map(Ok::<_, HeadwaterError>))?)
        }
        "write_scopes" => stream()?.write_scopes(|| load_scopes(&call.load_url))?.into(),
        "stop_answer" => stream()?.stop_answer()?.into(),
        "finish_interrupted" => client
            .bucket(&call.bucket)?
            .finish_interrupted_after(&call.prefix, call.limit())?
            .into(),
        "drain_answers" => client.bucket(&call.bucket)?.drain_answers(call.limit())?.into(),
        "subscribe" => subscription()?.create(&call.config())?.into(),
        "work" if call.concurrency.or(call.max_batch).is_none() => {
            subscription()?.work("driver", handler, on_error)?.into()
        }
        "work" => {
            subscription()?.work_with("driver", call.work_options(), handler, on_error)?.into()
        }
        "work_on_pools" => client
            .pools(&call.subscription)?
            .work_with("driver", call.work_options(), handler, on_error)?
            .into(),
        "process_webhook" => {
            let wake = client.verify_webhook(call.body.as_bytes(), &call.signature)?;
            subscription()?.process_with(&wake, call.work_options(), handler, on_error)?.into()
        }
        "verify_webhook" => {
            stream_ids(client.verify_webhook(call.body.as_bytes(), &call.signature)?)
        }
        _ => run_request(client, call)?,
    })
}

fn state_handle(client: &Headwater, call: &Call, path: &str) -> Result<StateHandle<Events>> {
    let mut handle = client.stream(path)?.with_content_type(call.content_type()).state();
    if call.create {
        handle = handle.create_on_update(call.create_options());
    }
    if let Some(events) = call.snapshot_every {
        handle = handle.snapshot_every(events);
    }
    let kept = call.kept(&HANDLES, path, handle);
    call.lease().map_or_else(|| Ok(kept.clone()), |lease| kept.with_lease(&lease))
}

/// The operations that are one call of the package.
fn run_request(client: &Headwater, call: &Call) -> Result<Value> {
    let stream =
        || client.stream(&call.path).map(|stream| stream.with_content_type(call.content_type()));
    let bucket = || client.bucket(&call.bucket);
    let subscription = || bucket()?.subscription(&call.subscription);
    let offset = call.offset.as_deref().unwrap_or_default();
    Ok(match call.op.as_str() {
        "close" => stream()?.close()?.into(),
        "delete" => match call.append_options().expect_offset {
            Some(offset) => stream()?.delete_expecting(offset)?.into(),
            None => stream()?.delete()?.into(),
        },
        "head" => stream()?.head()?.offset.into(),
        "link" => stream()?.link(Duration::from_hours(1))?.url.into(),
        "bootstrap" => stream()?
            .bootstrap_with(call.read_options())?
            .snapshot
            .as_deref()
            .map(String::from_utf8_lossy)
            .into(),
        "publish_snapshot" => {
            stream()?.publish_snapshot(offset, call.snapshot.as_bytes(), "text/plain")?.into()
        }
        "retain" => stream()?.retain(offset)?.into(),
        "set_rule" => stream()?.set_retention_rule(&call.rule)?.into(),
        "create_bucket" => bucket()?.create()?.into(),
        "delete_bucket" => bucket()?.delete()?.into(),
        "list" => {
            let bucket = bucket()?;
            let entries = bucket.list(ListOptions::default());
            entries.map(|entry| Ok(entry?.stream_id)).collect::<Result<_>>()?
        }
        "pause" => subscription()?.pause()?.into(),
        "unsubscribe" => subscription()?.delete()?.into(),
        "seek" => subscription()?.seek(&[(&call.stream, offset)])?.into(),
        "link_stream" => subscription()?.link(&[&call.stream])?.into(),
        "unlink_stream" => subscription()?.unlink(&call.stream)?.into(),
        "create_key" => {
            let (scopes, options) = call.new_key();
            let created = client.create_key(&scopes, options)?;
            json!({ "id": created.key.id, "token": created.token })
        }
        "list_keys" => client.list_keys().map(|key| Ok(key?.label)).collect::<Result<_>>()?,
        "revoke_key" => client.revoke_key(&call.key_id)?.into(),
        op => return Err(HeadwaterError::Invalid(format!("no operation {op}"))),
    })
}
