//! The commands in a shell's pipeline: readers that leave, and signals.

use std::fs::{self, File};
use std::io::{self, BufReader, Read as _, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt as _;
use std::process::{Child, ExitStatus, Stdio};

use signal_hook::consts::{SIGINT, SIGTERM};

use crate::chunks::{Job, LOG, await_stored, is_closed, proxy, stored, with_log};
use crate::fake::answer;
use crate::support::{
    Directory, Running, Server, command_of, eventually, finish, numbered, run, signal, spawn,
};

fn await_end(child: &mut Child) -> ExitStatus {
    eventually("the command ends", || child.try_wait().expect("a child").is_some());
    child.wait().expect("a child")
}

/// A job whose first line is stored.
fn started_job(server: &Server, flags: &[&str]) -> Job {
    let mut expected = stored(server);
    expected.extend(b"first\n");
    let mut job = Job::of(server.client(&[&["append", LOG], flags].concat()));
    job.write("first\n");
    await_stored(server, expected);
    job
}

#[test]
fn each_command_that_follows_ends_when_its_reader_has_gone() {
    let directory = Directory::new();
    let server = with_log(&directory, &[]);
    server.run(&["append", LOG, "ready\n"]).ok();
    server.run(&["bucket", "create", "audited"]).ok();
    for words in [
        &["tail", LOG, "-n1"][..],
        &["changes", "demo", "--follow"],
        &["audit", "--follow", "--bucket=audited"],
    ] {
        let mut follower = spawn(&mut server.client(words));
        let mut reader = follower.stdout.take().expect("a pipe");
        reader.read_exact(&mut [0]).expect("some output");
        drop(reader);
        assert_eq!(await_end(&mut follower).code(), Some(0), "{words:?}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn tail_ends_when_the_socket_of_its_output_is_closed_during_an_outage() {
    let directory = Directory::new();
    let server = with_log(&directory, &[]);
    server.run(&["append", LOG, "ready\n"]).ok();
    let (mut reader, writer) = UnixStream::pair().expect("sockets");
    let mut command = server.client(&["tail", LOG, "-n1"]);
    command.stdout(OwnedFd::from(writer)).stderr(Stdio::null());
    let mut tail = command.spawn().expect("it starts");
    reader.read_exact(&mut [0; 6]).expect("the line");
    drop(server);
    drop(reader);
    assert_eq!(await_end(&mut tail).code(), Some(0));
}

#[test]
fn tail_says_that_it_always_follows() {
    for flag in ["-f", "-F", "--follow", "-fn5"] {
        for words in [["tail", flag, LOG], ["tail", LOG, flag]] {
            let error = run(&words).fails_with(2);
            assert!(error.contains("always follows") && !error.contains("-- -"), "{error}");
        }
    }
    assert!(!run(&["read", LOG, "-f"]).fails_with(2).contains("always follows"));
}

#[test]
fn append_leaves_ignored_signals_ignored_but_tail_does_not() {
    let directory = Directory::new();
    let server = with_log(&directory, &[]);
    let ignoring = |words: &[&str]| {
        let mut shell = command_of("sh");
        shell.args(["-c", "trap '' INT TERM; exec \"$0\" \"$@\"", env!("CARGO_BIN_EXE_headwater")]);
        shell.args(words).env("STREAM_URL", &server.url);
        shell
    };
    let mut expected = String::new();
    for flag in ["--chunks", "--lines", "--batch"] {
        let mut job = Job::of(ignoring(&["append", LOG, flag]));
        for name in ["INT", "TERM", "INT"] {
            job.write("line\n");
            expected += "line\n";
            await_stored(&server, &expected);
            signal(&job.append, name);
        }
        assert_eq!(job.ends_with(0), "", "{flag}");
    }

    let mut child = spawn(&mut ignoring(&["tail", LOG, "-n1"]));
    let stdout = BufReader::new(child.stdout.take().expect("a pipe"));
    let mut tail = Running { child, stdout };
    assert_eq!(tail.line(), "line\n");
    signal(&tail.child, "INT");
    assert_eq!(tail.end().0, Some(130));
}

#[test]
fn after_a_signal_whole_lines_are_stored_and_the_signal_ends_the_command() {
    let directory = Directory::new();
    let server = with_log(&directory, &[]);
    let mut expected = String::new();
    for (flag, name, number) in [("--lines", "INT", SIGINT), ("--batch", "TERM", SIGTERM)] {
        let mut job = started_job(&server, &[flag, "--close", "--json"]);
        signal(&job.append, name);
        job.await_note("a second Ctrl-C stops at once");
        // The signal has also ended the reader of the output.
        drop(job.append.stdout.take());
        expected += "first\n";
        for line in ["stopping\n", "done\n"] {
            job.write(line);
            expected += line;
            await_stored(&server, &expected);
        }
        job.write("cut of");
        assert_eq!(job.append.wait().expect("it ends").signal(), Some(number));
        assert_eq!(stored(&server), expected.as_bytes());
        assert!(!is_closed(&server));
    }
}

#[test]
fn a_deadline_or_a_second_ctrl_c_ends_lines_although_the_input_stays_open() {
    let directory = Directory::new();
    let server = with_log(&directory, &[]);
    let mut twice = started_job(&server, &["--lines", "--close"]);
    signal(&twice.append, "INT");
    twice.await_note("interrupted");
    assert_eq!(twice.interrupt_again().signal(), Some(SIGINT));

    let mut once = started_job(&server, &["--lines", "--close"]);
    once.write("cut of");
    signal(&once.append, "TERM");
    once.await_note("the unfinished last line is not stored");
    assert_eq!(await_end(&mut once.append).signal(), Some(SIGTERM));
    assert_eq!(stored(&server), b"first\nfirst\n");
    assert!(!is_closed(&server));
}

#[test]
fn a_signal_drops_a_backlog_at_once() {
    let directory = Directory::new();
    let server = with_log(&directory, &[]);
    for (flag, name, number) in [("--lines", "INT", SIGINT), ("--batch", "TERM", SIGTERM)] {
        // Nobody reads the results, so the command gets no further than a few thousand lines.
        let mut job = Job::of(server.client(&["append", LOG, flag, "--close", "--json"]));
        job.write(numbered(100_000, |n| format!("{n:019}")));
        signal(&job.append, name);
        job.await_note("dropped the rest of the input");
        assert_eq!(await_end(&mut job.append).signal(), Some(number));
        assert!(!is_closed(&server));
    }
}

#[test]
fn input_that_is_stored_does_not_count_as_a_backlog() {
    let directory = Directory::new();
    let server = with_log(&directory, &[]);
    let output = numbered(30, |_| "x".repeat(100_000));
    let mut job = Job::of(server.client(&["append", LOG, "--lines"]));
    job.write(&output);
    await_stored(&server, &output);
    // The command sends this line only when it has the responses for the others.
    job.write("stopping\n");
    await_stored(&server, output.clone() + "stopping\n");
    signal(&job.append, "TERM");
    job.await_note("reading the rest");
    job.write("done\n");
    assert_eq!(job.append.wait().expect("it ends").signal(), Some(SIGTERM));
    assert!(stored(&server) == (output + "stopping\ndone\n").as_bytes());
}

/// Starts `append --json --close` with an output whose reader has gone.
fn append_without_reader(server: &Server, flag: &str, input: impl Into<Stdio>) -> Child {
    let (_, output) = io::pipe().expect("a pipe");
    let mut command = server.client(&["append", LOG, flag, "--json", "--close"]);
    command.stdin(input).stdout(output).stderr(Stdio::piped()).spawn().expect("it starts")
}

#[test]
fn without_a_reader_of_its_output_append_stores_a_whole_file() {
    let work = Directory::new();
    let (path, text) = (work.path().join("lines"), numbered(5_000, |n| n.to_string()));
    fs::write(&path, &text).expect("a file");
    for flag in ["--lines", "--batch"] {
        let directory = Directory::new();
        let server = with_log(&directory, &[]);
        let mut append = append_without_reader(&server, flag, File::open(&path).expect("a file"));
        assert_eq!(await_end(&mut append).code(), Some(0), "{flag}");
        assert!(stored(&server) == text.as_bytes() && is_closed(&server), "{flag}");
    }
}

#[test]
fn without_a_reader_of_its_output_append_stores_all_of_a_pipe() {
    for flag in ["--lines", "--batch"] {
        let directory = Directory::new();
        let server = with_log(&directory, &[]);
        let (input, mut job) = io::pipe().expect("a pipe");
        let mut append = append_without_reader(&server, flag, input);
        let mut expected = String::new();
        for text in ["a\nb\n", "c\n", "d\n"] {
            job.write_all(text.as_bytes()).expect("it reads");
            expected += text;
            await_stored(&server, &expected);
        }
        drop(job);
        assert_eq!(await_end(&mut append).code(), Some(0), "{flag}");
        assert!(is_closed(&server), "{flag}");
    }
}

#[test]
fn a_ctrl_c_that_a_wrapper_repeats_counts_once() {
    let directory = Directory::new();
    let server = with_log(&directory, &[]);
    for flag in ["--lines", "--chunks"] {
        // On a busy machine, the repeat of an attempt can come too late.
        eventually("the last line is stored", || {
            let (input, mut job) = io::pipe().expect("a pipe");
            let mut expected = [stored(&server), b"first\n".to_vec()].concat();
            let mut append = spawn(server.client(&["append", LOG, flag]).stdin(input));
            job.write_all(b"first\n").expect("it reads");
            await_stored(&server, &expected);
            signal(&append, "INT");
            append.stderr.as_mut().expect("a pipe").read_exact(&mut [0]).expect("a note");
            signal(&append, "INT");
            for line in [&b"stopping\n"[..], b"last\n"] {
                drop(job.write_all(line));
                expected.extend(line);
                eventually("the line, or the end", || {
                    stored(&server) == expected || append.try_wait().expect("a child").is_some()
                });
            }
            drop(job);
            await_end(&mut append);
            stored(&server) == expected
        });
    }
}

#[test]
fn without_a_signal_a_last_line_needs_no_line_end() {
    let directory = Directory::new();
    let server = with_log(&directory, &[]);
    let mut job = started_job(&server, &["--lines", "--close"]);
    job.write("last");
    assert_eq!(job.ends_with(0), "");
    assert_eq!(stored(&server), b"first\nlast");
    assert!(is_closed(&server));
}

#[test]
fn a_signal_ends_the_lines_of_a_file_at_once() {
    let directory = Directory::new();
    let server = with_log(&directory, &[]);
    let work = Directory::new();
    let path = work.path().join("lines");
    fs::write(&path, numbered(100_000, |n| n.to_string())).expect("a file");
    // Nobody reads the results, so the command cannot finish.
    let mut command = server.client(&["append", LOG, "--lines", "--json"]);
    let mut append = spawn(command.stdin(File::open(path).expect("a file")));
    eventually("the first line", || !stored(&server).is_empty());
    signal(&append, "TERM");
    assert_eq!(await_end(&mut append).signal(), Some(SIGTERM));
    assert_eq!(append.wait_with_output().expect("it has ended").stderr, b"");
}

#[test]
#[ignore = "needs Python on Linux"]
fn the_end_of_a_pseudo_terminal_is_the_end_of_the_input() {
    const SCRIPT: &str = "\
import os, sys
master, slave = os.openpty()
os.write(slave, b'output')
os.dup2(master, 0)
os.execv(sys.argv[1], sys.argv[1:])";
    let directory = Directory::new();
    let server = with_log(&directory, &[]);
    for flag in ["--chunks", "--lines", "-"] {
        let mut python = command_of("python3");
        python.args(["-c", SCRIPT, env!("CARGO_BIN_EXE_headwater"), "append", LOG, flag]);
        finish(python.args(["--close", "--url", &server.url])).ok();
        assert!(stored(&server) == b"output" && is_closed(&server), "{flag}");
        server.run(&["delete", LOG]).ok();
        server.run(&["create", LOG, "--content-type=text/plain"]).ok();
    }
}

#[test]
fn a_rate_limit_is_reported_once_and_not_as_an_outage() {
    let directory = Directory::new();
    let server = with_log(&directory, &[]);
    let mut is_limited = false;
    let url = proxy(&server, move |_, pass_on| {
        is_limited = !is_limited;
        if is_limited { answer("429 Too Many Requests", "", "").into_bytes() } else { pass_on() }
    });
    let mut job = started_job(&server, &["--chunks", "--url", &url]);
    job.write("second\n");
    let notes = job.ends_with(0);
    assert!(notes.starts_with("slowing down") && notes.lines().count() == 1, "{notes}");
    assert_eq!(stored(&server), b"first\nsecond\n");
}
