//! A job, the signals for its clock, and the tally of what it has read.

use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::{fs, io};

use headwater_client::{BoxError, Message, State, VersionedState};
use serde::{Deserialize, Serialize};
use serde_json::Value;

pub type Result<T> = std::result::Result<T, BoxError>;

#[derive(Deserialize, Default)]
#[serde(default)]
pub struct Job {
    pub action: String,
    pub streams: Vec<String>,
    pub callers: usize,
    pub batch: usize,
    pub offset: String,
    each: usize,
    input: Option<String>,
    #[serde(skip)]
    pub messages: Vec<Value>,
    #[serde(skip)]
    pub tally: Arc<Tally>,
}

impl Job {
    pub fn load(line: &str) -> Result<Self> {
        let mut job: Self = serde_json::from_str(line)?;
        if let Some(file) = &job.input {
            job.messages = serde_json::from_slice(&fs::read(file)?)?;
        }
        Ok(job)
    }

    /// The stream and the messages of each caller.
    pub fn shares(&self) -> impl Iterator<Item = (&String, impl Iterator<Item = &Value>)> {
        let shares = (0..self.callers).map(|n| self.messages.iter().skip(n).step_by(self.callers));
        self.streams.iter().cycle().zip(shares)
    }

    /// How many messages a follower gets: one before the clock starts, and one after it stops.
    pub fn messages_to_follow(&self) -> usize {
        self.each + 2
    }

    /// Blocks while followers on other threads get their messages.
    pub fn time_followers(&self) -> Result<()> {
        self.tally.wait_for(self.streams.len());
        start_clock()?;
        self.tally.wait_for(self.streams.len() * (self.each + 1));
        stop_clock()
    }

    pub fn unknown(&self) -> BoxError {
        format!("this side has no action {}", self.action).into()
    }
}

pub fn start_clock() -> Result<()> {
    answer("ready")
}

pub fn stop_clock() -> Result<()> {
    answer("done")
}

fn answer(line: &str) -> Result<()> {
    println!("{line}");
    io::stdin().read_line(&mut String::new())?;
    Ok(())
}

#[derive(Default, Serialize)]
struct Totals {
    count: usize,
    sum: u64,
    last: Value,
    #[serde(skip)]
    awaited: usize,
}

#[derive(Default)]
pub struct Tally {
    totals: Mutex<Totals>,
    reached: Condvar,
}

impl Tally {
    /// Returns the number of messages.
    pub fn take(&self, mut messages: Vec<Value>) -> usize {
        let (count, mut totals) = (messages.len(), self.totals());
        totals.count += count;
        totals.sum += messages.iter().map(id_of).sum::<u64>();
        if let Some(last) = messages.pop() {
            totals.last = last;
        }
        if totals.count == totals.awaited {
            self.reached.notify_one();
        }
        count
    }

    /// Parses the messages of a package first.
    pub fn take_batch(&self, messages: &[Message]) -> Result<usize> {
        Ok(self.take(messages.iter().map(Message::parse).collect::<headwater_client::Result<_>>()?))
    }

    pub fn take_snapshot(&self, snapshot: Option<&[u8]>) -> Result<()> {
        self.take(vec![serde_json::from_slice(snapshot.unwrap_or_default())?]);
        Ok(())
    }

    pub fn report(&self) -> Result<String> {
        Ok(serde_json::to_string(&*self.totals())?)
    }

    fn wait_for(&self, count: usize) {
        let mut totals = self.totals();
        totals.awaited = count;
        drop(self.reached.wait_while(totals, |totals| totals.count < count));
    }

    fn totals(&self) -> MutexGuard<'_, Totals> {
        self.totals.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn id_of(message: &Value) -> u64 {
    message["id"].as_u64().unwrap_or_default()
}

/// The state that the action `update` changes.
#[derive(Default, Clone, PartialEq, Serialize, Deserialize)]
pub struct SumOfIds(u64);

impl State for SumOfIds {
    type Event = Value;

    fn fold(&mut self, event: Value) {
        self.0 += id_of(&event);
    }
}

impl VersionedState for SumOfIds {
    const STATE_NAME: &str = "sum";
    const VERSION: u64 = 1;
}
