//! Timeouts, the connection pool, TLS, and the threads that call.

use std::sync::Barrier;
use std::sync::atomic::Ordering;
use std::time::Duration;
use std::{io, thread};

use headwater_store_client::ErrorKind::{Refused, Transient};

use crate::LONG;
use crate::mock::{Mock, failure, file, response, tls_config};

const SHORT: Duration = Duration::from_millis(100);
const PARTIAL: &str = "HTTP/1.1 200 \r\ncontent-length: 100000000\r\n\r\nx";

#[test]
fn a_stalled_or_trickling_response_times_out() {
    let slow = Mock::start(
        None,
        Box::new(|_, out| {
            out.write_all(PARTIAL.as_bytes())?;
            for _ in 0..1_000 {
                out.write_all(b"x")?;
                thread::sleep(SHORT / 5);
            }
            Err(io::ErrorKind::Other.into())
        }),
    );
    for mock in [Mock::always(String::new()), Mock::always(PARTIAL.into()), slow] {
        let error = mock.s3().get("k", None, SHORT).unwrap_err();
        assert!(error.kind == Transient && error.message.contains("timed out"), "{error}");
    }
}

#[test]
fn a_large_body_gets_additional_time() {
    /// Each part of the body is due within it, so it must outlast the pauses of a busy machine.
    const TIMEOUT: Duration = Duration::from_secs(4);
    let mock = Mock::with(|_| {
        thread::sleep(TIMEOUT * 2);
        response(200, "")
    });
    assert_eq!(mock.s3().put("k", vec![0; 30 << 20].into(), TIMEOUT), Ok(()));
}

#[test]
fn a_closed_connection_is_transient() {
    for sent in ["", PARTIAL] {
        let close = || Err(io::ErrorKind::Other.into());
        let mock =
            Mock::start(None, Box::new(move |_, out| out.write_all(sent.as_bytes()).and(close())));
        assert_eq!(mock.s3().get("k", None, Duration::MAX).unwrap_err().kind, Transient);
        assert_eq!(mock.requests(), 1);
    }
}

#[test]
fn a_connection_is_not_reused_after_a_failed_condition() {
    let mock = Mock::always(failure(412, "PreconditionFailed"));
    let store = mock.s3();
    for _ in 0..5 {
        store.create("k", "x".into(), LONG).unwrap();
    }
    assert_eq!(mock.connections.load(Ordering::Relaxed), 5);
}

#[test]
fn a_hundred_calls_run_at_once_and_reuse_connections() {
    let all = Barrier::new(100);
    let mock = Mock::with(move |_| {
        all.wait();
        response(200, "")
    });
    let store = mock.s3();
    for _ in 0..2 {
        thread::scope(|scope| {
            for _ in 0..100 {
                scope.spawn(|| store.put("k", "x".into(), LONG).unwrap());
            }
        });
    }
    let connections = mock.connections.load(Ordering::Relaxed);
    assert!(connections < 200, "{connections}");
}

#[tokio::test]
async fn async_code_may_call_and_drop_the_client() {
    let mock = Mock::with(|head| response(200, if head.starts_with("GET") { "x" } else { "" }));
    let store = mock.s3();
    let shared = store.clone();
    tokio::task::spawn_blocking(move || shared.delete("k", LONG)).await.unwrap().unwrap();
    // More calls than a task's budget allows.
    for _ in 0..300 {
        assert_eq!(store.get("k", None, LONG), Ok(Some("x".into())));
    }
    assert!(mock.connections.load(Ordering::Relaxed) < 100);
}

#[test]
fn a_private_authority_needs_the_bundle() {
    let key = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let bundle = file("bundle", &key.cert.pem());
    let tls = tls_config(&key.cert, key.signing_key);
    let ok = response(200, "");
    let mock = Mock::start(Some(tls), Box::new(move |_, out| write!(out, "{ok}")));
    assert_eq!(mock.s3().delete("k", LONG).unwrap_err().kind, Refused);
    for (scheme, name) in [("s3", "AWS_CA_BUNDLE"), ("az", "AZURE_STORAGE_CA_BUNDLE")] {
        assert_eq!(mock.connect(scheme, &[(name, &bundle)]).unwrap().delete("k", LONG), Ok(()));
    }
}
