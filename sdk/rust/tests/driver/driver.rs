//! Runs the requests of sdk/scenarios with the `blocking` or the `async` client.

mod asynchronous;
mod blocking;
mod call;
#[path = "../client/caller.rs"]
mod caller;
mod forms;

use std::collections::HashMap;
use std::io::stdin;
use std::{env, thread};

use headwater_client::{BoxError, Cancellation, HeadwaterError};
use tokio::runtime::Builder;

use self::call::Call;
use self::caller::CALLER;

/// Ends a running request.
type Cancel = Box<dyn Fn()>;

fn main() -> Result<(), BoxError> {
    match env::args().nth(1).as_deref() {
        Some("blocking") => serve(blocking::client, |client, call| {
            let cancellation = Cancellation::new();
            let (client, signal) = (client.with_cancellation(&cancellation), cancellation.clone());
            let caller = call.caller.clone().unwrap_or_default();
            let run = move || call.reply(blocking::run(&client, &call, &signal));
            thread::spawn(|| CALLER.sync_scope(caller, run));
            Box::new(move || cancellation.cancel())
        }),
        Some("async") => {
            let runtime = Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
            let result = serve(asynchronous::client, |client, call| {
                let (client, own) = (client.clone(), call.clone());
                let run = async move { asynchronous::run(&client, &own).await };
                let task =
                    runtime.spawn(CALLER.scope(call.caller.clone().unwrap_or_default(), run));
                let abort = task.abort_handle();
                runtime.spawn(async move {
                    call.reply(task.await.unwrap_or(Err(HeadwaterError::Cancelled)));
                });
                Box::new(move || abort.abort())
            });
            runtime.shutdown_background();
            result
        }
        _ => Err("usage: scenario-driver blocking|async".into()),
    }
}

fn serve<C>(
    new_client: impl Fn(&Call) -> C,
    start: impl Fn(&C, Call) -> Cancel,
) -> Result<(), BoxError> {
    let (mut clients, mut cancels) = (HashMap::new(), HashMap::<u64, Cancel>::new());
    for line in stdin().lines() {
        let line = line?;
        let call: Call = serde_json::from_str(&line)?;
        match call.op.as_str() {
            "client" => {
                clients.insert(call.client.clone(), new_client(&call));
                call.reply(Ok(().into()));
            }
            "cancel" => cancels.get(&call.target).ok_or("no such request")?(),
            "fits" => call.reply(Ok(forms::fits(&line)?)),
            _ => {
                let client = clients.get(&call.client).ok_or("no such client")?;
                cancels.insert(call.id, start(client, call));
            }
        }
    }
    Ok(())
}
