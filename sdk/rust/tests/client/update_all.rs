//! Commands on several streams. The shared scenarios have the rules that all packages follow.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::future::try_join_all;
use headwater_client::{
    BoxError, Cancellation, CreateOptions, Fault, Headwater, HeadwaterError, Result, State,
    StateHandle, VersionedState, update_all, update_all_blocking,
};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::server::{Server, code, texts};
use crate::state::{Balance, book, no_funds};
use crate::support::{GUARD, Log};

#[derive(Debug, Default, Clone, PartialEq, Serialize, Deserialize)]
struct Seats(Vec<String>);

impl State for Seats {
    type Event = String;

    fn fold(&mut self, name: String) {
        self.0.push(name);
    }
}

impl VersionedState for Seats {
    const STATE_NAME: &str = "seats";
    const VERSION: u64 = 1;
}

fn transfer(cents: i64) -> impl Fn([Arc<Balance>; 2]) -> Result<[Vec<i64>; 2]> {
    move |[payer, _]| Ok([book(-cents)(&payer)?, vec![cents]])
}

fn account(client: &Headwater, name: &str) -> Result<StateHandle<Balance>> {
    let stream = client.bucket("demo")?.stream(name)?;
    Ok(stream.state().create_on_update(CreateOptions::default()))
}

/// Two accounts. The first one has 100 cents, and the stream of the second one is missing.
fn accounts(client: &Headwater) -> Result<[StateHandle<Balance>; 2]> {
    let payer = account(client, "ada")?;
    payer.update(None, book(100))?;
    Ok([payer, account(client, "bob")?])
}

fn events(server: &Server, name: &str) -> Result<Vec<String>> {
    Ok(texts(server.client().bucket("demo")?.stream(name)?.read("-1")))
}

#[tokio::test]
async fn handles_of_different_states_are_updated_in_a_task() -> Result<(), BoxError> {
    let server = Server::new();
    let bucket = server.async_client().bucket("demo")?;
    let account = bucket.stream("ada")?.state().create_on_update(CreateOptions::default());
    let show = bucket.stream("show")?.state::<Seats>().create_on_update(CreateOptions::default());
    account.update(None, book(100)).await?;
    let buy = async move {
        update_all((&account, &show), Some("ticket"), |(balance, seats)| -> Result<_> {
            Ok((book(-80)(&balance)?, vec![format!("seat {}", seats.0.len())]))
        })
        .await
    };
    let (paid, seated) = tokio::spawn(buy).await??;
    assert_eq!((paid.state.0, paid.events), (20, vec![-80]));
    assert_eq!((&seated.state.0, seated.duplicate), (&seated.events, false));
    assert_eq!(events(&server, "show")?, ["\"seat 0\""]);
    Ok(())
}

#[tokio::test]
async fn a_tuple_can_have_a_vec_of_handles() -> Result<(), BoxError> {
    let server = Server::new();
    let bucket = server.async_client().bucket("demo")?;
    let accounts =
        bucket.states(|stream| stream.state().create_on_update(CreateOptions::default()));
    let show = bucket.stream("show")?.state::<Seats>().create_on_update(CreateOptions::default());
    let guests = [accounts.get("ada")?, accounts.get("bob")?];
    guests[1].update(None, book(5)).await?;
    let refund = async move {
        let handles = (guests.iter().collect::<Vec<_>>(), &show);
        update_all(handles, None, |(balances, _)| -> Result<_> {
            let refunds = balances.iter().map(|balance| vec![balance.0 + 10]).collect();
            Ok((refunds, vec!["nobody".to_owned()]))
        })
        .await
    };
    let (refunded, seated) = tokio::spawn(refund).await??;
    assert_eq!(refunded.iter().map(|account| account.state.0).collect::<Vec<_>>(), [10, 20]);
    assert_eq!(seated.state.0, ["nobody"]);
    assert_eq!(events(&server, "bob")?, ["5", "15"]);
    Ok(())
}

#[test]
fn events_never_go_to_the_streams_of_another_vec() -> Result<()> {
    let server = Server::new();
    let [payer, payee] = accounts(&server.client())?;
    for decision in [(vec![vec![1]; 2], vec![]), (vec![], vec![vec![1]; 2])] {
        let handles = (vec![&payer], vec![&payee]);
        let result: Result<_> = update_all_blocking(handles, None, |_| Ok(decision.clone()));
        assert_eq!(result.err().and_then(|error| error.fault()), Some(Fault::Argument));
    }
    assert_eq!(events(&server, "ada")?, ["100"]);
    Ok(())
}

#[test]
fn a_repetition_is_a_duplicate_whatever_decide_says() -> Result<()> {
    let server = Server::new();
    let [payer, payee] = accounts(&server.client())?;
    update_all_blocking([&payer, &payee], Some("k"), transfer(30))?;
    let decisions =
        [Ok([vec![-1], vec![1]]), Ok([vec![-1], vec![]]), Ok([vec![], vec![]]), Err(no_funds())];
    for decision in decisions {
        let [from, to] = update_all_blocking([&payer, &payee], Some("k"), |_| decision.clone())?;
        assert_eq!((from.duplicate, from.events, from.state.0), (true, vec![-30], 70));
        assert_eq!((to.duplicate, to.events, to.state.0), (true, vec![], 30));
    }
    // Only the payer has kept the key.
    assert!(!update_all_blocking([&payee, &payer], Some("k"), transfer(5))?[0].duplicate);
    assert_eq!(events(&server, "bob")?, ["30", "-5"]);
    Ok(())
}

#[test]
fn a_lost_response_stores_nothing_twice() -> Result<()> {
    for key in [None, Some("k")] {
        let server = Server::new();
        let is_first = AtomicBool::new(true);
        let is_lost =
            move |line: &str| line.contains("/-/append") && is_first.swap(false, Ordering::Relaxed);
        let log = Log::default();
        let client = server.client().with_http_client(log.agent(is_lost)).multiplex(false);
        let [from, to] = update_all_blocking(accounts(&client)?, key, transfer(30))?;
        assert_eq!((from.state.0, to.state.0, from.duplicate), (70, 30, key.is_some()));
        assert_eq!((events(&server, "bob")?, log.count("/-/append")), (vec!["30".to_owned()], 2));
    }
    Ok(())
}

#[test]
fn a_change_of_any_stream_leads_to_a_new_decision() -> Result<()> {
    let server = Server::new();
    let [payer, payee] = accounts(&server.client())?;
    payee.update(None, book(1))?;
    server.client().stream("demo/bob")?.append("2")?;
    let mut seen = Vec::new();
    update_all_blocking([&payer, &payee], None, |states| {
        seen.push(states[1].0);
        transfer(30)(states)
    })?;
    assert_eq!(seen, [1, 3]);
    assert_eq!(events(&server, "ada")?, ["100", "-30"]);
    Ok(())
}

#[test]
fn bad_handles_and_decisions_change_nothing() -> Result<()> {
    let server = Server::new();
    let client = server.client();
    let [payer, payee] = accounts(&client)?;
    let others = [
        client.stream("ds/demo/ada")?.state(),
        client.stream("other/bob")?.state(),
        account(&server.client(), "bob")?,
    ];
    let mut calls: Vec<_> =
        others.iter().map(|other| (vec![&payer, other], vec![vec![1]; 2])).collect();
    let many = (0..1000).map(|number| account(&client, &format!("shop-{number}")));
    let many: Vec<_> = many.collect::<Result<_>>()?;
    calls.push((many.iter().chain([&payee]).collect(), vec![vec![1]; 1001]));
    calls.push((vec![], vec![]));
    calls.push((vec![&payer, &payee], vec![vec![1], vec![]]));
    calls.push((vec![&payer, &payee], vec![vec![1]]));
    calls.push((vec![&payer, &payee], vec![vec![1], vec![1], vec![]]));
    for (handles, decision) in calls {
        let result: Result<_> = update_all_blocking(handles, None, |_| Ok(decision.clone()));
        assert_eq!(result.err().and_then(|error| error.fault()), Some(Fault::Argument));
    }
    assert_eq!(update_all_blocking([&payer, &payee], None, transfer(101)).err(), Some(no_funds()));
    assert_eq!(events(&server, "ada")?, ["100"]);
    assert_eq!(code(payee.load()), "STREAM_NOT_FOUND");
    Ok(())
}

#[test]
fn the_cancellation_of_any_handle_ends_the_call() -> Result<()> {
    let server = Server::new();
    let [payer, payee] = accounts(&server.client())?;
    let cancellation = Cancellation::new();
    cancellation.cancel();
    let handles = [payer, payee.with_cancellation(&cancellation)];
    assert_eq!(
        update_all_blocking(handles, None, transfer(1)).err(),
        Some(HeadwaterError::Cancelled)
    );
    Ok(())
}

#[tokio::test]
async fn transfers_in_opposite_directions_do_not_wait_for_each_other() -> Result<(), BoxError> {
    let server = Server::new();
    let bucket = server.async_client().bucket("demo")?;
    let accounts =
        bucket.states(|stream| stream.state().create_on_update(CreateOptions::default()));
    let pair = [accounts.get("ada")?, accounts.get("bob")?];
    try_join_all(pair.iter().map(|account| account.update(None, book(20)))).await?;
    let transfers =
        (0..40).map(|turn| update_all([&pair[turn % 2], &pair[1 - turn % 2]], None, transfer(1)));
    let results = timeout(GUARD, try_join_all(transfers)).await??;
    assert!(results.iter().all(|[from, to]| from.state.0 + to.state.0 == 40));
    assert_eq!(events(&server, "bob")?.len(), 41);
    Ok(())
}

#[test]
fn an_update_outlasts_more_than_a_hundred_conflicts() -> Result<()> {
    let server = Server::new();
    let [handle, _] = accounts(&server.client())?;
    let rival = server.client().stream("demo/ada")?;
    let updated = handle.update(None, |balance| -> Result<_> {
        if balance.0 < 220 {
            rival.append("1")?;
        }
        Ok(vec![-220])
    })?;
    assert_eq!(updated.state.0, 0);
    Ok(())
}

#[test]
fn a_refusal_names_the_stream_that_has_caused_it() -> Result<()> {
    let server = Server::new();
    let client = server.client();
    let [ada, bob] = accounts(&client)?;
    bob.update(None, book(1))?;
    let closed = client.stream("demo/bob")?;
    let close_meanwhile = |states| closed.close().and_then(|()| transfer(1)(states));
    let error = update_all_blocking([&ada, &bob], None, close_meanwhile).unwrap_err();
    assert_eq!(error.code(), Some("STREAM_CLOSED"));
    assert!(error.to_string().ends_with(" (stream demo/bob)"), "{error}");
    Ok(())
}
