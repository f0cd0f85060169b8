//! Where warnings go.

use std::env;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::Command;

use headwater_client::{Result, State, VersionedState};
use serde::{Deserialize, Serialize};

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

/// The program's stdout and stderr.
fn run_program(log: &str) -> [String; 2] {
    let output = Command::new(env::current_exe().expect("this program"))
        .args(["warnings::", "--nocapture"])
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
    let [stdout, stderr] = run_program("tracing");
    assert!(stdout.contains(&format!("WARN headwater_client: {WARNING}")), "{stdout}");
    assert!(!stderr.contains(WARNING), "{stderr}");
    let [_, stderr] = run_program("stderr");
    assert!(stderr.contains(&format!("headwater-client: {WARNING}")), "{stderr}");
    Ok(())
}
