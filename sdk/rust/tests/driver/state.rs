//! Runs the requests of tests/state, whose `model.mjs` defines the state.

use std::collections::{BTreeMap, HashMap};
use std::env;
use std::io::{Write as _, stdin, stdout};

use headwater_client::{
    BoxError, Headwater, Loaded, Result, State, StateHandle, Updated, VersionedState,
    update_all_blocking,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

const MODULUS: i64 = 1_000_003;

#[derive(Clone, Serialize, Deserialize)]
struct Booking {
    id: i64,
    account: String,
    cents: i64,
    note: String,
    #[serde(default)]
    decided_on: i64,
}

#[derive(Default, Clone, PartialEq, Serialize, Deserialize)]
struct Ledger<const VERSION: u64> {
    checksum: i64,
    balances: BTreeMap<String, i64>,
}

impl<const VERSION: u64> Ledger<VERSION> {
    const UNITS_PER_CENT: i64 = if VERSION == 1 { 1 } else { 10 };

    fn balance_after(&self, booking: &Booking) -> i64 {
        self.balances.get(&booking.account).unwrap_or(&0) + booking.cents * Self::UNITS_PER_CENT
    }

    fn decide(&self, booking: &Booking) -> Vec<Booking> {
        let event = Booking { decided_on: self.checksum, ..booking.clone() };
        if self.balance_after(booking) < 0 { vec![] } else { vec![event] }
    }
}

impl<const VERSION: u64> State for Ledger<VERSION> {
    type Event = Booking;

    fn fold(&mut self, booking: Booking) {
        self.checksum = (self.checksum * 31 + booking.id) % MODULUS;
        let balance = self.balance_after(&booking);
        self.balances.insert(booking.account, balance);
    }
}

impl<const VERSION: u64> VersionedState for Ledger<VERSION> {
    const STATE_NAME: &str = "Ledger ü";
    const VERSION: u64 = VERSION;

    fn migrate(version: u64, snapshot: &[u8]) -> Option<Self> {
        let mut ledger: Self = serde_json::from_slice(snapshot).ok().filter(|_| version == 1)?;
        for balance in ledger.balances.values_mut() {
            *balance *= Self::UNITS_PER_CENT;
        }
        Some(ledger)
    }
}

/// A second state of the same stream.
#[derive(Default, Clone, PartialEq, Serialize, Deserialize)]
struct Count(u64);

impl State for Count {
    type Event = Value;

    fn fold(&mut self, _: Value) {
        self.0 += 1;
    }
}

impl VersionedState for Count {
    const STATE_NAME: &str = "count";
    const VERSION: u64 = 1;
}

#[derive(Deserialize)]
struct Request {
    version: u64,
    #[serde(flatten)]
    operation: Operation,
}

#[derive(Deserialize)]
#[serde(tag = "op", rename_all = "lowercase")]
enum Operation {
    Update { key: String, booking: Booking },
    Transfer { key: Option<String>, paths: [String; 2], bookings: [Booking; 2] },
    Load,
    Follow,
    Count,
}

fn show<S: Serialize>(Loaded { state, offset, .. }: Loaded<S>) -> Value {
    json!({ "state": *state, "offset": offset })
}

fn show_update<const VERSION: u64>(updated: &Updated<Ledger<VERSION>>) -> Value {
    json!({
        "state": *updated.state,
        "offset": updated.offset,
        "events": updated.events,
        "duplicate": updated.duplicate,
    })
}

/// The handles that publish snapshots, by their paths.
#[derive(Default)]
struct Ledgers<const VERSION: u64>(HashMap<String, StateHandle<Ledger<VERSION>>>);

impl<const VERSION: u64> Ledgers<VERSION> {
    fn kept(&mut self, client: &Headwater, path: &str) -> Result<StateHandle<Ledger<VERSION>>> {
        let new = client.stream(path)?.state().with_snapshots();
        Ok(self.0.entry(path.to_owned()).or_insert(new).clone())
    }

    fn run(&mut self, client: &Headwater, path: &str, operation: Operation) -> Result<Value> {
        let stream = client.stream(path)?;
        let reader = stream.state::<Ledger<VERSION>>();
        match operation {
            Operation::Load => reader.load().map(show),
            Operation::Count => {
                stream.state::<Count>().with_snapshots().on_error(drop).load().map(show)
            }
            Operation::Follow => reader.follow().map(|loaded| loaded.map(show)).collect(),
            Operation::Update { key, booking } => {
                let decide = |ledger: &Ledger<VERSION>| Ok(ledger.decide(&booking));
                self.kept(client, path)?
                    .update(Some(&key), decide)
                    .map(|updated| show_update(&updated))
            }
            Operation::Transfer { key, paths: [from, to], bookings: [debit, credit] } => {
                let handles = [self.kept(client, &from)?, self.kept(client, &to)?];
                let results =
                    update_all_blocking(handles, key.as_deref(), |[from, to]| -> Result<_> {
                        let events = [from.decide(&debit), to.decide(&credit)];
                        Ok(if events.iter().any(Vec::is_empty) {
                            Default::default()
                        } else {
                            events
                        })
                    })?;
                let shown = results.each_ref().map(show_update);
                Ok(json!({ "duplicate": results[0].duplicate, "results": shown }))
            }
        }
    }
}

fn main() -> Result<(), BoxError> {
    let arguments: Vec<String> = env::args().collect();
    let [_, url, path] = &arguments[..] else { return Err("usage: state-driver URL PATH".into()) };
    let client = Headwater::new(url, None);
    let mut first = Ledgers::<1>::default();
    let mut second = Ledgers::<2>::default();
    for line in stdin().lines() {
        let Request { version, operation } = serde_json::from_str(&line?)?;
        let result = match version {
            1 => first.run(&client, path, operation),
            _ => second.run(&client, path, operation),
        };
        let reply = result
            .unwrap_or_else(|error| json!({ "error": error.to_string(), "code": error.code() }));
        writeln!(stdout(), "{reply}")?;
    }
    Ok(())
}
