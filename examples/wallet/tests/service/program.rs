//! A process of the service, and what it has stored.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use headwater::Server;
use headwater_client::{BoxError, Bucket, Headwater, KeyOptions};
use serde_json::Value;
use ureq::http::Response;
use ureq::{Agent, Body};

/// Only a test that hangs waits this long.
pub const GUARD: Duration = Duration::from_secs(300);
const SCOPE: &str = "wallet:read,create,append,publish,subscribe";

/// The status, and the body if it is JSON.
pub type Reply = (u16, Value);

/// A server, its bucket, and a key with only the rights that the service needs.
pub fn set_up() -> Result<(Server, Bucket, String), BoxError> {
    let server = Server::temporary(["--auth", "--bucket", "wallet"])?;
    let client = Headwater::new(server.url(), server.first_key());
    let key = client.create_key(&[SCOPE], KeyOptions::default())?;
    Ok((server, client.bucket("wallet")?, key.token))
}

/// Dropping it is `kill -9`.
pub struct Program {
    process: Child,
    pub url: String,
}

impl Program {
    pub fn start(server_url: &str, key: &str) -> Result<Self, BoxError> {
        let process = Command::new(env!("CARGO_BIN_EXE_wallet"))
            .env_clear()
            .envs([("STREAM_URL", server_url), ("STREAM_KEY", key), ("LISTEN", "127.0.0.1:0")])
            .stdout(Stdio::piped())
            .spawn()?;
        let mut program = Self { process, url: String::new() };
        let mut line = String::new();
        BufReader::new(program.process.stdout.as_mut().ok_or("no stdout")?).read_line(&mut line)?;
        program.url = line.trim().strip_prefix("listening on ").ok_or("no start")?.to_owned();
        Ok(program)
    }

    pub fn get(&self, path: &str) -> Result<Reply, BoxError> {
        reply(agent(GUARD).get(format!("{}{path}", self.url)).call()?)
    }

    pub fn put(&self, path: &str, body: &Value) -> Result<Reply, BoxError> {
        put(&format!("{}{path}", self.url), body, GUARD)
    }

    pub fn follow_totals(&self) -> Result<impl Iterator<Item = Value> + use<>, BoxError> {
        let response = agent(GUARD).get(format!("{}/totals", self.url)).call()?;
        let lines = BufReader::new(response.into_body().into_reader()).lines();
        Ok(lines.filter_map(|line| {
            serde_json::from_str(line.expect("a line").strip_prefix("data: ")?).ok()
        }))
    }

    /// Sends SIGTERM, and waits for the end.
    pub fn terminate(mut self) -> Result<ExitStatus, BoxError> {
        Command::new("sh").arg("-c").arg(format!("kill {}", self.process.id())).status()?;
        until(|| !matches!(self.process.try_wait(), Ok(None)));
        Ok(self.process.wait()?)
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        drop(self.process.kill());
        drop(self.process.wait());
    }
}

pub fn put(url: &str, body: &Value, timeout: Duration) -> Result<Reply, BoxError> {
    reply(agent(timeout).put(url).content_type("application/json").send(body.to_string())?)
}

fn agent(timeout: Duration) -> Agent {
    let config = Agent::config_builder().http_status_as_error(false).proxy(None);
    config.timeout_global(Some(timeout)).build().into()
}

fn reply(mut response: Response<Body>) -> Result<Reply, BoxError> {
    let body = response.body_mut().read_to_vec()?;
    Ok((response.status().as_u16(), serde_json::from_slice(&body).unwrap_or_default()))
}

/// The cents of each receipt of an account.
pub fn receipts(bucket: &Bucket, account: &str) -> Vec<i64> {
    let stream = bucket.stream(&format!("receipt-{account}")).expect("a name");
    let messages = stream.read("-1").flatten().flat_map(|batch| batch.messages);
    messages.filter_map(|message| message.parse::<Value>().ok()?["cents"].as_i64()).collect()
}

pub fn until(mut holds: impl FnMut() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < GUARD, "the condition never held");
        thread::sleep(Duration::from_millis(10));
    }
}
