//! `headwater torture`: it runs, tells what it did, and leaves nothing behind.
//!
//! Some tests need an object store:
//! `tests/stores/run moto cargo test -p headwater --test it torture -- --ignored`

use std::io::{BufRead as _, BufReader, Read as _};
use std::process::Stdio;
use std::time::Duration;

use headwater_torture::cluster::Prefix;
use serde_json::Value;

use crate::support::{Directory, finish, headwater, run, signal, spawn};

#[test]
fn a_short_run_has_no_violations_and_writes_its_report() {
    let directory = Directory::new();
    let (dir, file) = (directory.path().join("run"), directory.path().join("report.json"));
    let (dir_text, file_text) = (dir.display().to_string(), file.display().to_string());
    let flags = ["--rounds", "3", "--seed", "7", "--round-ms", "50..100", "--json"];
    let places = ["--dir", &dir_text, "--report", &file_text];
    let out = run(&[&["torture"], &flags[..], &places].concat()).ok();
    let output: Value = serde_json::from_str(&out).expect("one JSON object");
    assert_eq!((&output["seed"], &output["rounds"]), (&7.into(), &3.into()), "{output}");
    assert_eq!(output["violations"], 0, "{output}");
    let figure = |name: &str| output[name].as_u64().expect("a figure");
    assert!(figure("acked") > 0 && figure("kills") + figure("drains") == 3, "{output}");
    assert!(figure("ops") > figure("acked") / 8, "{output}");
    for name in ["webhook_wakes", "pull_wakes", "changes", "trims", "leased_writes", "redactions"] {
        assert!(figure(name) > 0, "{name}: {output}");
    }
    let written = std::fs::read_to_string(&file).expect("the report");
    assert_eq!(written, out, "the file holds what was printed");
    assert!(!dir.exists(), "a run without a violation leaves nothing");
}

#[test]
fn an_interrupted_run_is_checked_and_stops_its_server() {
    interrupt("INT", 130);
    interrupt("TERM", 143);
}

fn interrupt(signal_name: &str, exit_code: i32) {
    let directory = Directory::new();
    let dir = directory.path().join("run");
    let args = ["torture", "--rounds", "100000", "--round-ms", "20..50", "--json", "--dir"];
    let mut child = spawn(headwater().args(args).arg(&dir));
    let mut output = BufReader::new(child.stderr.take().expect("a pipe")).lines();
    let begun = output.by_ref().any(|line| line.expect("UTF-8").starts_with("round 0:"));
    assert!(begun, "it ended early");
    signal(&child, signal_name);
    let rest: Vec<String> = output.map(|line| line.expect("UTF-8")).collect();
    let mut stdout = String::new();
    child.stdout.take().expect("a pipe").read_to_string(&mut stdout).expect("UTF-8");
    assert_eq!(child.wait().expect("it ends").code(), Some(exit_code), "{rest:?}");
    let report: Value = serde_json::from_str(&stdout).expect("one JSON object");
    assert_eq!(report["violations"], 0, "{report}");
    assert!(report["rounds"].as_u64().is_some_and(|rounds| (1..100_000).contains(&rounds)));
    assert!(!dir.exists(), "a server that still ran would have its data here");
}

#[test]
fn a_run_keeps_what_its_directory_had_before() {
    let directory = Directory::new();
    std::fs::write(directory.path().join("mine"), "text").expect("a file");
    run(&["torture", "--rounds=1", "--round-ms=20..50", "--dir", directory.text()]).ok();
    let entries = std::fs::read_dir(directory.path()).expect("a folder").flatten();
    assert_eq!(entries.map(|entry| entry.file_name()).collect::<Vec<_>>(), ["mine"]);
}

#[test]
fn no_round_begins_after_the_time_limit() {
    let directory = Directory::new();
    let dir = directory.path().join("run").display().to_string();
    let out = run(&["torture", "--time-limit", "0s", "--json", "--dir", &dir]).ok();
    let report: Value = serde_json::from_str(&out).expect("one JSON object");
    assert_eq!((&report["rounds"], &report["violations"]), (&0.into(), &0.into()), "{report}");
}

#[test]
fn the_data_of_an_earlier_run_are_never_touched() {
    let directory = Directory::new();
    std::fs::create_dir(directory.path().join("data")).expect("a directory");
    let dir = directory.path().display().to_string();
    let stderr = run(&["torture", "--dir", &dir]).fails_with(2);
    assert!(stderr.contains("already exists"), "{stderr}");
    assert!(directory.path().join("data").exists());
}

#[test]
fn an_unusable_temporary_directory_is_named() {
    let stderr = finish(headwater().arg("torture").env("TMPDIR", "/dev/null")).fails_with(2);
    assert!(stderr.contains("temporary directory /dev/null"), "{stderr}");
    assert!(stderr.contains("hint: set TMPDIR"), "{stderr}");
}

#[test]
fn invalid_settings_for_two_nodes_are_refused() {
    for (flags, reason) in [
        (&["--takeover-after", "2s"][..], "--durable-in"),
        (&["--soak"], "--durable-in"),
        (&["--old-binary", "headwater"], "--soak"),
        (&["--takeover-after", "10ms"], "at least 1s"),
        (&["--durable-in", "oss://bucket"], "not supported"),
    ] {
        let stderr = run(&[&["torture"], flags].concat()).fails_with(2);
        assert!(stderr.contains(reason), "{stderr}");
    }
}

#[test]
#[ignore = "needs an object store"]
fn a_store_that_loses_acknowledged_slots_is_reported() {
    let store = std::env::var("STORE_URL").expect("a store").parse().expect("a URL");
    let (prefix, directory) = (Prefix::fresh(&store).expect("a prefix"), Directory::new());
    let mut child = headwater()
        .args(["torture", "--durable-in", &prefix.url, "--rounds", "8", "--seed", "1", "--json"])
        .args(["--log-file-size", "16MiB", "--replay-max", "1GiB", "--dir"])
        .arg(directory.path())
        .stdout(std::fs::File::create(directory.path().join("report")).expect("a file"))
        .stderr(Stdio::null())
        .spawn()
        .expect("the binary starts");
    while child.try_wait().expect("its status").is_none() {
        prefix.delete(|object| has_appends(&object.key, object.len)).expect("the store answers");
        std::thread::sleep(Duration::from_millis(100));
    }
    let report = std::fs::read_to_string(directory.path().join("report")).expect("the report");
    assert_eq!(child.wait().expect("it has ended").code(), Some(1), "{report}");
    // A node reports damage itself if it restores while only some of the slots are deleted.
    let signs = ["went back", "it is lost", "there is now", "exit status: 7"];
    assert!(signs.iter().any(|sign| report.contains(sign)), "{report}");
}

/// Whether an object is a slot of a log, and neither a seal nor part of the set-up.
fn has_appends(key: &str, len: u64) -> bool {
    let slot = key.rsplit('/').next().and_then(|slot| slot.parse::<u64>().ok());
    key.contains("/log/") && slot > Some(20) && len > 4
}
