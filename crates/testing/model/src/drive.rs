//! Runs test cases. Many cases run in step on one server, with a shared clock and log.
//!
//! In each step, the clock advances by an amount from the seed. Then each case sends its request,
//! and then each reads its response. A case has separate buckets and one connection. The request of
//! a step follows from the seed, the case, the step and the model. So single steps can be left out
//! to reduce a failing case.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use headwater_plain_http::{Connection, Request};

use crate::ask::{Ask, Body, Expect};
use crate::check::{self, check};
use crate::generate;
use crate::host::Host;
use crate::injected_fault::InjectedFault;
use crate::model::Model;
use crate::rng::Rng;

/// Number of cases that run at the same time.
pub const CONCURRENT_CASES: u64 = 128;

/// Number of batches after which a new server is started, so that its clock stays within one day.
const BATCHES_PER_HOST: usize = 40;

/// Maximum requests of a case that is derived from bytes. [`RESTARTS_MAX`] limits its restarts.
const FOLLOWED_MAX: u64 = 60;
const RESTARTS_MAX: u32 = 2;

/// Maximum wait until a source that a deleted fork held is removed.
const REMOVAL_MAX: Duration = Duration::from_secs(5);

/// Settings of a run.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The seed.
    pub seed: u64,
    /// Number of requests per case.
    pub steps: u64,
    /// The fault to inject, if any.
    pub fault: Option<InjectedFault>,
}

/// A case in which server and model differ.
#[derive(Debug, Clone)]
pub struct Failure {
    /// Its number.
    pub case: u64,
    /// What differs.
    pub what: String,
    /// All requests and responses up to the failure, in the smallest failing case that was found.
    pub trace: String,
}

/// One case.
struct Case {
    number: u64,
    tag: String,
    model: Model,
    connection: Option<Connection>,
    trace: String,
    failure: Option<String>,
    requests: u64,
}

impl Case {
    /// Creates a case with unique names and no requests.
    fn begin(number: u64, host: &mut Host) -> Self {
        Self {
            number,
            tag: host.tag(),
            model: Model::new(host.now()),
            connection: None,
            trace: String::new(),
            failure: None,
            requests: 0,
        }
    }

    fn connect(&mut self, host: SocketAddr) -> io::Result<&mut Connection> {
        if self.connection.is_none() {
            let refused = |lost| io::Error::other(format!("{lost:?}"));
            self.connection = Some(Connection::open(host).map_err(refused)?);
        }
        Ok(self.connection.as_mut().expect("it is open by now"))
    }

    /// Chooses a request, computes the expected response, and sends the request.
    fn send(&mut self, host: SocketAddr, plan: &Plan, step: u64) -> io::Result<(Ask, Expect)> {
        let mut rng = Rng::of(plan.seed, self.number, step);
        self.choose(host, plan.fault, &mut rng)
    }

    fn choose(
        &mut self,
        host: SocketAddr,
        fault: Option<InjectedFault>,
        rng: &mut Rng<'_>,
    ) -> io::Result<(Ask, Expect)> {
        let ask = generate::ask(rng, &self.model, &self.tag);
        let expect = self.model.answer(&ask);
        let sent = fault.map_or_else(|| ask.clone(), |fault| fault.request(&ask));
        self.connect(host)?.send(&sent.request())?;
        self.requests += 1;
        Ok((ask, expect))
    }

    /// Reads the response and compares it with the expected one.
    fn receive(
        &mut self,
        fault: Option<InjectedFault>,
        host: SocketAddr,
        step: u64,
        (ask, expect): &(Ask, Expect),
    ) -> Result<(), String> {
        let lost = |error: io::Error| format!("incomplete response: {error}");
        let connection = self.connect(host).map_err(lost)?;
        let mut answer = check::receive(connection, ask, expect).map_err(lost)?;
        if matches!(expect.body, Body::Events(..)) {
            self.connection = None;
        }
        if let Some(fault) = fault {
            answer = fault.answer(ask, answer);
        }
        let now = self.model.now % 1_000_000_000;
        let (request, reply) = (ask.to_string(), answer.brief());
        let _cannot_fail =
            writeln!(self.trace, "{step:3} @{now} {request}\n      {reply}").is_err();
        check(&answer, ask, expect, host)?;
        self.model.learn(ask, &answer)
    }

    /// Sends a request for each stream that may have expired, to resolve its state.
    fn settle(&mut self, host: SocketAddr) -> io::Result<()> {
        for key in self.model.doubtful() {
            let connection = self.connect(host)?;
            connection.send(&Request::new("HEAD", Ask::of_key(&key).target()))?;
            let answer = connection.receive("HEAD")?;
            let (status, now) = (answer.status, self.model.now % 1_000_000_000);
            let _cannot_fail = writeln!(self.trace, "    @{now} {key:?}: {status}").is_err();
            if !self.model.settle(&key, answer.status == 200) {
                return Err(io::Error::other(format!("{key:?} still exists")));
            }
        }
        // The server removes a source in the background after its last fork is deleted.
        for key in std::mem::take(&mut self.model.removed) {
            let deadline = Instant::now() + REMOVAL_MAX;
            loop {
                let connection = self.connect(host)?;
                connection.send(&Request::new("HEAD", Ask::of_key(&key).target()))?;
                match connection.receive("HEAD")?.status {
                    // The name may be in use again.
                    200 | 404 => break,
                    _ if Instant::now() > deadline => {
                        return Err(io::Error::other(format!("{key:?} is still held")));
                    }
                    _ => std::thread::sleep(Duration::from_millis(1)),
                }
            }
        }
        Ok(())
    }
}

/// Runs cases from `first` on. Returns the reduced failures and the number of requests. Stops after
/// the batch in which `failures_max` is reached.
pub fn run(plan: &Plan, first: u64, cases: u64, failures_max: usize) -> (Vec<Failure>, u64) {
    let mut host = Host::start();
    let (mut failures, mut requests) = (Vec::new(), 0);
    let numbers: Vec<u64> = (first..first + cases).collect();
    let size = usize::try_from(CONCURRENT_CASES).expect("a small number");
    for (index, batch) in numbers.chunks(size).enumerate() {
        if index % BATCHES_PER_HOST == BATCHES_PER_HOST - 1 {
            host = Host::start();
        }
        for case in run_batch(&mut host, plan, batch, &BTreeSet::new()) {
            requests += case.requests;
            if case.failure.is_some() && failures.len() < failures_max {
                failures.push(shrink(&mut host, plan, case));
            }
        }
        if failures.len() >= failures_max {
            break;
        }
    }
    (failures, requests)
}

/// Runs one case alone.
pub fn replay(plan: &Plan, number: u64) -> Result<String, Failure> {
    let mut host = Host::start();
    let case = run_batch(&mut host, plan, &[number], &BTreeSet::new()).remove(0);
    if case.failure.is_some() { Err(shrink(&mut host, plan, case)) } else { Ok(case.trace) }
}

/// Runs one case that is derived from `bytes` instead of a seed, on a server that other cases have
/// used. The bytes determine the time steps, restarts and requests. Returns the number of requests.
pub fn follow(host: &mut Host, bytes: &[u8]) -> Result<u64, Failure> {
    host.pass(1000 - host.now() % 1000);
    let mut case = Case::begin(0, host);
    let mut restarts = 0;
    let mut rng = Rng::of_bytes(bytes);
    while !rng.rest().is_empty() && case.requests < FOLLOWED_MAX {
        let ms = match rng.below(16) {
            0 if restarts < RESTARTS_MAX => {
                restarts += 1;
                case.connection = None;
                case.model.restart();
                host.restart();
                0
            }
            1..5 => 300 + 100 * rng.below(16),
            other => other,
        };
        host.pass(ms);
        case.model.pass(ms);
        let lost = |error: io::Error| format!("no answer: {error}");
        case.failure = case.settle(host.address()).map_err(lost).err();
        if case.failure.is_none() {
            let sent = case.choose(host.address(), None, &mut rng);
            let step = case.requests;
            take_answer(&mut case, None, host.address(), step, sent);
        }
        if let Some(what) = case.failure {
            return Err(Failure { case: 0, what, trace: case.trace });
        }
    }
    Ok(case.requests)
}

fn run_batch(host: &mut Host, plan: &Plan, numbers: &[u64], skip: &BTreeSet<u64>) -> Vec<Case> {
    // Start at a full second, so that a replay rounds times in the same way.
    host.pass(1000 - host.now() % 1000);
    let mut cases: Vec<Case> = numbers.iter().map(|number| Case::begin(*number, host)).collect();
    let mut schedule = Rng::of(plan.seed, u64::MAX, u64::MAX);
    let restart = plan.steps / 4 + schedule.below(plan.steps / 2 + 1);
    for step in 0..plan.steps {
        let failed = cases.iter().filter(|case| case.failure.is_some()).count();
        // One failing case is enough to detect an injected fault.
        if failed == cases.len() || (failed > 0 && plan.fault.is_some()) {
            break;
        }
        if step == restart {
            // A shutdown waits for connections, so they are closed first.
            for case in &mut cases {
                case.connection = None;
                case.model.restart();
            }
            host.restart();
        }
        let ms = if schedule.one_in(4) { 300 + schedule.below(1500) } else { schedule.below(20) };
        host.pass(ms);
        for case in &mut cases {
            case.model.pass(ms);
            if case.failure.is_none() {
                let lost = |error: io::Error| format!("no answer: {error}");
                case.failure = case.settle(host.address_for(case.number)).map_err(lost).err();
            }
        }
        if !skip.contains(&step) {
            run_step(host, plan, step, &mut cases);
        }
    }
    cases
}

fn run_step(host: &Host, plan: &Plan, step: u64, cases: &mut [Case]) {
    let mut sent = Vec::with_capacity(cases.len());
    for case in cases.iter_mut() {
        let going = case.failure.is_none();
        sent.push(going.then(|| case.send(host.address_for(case.number), plan, step)));
    }
    for (case, sent) in cases.iter_mut().zip(sent) {
        if let Some(sent) = sent {
            take_answer(case, plan.fault, host.address_for(case.number), step, sent);
        }
    }
}

/// Reads the response to a sent request, and records a difference.
fn take_answer(
    case: &mut Case,
    fault: Option<InjectedFault>,
    host: SocketAddr,
    step: u64,
    sent: io::Result<(Ask, Expect)>,
) {
    case.failure = match sent {
        Err(error) => Some(format!("not sent: {error}")),
        Ok(sent) => case.receive(fault, host, step, &sent).err().inspect(|what| {
            let wanted = &sent.1;
            let note = format!("  !!! {what}\n  model: {wanted:?}\n");
            case.trace.push_str(&note);
        }),
    };
}

/// Reduces a failing case by leaving out steps one by one.
fn shrink(host: &mut Host, plan: &Plan, case: Case) -> Failure {
    let mut smallest = case;
    let mut skip = BTreeSet::new();
    // The cause of an injected fault is known, so the case is not reduced.
    let steps = if plan.fault.is_some() { 0 } else { smallest.requests };
    for step in (0..steps).rev() {
        skip.insert(step);
        let again = run_batch(host, plan, &[smallest.number], &skip).remove(0);
        if again.failure.is_some() {
            smallest = again;
        } else {
            skip.remove(&step);
        }
    }
    let what = smallest.failure.unwrap_or_default();
    Failure { case: smallest.number, what, trace: smallest.trace }
}
