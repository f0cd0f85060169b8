//! `headwater append --chunks`: the output of a job, through outages, refusals and signals.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::process::{Child, ChildStderr, Command, ExitStatus, Stdio};
use std::thread;

use headwater_plain_http::Received;

use crate::append::forward;
use crate::fake::{answer, listen};
use crate::support::{
    DEMO, Directory, Server, bearer, eventually, finish, lines, numbered, signal, spawn,
};

pub(crate) const LOG: &str = "demo/log";
const APPEND: &[&str] = &["append", LOG, "--chunks"];

/// The command, with the test as the job that writes to it.
pub(crate) struct Job {
    pub(crate) append: Child,
    stderr: BufReader<ChildStderr>,
}

impl Job {
    fn start(server: &Server, flags: &[&str]) -> Self {
        Self::of(server.client(&[APPEND, flags].concat()))
    }

    pub(crate) fn of(mut command: Command) -> Self {
        let mut append = spawn(command.stdin(Stdio::piped()));
        let stderr = BufReader::new(append.stderr.take().expect("a pipe"));
        Self { append, stderr }
    }

    pub(crate) fn write(&mut self, output: impl AsRef<[u8]>) {
        let pipe = self.append.stdin.as_mut().expect("a pipe");
        pipe.write_all(output.as_ref()).expect("the command reads");
    }

    #[track_caller]
    pub(crate) fn await_note(&mut self, text: &str) {
        let mut notes = (&mut self.stderr).lines().map_while(Result::ok);
        assert!(notes.any(|note| note.contains(text)), "no note has {text}");
    }

    /// Ends the input. Returns the rest of stderr.
    #[track_caller]
    pub(crate) fn ends_with(mut self, code: i32) -> String {
        drop(self.append.stdin.take());
        let mut notes = String::new();
        self.stderr.read_to_string(&mut notes).expect("UTF-8");
        assert_eq!(self.append.wait().expect("it ends").code(), Some(code), "{notes}");
        notes
    }

    /// Sends SIGINT until it counts as a second Ctrl-C, which ends the command without a note.
    pub(crate) fn interrupt_again(&mut self) -> ExitStatus {
        eventually("the command ends", || {
            signal(&self.append, "INT");
            self.append.try_wait().expect("a child").is_some()
        });
        assert_eq!((&mut self.stderr).lines().count(), 0);
        self.append.wait().expect("a child")
    }

    /// The exit code, while the input stays open.
    fn await_exit(&mut self) -> Option<i32> {
        let _open = self.append.stdin.take();
        self.append.wait().expect("it ends").code()
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        // Both fail only if it has ended already.
        drop(self.append.kill());
        drop(self.append.wait());
    }
}

pub(crate) fn with_log(directory: &Directory, flags: &[&str]) -> Server {
    let server = Server::start(directory, &[DEMO, flags].concat());
    server.run(&["create", LOG, "--content-type=text/plain"]).ok();
    server
}

pub(crate) fn stored(server: &Server) -> Vec<u8> {
    server.client(&["read", LOG]).output().expect("it runs").stdout
}

pub(crate) fn await_stored(server: &Server, content: impl AsRef<[u8]>) {
    eventually("the output is stored", || stored(server) == content.as_ref());
}

pub(crate) fn is_closed(server: &Server) -> bool {
    server.json(&["head", LOG])["closed"] == true
}

/// The URL of a proxy. `respond` gets each request, and a function that passes it on.
pub(crate) fn proxy(
    server: &Server,
    mut respond: impl FnMut(&Received, &dyn Fn() -> Vec<u8>) -> Vec<u8> + Send + 'static,
) -> String {
    let address = server.url.replace("http://", "");
    listen(move |request| respond(request, &|| forward(&address, request)))
}

fn refusal(status: &str) -> Vec<u8> {
    answer(status, "", "").into_bytes()
}

#[test]
fn a_prompt_is_stored_at_once_and_an_unfinished_character_with_its_rest() {
    let directory = Directory::new();
    let server = with_log(&directory, &[]);
    let mut job = Job::start(&server, &["--close"]);
    job.write(b"10%\rPassword: \xf0\x9f");
    await_stored(&server, "10%\rPassword: ");
    job.write(b"\x99\x82 \xff\x80");
    await_stored(&server, b"10%\rPassword: \xf0\x9f\x99\x82 \xff\x80");
    job.write(b"\xe2\x82");
    assert_eq!(job.ends_with(0), "");
    assert_eq!(stored(&server), b"10%\rPassword: \xf0\x9f\x99\x82 \xff\x80\xe2\x82");
    assert!(is_closed(&server));
}

#[test]
fn other_content_than_utf8_waits_for_no_character() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    for content_type in ["application/octet-stream", "text/plain; charset=iso-8859-1"] {
        server.run(&["create", LOG, "--content-type", content_type]).ok();
        let mut job = Job::start(&server, &[]);
        job.write(b"caf\xe9");
        await_stored(&server, b"caf\xe9");
        job.ends_with(0);
        server.run(&["delete", LOG]).ok();
    }
}

#[test]
fn an_empty_input_stores_nothing_and_can_close() {
    let directory = Directory::new();
    let server = with_log(&directory, &[]);
    Job::start(&server, &[]).ends_with(0);
    assert!(!is_closed(&server));
    Job::start(&server, &["--close"]).ends_with(0);
    assert!(is_closed(&server) && stored(&server).is_empty());
}

#[test]
fn chunks_fit_the_limit_of_the_server_or_a_proxy_and_cut_no_character() {
    let directory = Directory::new();
    let server = with_log(&directory, &["--max-append-size=4KiB"]);
    let text = "a€🙂é".repeat(1500);
    let limited = proxy(&server, |request, pass_on| {
        if request.body.len() > 1000 { refusal("413 Too Large") } else { pass_on() }
    });
    let mut expected = String::new();
    for url in [&server.url, &limited] {
        let flags = [APPEND, &["--json", "--url", url]].concat();
        let appends = lines(&server.run_with(&flags, text.as_bytes()).ok());
        expected += &text;
        assert!(appends.len() > 3);
        for append in appends {
            let end = append["next_offset"].as_str().expect("an offset");
            assert!(expected.is_char_boundary(end.parse().expect("a number")), "{end}");
        }
        assert_eq!(stored(&server), expected.as_bytes());
    }
}

#[test]
fn a_stored_chunk_is_not_stored_again_in_pieces_if_the_limit_falls_before_its_retry() {
    let directory = Directory::new();
    let server = with_log(&directory, &[]);
    let mut is_limited = false;
    let url = proxy(&server, move |request, pass_on| {
        if request.body.len() < 10 {
            return pass_on();
        }
        if std::mem::replace(&mut is_limited, true) {
            return refusal("413 Too Large");
        }
        pass_on();
        refusal("504 Gateway Timeout")
    });
    server.run(&[APPEND, &["0123456789abcdef", "--url", &url]].concat()).ok();
    assert_eq!(stored(&server), b"0123456789abcdef");
}

#[test]
fn a_job_outlasts_a_server_that_is_down_at_the_start_and_then_crashes() {
    for flags in [&[][..], &["--content-type=text/plain"]] {
        let directory = Directory::new();
        let server = with_log(&directory, &[]);
        let address = server.url.replace("http://", "");
        let command = server.client(&[APPEND, flags].concat());
        drop(server);
        let mut job = Job::of(command);
        // Far more than a pipe holds.
        let burst = numbered(30_000, |n| format!("{n:50}"));
        job.write(&burst);
        job.await_note("reconnecting");
        let server = Server::spawn(&directory, &["serve", "--listen", &address]);
        await_stored(&server, &burst);

        job.write(&burst);
        drop(server);
        job.write(&burst);
        let server = Server::spawn(&directory, &["serve", "--listen", &address]);
        job.ends_with(0);
        assert!(stored(&server) == burst.repeat(3).as_bytes());
    }
}

#[test]
fn retries_outlast_the_timeout_while_the_input_is_open_and_store_a_chunk_once() {
    let directory = Directory::new();
    let server = with_log(&directory, &[]);
    // The delays after these take more than the timeout.
    let mut statuses = ["502 A", "500 B", "429 C", "404 D", "408 E", "521 F"].into_iter();
    let url = proxy(&server, move |request, pass_on| {
        let is_first = statuses.len() == 6;
        let Some(status) = statuses.next() else { return pass_on() };
        if is_first && request.line.starts_with("POST") {
            pass_on();
        }
        refusal(status)
    });
    let mut job =
        Job::start(&server, &["--timeout=1s", "--content-type=text/plain", "--url", &url]);
    job.write("a");
    job.await_note("reconnecting");
    job.write("b");
    await_stored(&server, "ab");
}

#[test]
fn retries_end_after_the_input_or_at_once_for_a_file() {
    let directory = Directory::new();
    let server = with_log(&directory, &[]);
    let url = proxy(&server, |_, _| refusal("503 Service Unavailable"));
    let flags = ["--timeout=500ms", "--url", &url];
    let mut job = Job::start(&server, &flags);
    job.write("abc");
    assert!(job.ends_with(6).contains("confirmed 0 of 3 bytes"));

    // Larger than the buffer, so that its end is never read.
    let work = Directory::new();
    let path = work.path().join("sparse");
    fs::write(&path, "").expect("a file");
    let file = File::options().read(true).write(true).open(path).expect("a file");
    file.set_len(1 << 30).expect("a sparse file");
    finish(server.client(&[APPEND, &flags].concat()).stdin(file)).fails_with(6);
}

#[test]
fn a_refusal_is_reported_at_once_and_the_job_can_finish() {
    let directory = Directory::new();
    let (server, admin) = Server::with_auth(&directory);
    let manage = |words: &str| {
        let words: Vec<&str> = words.split(' ').chain(["--auth", &admin]).collect();
        server.run(&words).ok()
    };
    let key = server.json(&["key", "create", "--scope=demo:append", "--auth", &admin]);
    let revoke = format!("key revoke {}", key["key_id"].as_str().expect("an id"));
    let flags = ["--close", "--content-type=text/plain", "--auth", &bearer(&key)];
    for (change, error, code) in [
        ("close demo/log", "STREAM_CLOSED", 4),
        ("delete demo/log", "STREAM_NOT_FOUND", 3),
        ("limits set demo --max-bytes=1", "BUCKET_BYTES_LIMIT", 6),
        (&revoke, "INVALID_CREDENTIAL", 5),
    ] {
        manage("limits reset demo");
        manage("delete demo --prefix=log");
        manage("create demo/log --content-type=text/plain");
        let mut job = Job::start(&server, &flags);
        job.write("one");
        eventually("the first chunk", || manage("read demo/log") == "one");
        manage(change);
        job.write("two");
        job.await_note(error);
        job.write(vec![b'x'; 1_000_000]);
        assert!(job.ends_with(code).contains("confirmed 3 of 1000006 bytes"), "{change}");
    }
}

#[test]
fn json_streams_and_the_flags_for_single_appends_are_refused() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.create_json(LOG, "[]");
    let mut job = Job::start(&server, &[]);
    job.await_note("--lines");
    job.write(vec![b'1'; 1_000_000]);
    job.ends_with(2);
    assert_eq!(stored(&server), b"[]");
    for flags in ["--producer-id=p --producer-seq=0", "--producer-epoch=1", "--seq=1", "--lines"] {
        let words: Vec<&str> = APPEND.iter().copied().chain(flags.split(' ')).collect();
        assert!(server.run(&words).fails_with(2).contains("cannot be used with"), "{flags}");
    }
}

#[test]
fn after_a_signal_the_last_words_are_stored_and_the_stream_stays_open() {
    let directory = Directory::new();
    let server = with_log(&directory, &[]);
    let mut expected = String::new();
    for (name, code) in [("TERM", 143), ("INT", 130)] {
        let mut job = Job::start(&server, &["--close"]);
        job.write("running ");
        expected += "running ";
        await_stored(&server, &expected);
        signal(&job.append, name);
        job.await_note("interrupted");
        // `timeout` sends its signal twice.
        signal(&job.append, "TERM");
        job.write("stopped ");
        expected += "stopped ";
        job.ends_with(code);
        assert_eq!(stored(&server), expected.as_bytes());
        assert!(!is_closed(&server));
    }
}

#[test]
fn a_deadline_or_a_second_ctrl_c_ends_the_command_although_its_input_stays_open() {
    let directory = Directory::new();
    let server = with_log(&directory, &[]);
    let mut twice = Job::start(&server, &["--close"]);
    twice.write("a");
    await_stored(&server, "a");
    signal(&twice.append, "INT");
    twice.await_note("interrupted");
    assert_eq!(twice.interrupt_again().code(), Some(130));

    let mut once = Job::start(&server, &["--close"]);
    once.write(b"b\xc3");
    await_stored(&server, "ab");
    signal(&once.append, "TERM");
    assert_eq!(once.await_exit(), Some(143));
    assert_eq!(stored(&server), b"ab\xc3");
    assert!(!is_closed(&server));
}

#[test]
fn many_jobs_share_a_stream_whose_table_of_producers_is_small() {
    let directory = Directory::new();
    let server = with_log(&directory, &["--max-producers=1"]);
    let letters = b"abcdef";
    thread::scope(|scope| {
        for letter in letters {
            let mut job = Job::start(&server, &[]);
            scope.spawn(move || {
                (0..100).for_each(|_| job.write([*letter; 1000]));
                job.ends_with(0);
            });
        }
    });
    let content = String::from_utf8(stored(&server)).expect("ASCII");
    for letter in letters {
        assert_eq!(content.matches(char::from(*letter)).count(), 100_000);
    }
}
