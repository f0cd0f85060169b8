//! The operations, with the asynchronous client.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use headwater_client::{
    AsyncHeadwater, AsyncStateHandle, AsyncStream, BoxError, Delivery, HeadwaterError, ListOptions,
    Result, update_all,
};
use serde_json::{Value, json};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::call::{Call, Events, Handles, fetch, load_scopes, show_updates, stream_ids};
use crate::caller::{self, AsCaller};

static HANDLES: Handles<AsyncStateHandle<Events>> = Handles::new(BTreeMap::new());

pub(crate) fn client(call: &Call) -> AsyncHeadwater {
    let mut client = AsyncHeadwater::new(&call.url, call.token.as_deref());
    if let Some(url) = call.token_url.clone() {
        client = client.with_token_function(move || {
            let url = url.clone();
            async { spawn_blocking(move || fetch(&url)).await? }
        });
    }
    client = call
        .retry_for_ms
        .map(Duration::from_millis)
        .into_iter()
        .fold(client, AsyncHeadwater::retry_for);
    client = call
        .timeout_ms
        .map(Duration::from_millis)
        .into_iter()
        .fold(client, AsyncHeadwater::with_timeout);
    client = match call.per_caller.as_deref() {
        Some("token") => {
            client.with_token_function(|| async { Ok(caller::token()) }).cache_token(false)
        }
        Some("slow token") => {
            let calls = AtomicU64::new(0);
            let function = move || {
                let pause = Duration::from_millis(calls.fetch_add(7, Ordering::Relaxed) % 20);
                sleep(pause).map(|()| Ok(caller::token()))
            };
            client.with_token_function(function).cache_token(false)
        }
        Some(_) => client.with_http_client(AsCaller::new("")),
        None => client,
    };
    client = call.multiplex.into_iter().fold(client, AsyncHeadwater::multiplex);
    call.headers.iter().fold(client, |client, (name, value)| client.with_header(name, value))
}

async fn append_each(stream: &AsyncStream, call: &Call) -> Value {
    let status_of = |part: Call| {
        caller::CALLER.scope(part.caller.clone().unwrap_or_default(), async move {
            let result = if part.close {
                stream.close().await
            } else {
                stream.append_with(part.messages(), part.append_options()).await.map(drop)
            };
            result.err().map(|error| error.status().unwrap_or_default())
        })
    };
    json!(join_all(call.calls.iter().map(|part| status_of(call.part(part)))).await)
}

pub(crate) async fn run(client: &AsyncHeadwater, call: &Call) -> Result<Value> {
    let stream = || client.stream(&call.path).map(|it| it.with_content_type(call.content_type()));
    let subscription = || client.bucket(&call.bucket)?.subscription(&call.subscription);
    let fails = AtomicBool::new(call.fail_once);
    let handler = |delivery| handle(call, &fails, delivery);
    let on_error = |place: &str, error| call.send_error(place, &error);
    Ok(match call.op.as_str() {
        "forget_token" => {
            client.forget_token();
            Value::Null
        }
        "create" if call.if_missing => {
            stream()?.create_if_missing(call.create_options()).await?.into()
        }
        "create" => stream()?.create_with(call.create_options()).await?.into(),
        "append" => {
            stream()?.append_with(call.messages(), call.append_options()).await?.offset.into()
        }
        "append_each" => append_each(&stream()?, call).await,
        "write" => {
            let writer = match &call.producer {
                Some(id) => stream()?.writer_as(id, call.epoch.unwrap_or(1)),
                None => stream()?.writer(),
            };
            for message in call.messages() {
                writer.append(message).await?;
                sleep(call.pause()).await;
            }
            writer.flush().await?;
            json!({ "offset": writer.offset(), "incarnation": writer.incarnation() })
        }
        "unsent" => {
            let writer = stream()?.writer();
            for message in call.messages() {
                writer.append(message).await?;
            }
            call.send("item", &json!("queued"));
            drop(writer.flush().await);
            call.shown(&writer.unsent())
        }
        "read" => {
            call.read_result(&stream()?.read_from(call.start()).try_collect::<Vec<_>>().await?)
        }
        "follow" => {
            let mut batches = stream()?.follow_from(call.start());
            while let Some(batch) = batches.next().await {
                call.send_batch(&batch?);
                sleep(call.pause()).await;
            }
            Value::Null
        }
        "changes" => {
            let mut feed = client.bucket(&call.bucket)?.changes(None, "");
            while let Some(changes) = feed.next().await {
                call.send_changes(&changes?);
            }
            Value::Null
        }
        "changes_by_attr" => {
            let mut feed =
                client.bucket(&call.bucket)?.changes_by_attr(&call.attr, None, &call.prefix);
            while let Some(changes) = feed.next().await {
                call.send_rows(&changes?);
            }
            Value::Null
        }
        "state_update" => {
            let handle = state_handle(client, call, &call.path)?;
            json!(*handle.update(call.key.as_deref(), call.decide()).await?.state)
        }
        "state_update_all" => {
            let handles = call.paths.iter().map(|path| state_handle(client, call, path));
            let handles = handles.collect::<Result<Vec<_>>>()?;
            show_updates(&update_all(handles, call.key.as_deref(), call.decide_all()).await?)
        }
        "state_follow" => {
            let mut states = state_handle(client, call, &call.path)?.follow();
            while let Some(loaded) = states.next().await {
                call.send("item", &json!(*loaded?.state));
            }
            Value::Null
        }
        "project" => {
            let mut items =
                client.bucket(&call.bucket)?.follow_with_progress([], call.follow_options());
            while let Some(item) = items.next().await {
                call.send_projected(item?);
            }
            Value::Null
        }
        "fork" => stream()?.fork(&call.to, call.offset.as_deref()).await.map(drop)?.into(),
        "attrs" => stream()?.attrs().await?,
        "merge_attrs" => stream()?.merge_attrs(&json!(call.attrs)).await?.into(),
        "set_attrs" => stream()?.set_attrs(&json!(call.attrs)).await?.into(),
        "answer" => {
            let silence = stream::pending().take(call.silent.into());
            let tokens = stream::iter(call.tokens.clone())
                .then(|token| sleep(call.pause()).map(|()| token))
                .chain(silence);
            json!(stream()?.write_answer(tokens.map(Ok::<_, HeadwaterError>)).await?)
        }
        "write_scopes" => {
            let load = || {
                let url = call.load_url.clone();
                spawn_blocking(move || load_scopes(&url)).map(|list| list.expect("no panic"))
            };
            stream()?.write_scopes(load).await?.into()
        }
        "stop_answer" => stream()?.stop_answer().await?.into(),
        "finish_interrupted" => client
            .bucket(&call.bucket)?
            .finish_interrupted_after(&call.prefix, call.limit())
            .await?
            .into(),
        "drain_answers" => {
            client.bucket(&call.bucket)?.drain_answers(call.limit()).await;
            Value::Null
        }
        "subscribe" => subscription()?.create(&call.config()).await?.into(),
        "work" => subscription()?
            .work_with("driver", call.work_options(), handler, on_error)
            .await?
            .into(),
        "work_on_pools" => client
            .pools(&call.subscription)?
            .work_with("driver", call.work_options(), handler, on_error)
            .await?
            .into(),
        "process_webhook" => {
            let wake = client.verify_webhook(call.body.as_bytes(), &call.signature).await?;
            subscription()?
                .process_with(&wake, call.work_options(), handler, on_error)
                .await?
                .into()
        }
        "verify_webhook" => {
            stream_ids(client.verify_webhook(call.body.as_bytes(), &call.signature).await?)
        }
        _ => run_request(client, call).await?,
    })
}

fn state_handle(
    client: &AsyncHeadwater,
    call: &Call,
    path: &str,
) -> Result<AsyncStateHandle<Events>> {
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

async fn handle(call: &Call, fails: &AtomicBool, delivery: Delivery) -> Result<(), BoxError> {
    if fails.swap(false, Ordering::Relaxed) {
        return Err("the first call fails".into());
    }
    call.send_delivery(&delivery);
    call.check_delivery(&delivery)?;
    if let Some(url) = call.handler_url(&delivery) {
        spawn_blocking(move || fetch(&url)).await??;
    }
    sleep(call.pause()).await;
    Ok(())
}

/// The operations that are one call of the package.
async fn run_request(client: &AsyncHeadwater, call: &Call) -> Result<Value> {
    let stream =
        || client.stream(&call.path).map(|stream| stream.with_content_type(call.content_type()));
    let bucket = || client.bucket(&call.bucket);
    let subscription = || bucket()?.subscription(&call.subscription);
    let offset = call.offset.as_deref().unwrap_or_default();
    Ok(match call.op.as_str() {
        "close" => stream()?.close().await?.into(),
        "delete" => match call.append_options().expect_offset {
            Some(offset) => stream()?.delete_expecting(offset).await?.into(),
            None => stream()?.delete().await?.into(),
        },
        "head" => stream()?.head().await?.offset.into(),
        "link" => stream()?.link(Duration::from_hours(1)).await?.url.into(),
        "bootstrap" => stream()?
            .bootstrap_with(call.read_options())
            .await?
            .snapshot
            .as_deref()
            .map(String::from_utf8_lossy)
            .into(),
        "publish_snapshot" => {
            stream()?.publish_snapshot(offset, call.snapshot.as_bytes(), "text/plain").await?.into()
        }
        "retain" => stream()?.retain(offset).await?.into(),
        "set_rule" => stream()?.set_retention_rule(&call.rule).await?.into(),
        "create_bucket" => bucket()?.create().await?.into(),
        "delete_bucket" => bucket()?.delete().await?.into(),
        "list" => {
            let entries = bucket()?.list(ListOptions::default());
            entries.map_ok(|entry| entry.stream_id).try_collect::<Vec<_>>().await?.into()
        }
        "pause" => subscription()?.pause().await?.into(),
        "unsubscribe" => subscription()?.delete().await?.into(),
        "seek" => subscription()?.seek(&[(&call.stream, offset)]).await?.into(),
        "link_stream" => subscription()?.link(&[&call.stream]).await?.into(),
        "unlink_stream" => subscription()?.unlink(&call.stream).await?.into(),
        "create_key" => {
            let (scopes, options) = call.new_key();
            let created = client.create_key(&scopes, options).await?;
            json!({ "id": created.key.id, "token": created.token })
        }
        "list_keys" => {
            client.list_keys().map_ok(|key| key.label).try_collect::<Vec<_>>().await?.into()
        }
        "revoke_key" => client.revoke_key(&call.key_id).await?.into(),
        op => return Err(HeadwaterError::Invalid(format!("no operation {op}"))),
    })
}
