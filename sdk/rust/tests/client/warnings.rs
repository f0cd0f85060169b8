//! Where warnings go.

use std::env;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use headwater_client::{Headwater, Result, State, VersionedState};
use serde::{Deserialize, Serialize};

use crate::pools::{LONG_LEASE, pool, work};
use crate::server::Server;
use crate::state::create;

/// Makes the test act as the program, with `tracing` or with `stderr`.
const LOG_VARIABLE: &str = "TEST_PROGRAM_LOG";
const WARNING: &str = "fold failed on the event at offset 0 of /demo/a";

#[derive(Default, Clone, PartialEq, Serialize, Deserialize)]
struct Broken;

impl State for Broken {
    type Event = u8;

    fn fold(&mut self, _: u8) {
        panic!("a bug");
    }
}

impl VersionedState for Broken {
    const STATE_NAME: &str = "broken";
    const VERSION: u64 = 1;
}

fn program(log: &str) -> Result<()> {
    if log == "tracing" {
        tracing_subscriber::fmt().with_ansi(false).init();
    }
    let server = Server::new();
    let stream = create(&server)?;
    stream.append("1")?;
    assert!(catch_unwind(AssertUnwindSafe(|| stream.state::<Broken>().load())).is_err());
    Ok(())
}

/// The stdout and stderr of a test that acts as the program.
fn run_program(test: &str, log: &str) -> [String; 2] {
    let output = Command::new(env::current_exe().expect("this program"))
        .args([&format!("warnings::{test}"), "--nocapture"])
        .env(LOG_VARIABLE, log)
        .output()
        .expect("a process");
    assert!(output.status.success(), "{output:?}");
    [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).expect("text"))
}

#[test]
fn a_warning_goes_to_the_subscriber_or_else_to_stderr() -> Result<()> {
    if let Ok(log) = env::var(LOG_VARIABLE) {
        return program(&log);
    }
    let [stdout, stderr] = run_program("a_warning", "tracing");
    assert!(stdout.contains(&format!("WARN headwater_client: {WARNING}")), "{stdout}");
    assert!(!stderr.contains(WARNING), "{stderr}");
    let [_, stderr] = run_program("a_warning", "stderr");
    assert!(stderr.contains(&format!("headwater-client: {WARNING}")), "{stderr}");
    Ok(())
}

fn program_without_server() -> Result<()> {
    let mut server = Server::new();
    server.kill();
    let url = format!("{}/secret", server.url());
    let client = Headwater::new(&url, Some("hwl_secret")).retry_for(Duration::ZERO);
    let stream = client.stream("demo/a")?;
    let errors = [(); 3].map(|()| stream.head().expect_err("no server runs"));
    assert!(errors[0].is_retryable());
    for text in errors.map(|error| error.to_string()) {
        assert!(text.contains(&format!("no response from {})", server.url())), "{text}");
        assert!(text.contains("refused") && !text.contains("secret"), "{text}");
    }
    Ok(())
}

#[test]
fn a_client_without_a_server_warns_once_with_the_origin_and_the_cause() -> Result<()> {
    if env::var(LOG_VARIABLE).is_ok() {
        return program_without_server();
    }
    let [_, stderr] = run_program("a_client_without_a_server", "stderr");
    let warning = "headwater-client: no response from http://127.0.0.1:";
    let warnings: Vec<_> = stderr.lines().filter(|line| line.starts_with(warning)).collect();
    assert_eq!(warnings.len(), 1, "{stderr}");
    assert!(warnings[0].contains("refused") && !warnings[0].contains("secret"), "{stderr}");
    Ok(())
}

/// The seek ends the first lease, and only the refusal of its last ack shows that.
fn program_that_loses_a_lease() -> Result<()> {
    let server = Server::new();
    let jobs = pool(&server, LONG_LEASE, 1)?;
    let is_first = AtomicBool::new(true);
    let errors = work(&jobs, 1, |_| {
        if is_first.swap(false, Relaxed) {
            jobs.seek(&[("job-0", "oldest")])?;
        }
        Ok(())
    })?;
    assert!(errors.is_empty(), "{errors:?}");
    Ok(())
}

#[test]
fn a_worker_warns_once_of_a_lost_lease() -> Result<()> {
    if env::var(LOG_VARIABLE).is_ok() {
        return program_that_loses_a_lease();
    }
    let [_, stderr] = run_program("a_worker_warns_once", "stderr");
    let warning = "the lease of job-0 was lost, so its batch comes again";
    assert_eq!(stderr.matches(warning).count(), 1, "{stderr}");
    Ok(())
}
