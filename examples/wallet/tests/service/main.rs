//! The program against a server that runs inside these tests.

mod faults;
mod program;
mod proxy;

use headwater::Server;
use headwater_client::{BoxError, Headwater};
use serde_json::{Value, json};

use self::program::{Program, receipts, set_up, until};

#[test]
fn a_command_is_booked_once_and_never_overdraws() -> Result<(), BoxError> {
    let server = Server::temporary(["--auth", "--bucket", "wallet"])?;
    let bucket = Headwater::new(server.url(), server.first_key()).bucket("wallet")?;
    let wallet = Program::start(server.url(), server.first_key().ok_or("no key")?)?;

    let deposit = || wallet.put("/accounts/ada/bookings/1", &json!({ "cents": 100 }));
    assert_eq!(deposit()?, (200, json!({ "balance": 100, "duplicate": false })));
    assert_eq!(deposit()?, (200, json!({ "balance": 100, "duplicate": true })));
    assert_eq!(wallet.put("/accounts/ada/bookings/2", &json!({ "cents": -101 }))?.0, 402);
    assert_eq!(bucket.stream("account-ada")?.head()?.next_record, Some(1));
    Ok(())
}

#[test]
fn a_transfer_reaches_both_accounts_the_totals_and_the_receipts() -> Result<(), BoxError> {
    let (server, bucket, key) = set_up()?;
    let wallet = Program::start(server.url(), &key)?;
    let mut totals = wallet.follow_totals()?;
    wallet.put("/accounts/ada/bookings/1", &json!({ "cents": 100 }))?;
    wallet.put("/accounts/bob/bookings/1", &json!({ "cents": 0 }))?;

    let pay = |id| {
        wallet.put(&format!("/accounts/ada/transfers/{id}"), &json!({ "to": "bob", "cents": 80 }))
    };
    assert_eq!(pay(1)?, (200, json!({ "balance": 20, "duplicate": false })));
    assert_eq!(pay(1)?, (200, json!({ "balance": 20, "duplicate": true })));
    assert_eq!(pay(2)?.0, 402);
    assert_eq!(wallet.get("/accounts/bob")?, (200, json!(80)));
    assert!(totals.any(|totals| totals == json!({ "accounts": 2, "cents": 100 })));
    until(|| receipts(&bucket, "ada") == [100, -80] && receipts(&bucket, "bob") == [0, 80]);
    Ok(())
}

#[test]
fn the_status_says_who_is_at_fault() -> Result<(), BoxError> {
    let (server, bucket, key) = set_up()?;
    let wallet = Program::start(server.url(), &key)?;
    assert_eq!(wallet.get("/accounts/nobody")?.0, 404);
    assert_eq!(wallet.get("/accounts/a%2Fb")?.0, 400);
    wallet.put("/accounts/ada/bookings/1", &json!({ "cents": 100 }))?;
    wallet.put("/accounts/bob/bookings/1", &json!({ "cents": 100 }))?;
    let pay = |to: &str, cents: Value| {
        wallet.put("/accounts/ada/transfers/1", &json!({ "to": to, "cents": cents }))
    };
    assert_eq!(pay("ada", json!(1))?.0, 400);
    assert_eq!(pay("nobody", json!(1))?.0, 404);
    for cents in [json!(0), json!(-1), json!(0.5), json!("1")] {
        assert_eq!(pay("bob", cents)?.0, 422);
    }
    assert_eq!(wallet.get("/accounts/ada")?, (200, json!(100)));
    assert_eq!(
        bucket.stream("account-nobody")?.head().err().and_then(|error| error.status()),
        Some(404)
    );
    Ok(())
}

#[test]
fn a_shutdown_ends_live_responses_and_leaves_no_lease() -> Result<(), BoxError> {
    let (server, bucket, key) = set_up()?;
    let wallet = Program::start(server.url(), &key)?;
    let totals = wallet.follow_totals()?;
    let account = bucket.stream("account-ada")?;
    let bookings = (0..50).map(|id| json!({ "command": id.to_string(), "cents": 1 }));
    account.create()?;
    account.append_with(bookings, Default::default())?;
    until(|| !receipts(&bucket, "ada").is_empty());

    assert!(wallet.terminate()?.success());
    assert!(totals.count() > 0);
    let info = bucket.subscription("receipts")?.info()?;
    assert_eq!((info.leased_streams, info.pending_streams), (Some(0), 0));
    assert_eq!(receipts(&bucket, "ada").len(), 50);
    Ok(())
}
