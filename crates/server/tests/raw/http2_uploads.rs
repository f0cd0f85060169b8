//! Bodies of requests over HTTP/2: as fast as over HTTP/1.1, and with the same answers.

use std::future::poll_fn;
use std::io::{Read, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use h2::client::ResponseFuture;
use http::{Request, StatusCode};

use crate::child::Process;
use crate::multiplex::{
    Client, END_HEADERS, END_STREAM, Frames, PREFACE, fields, frame, kind, run, until,
};
use crate::support::{Headwater, Wire, wait_for};

const TEXT: (&str, &str) = ("content-type", "text/plain");

/// How many upload at a time.
const CLIENTS: usize = 12;

/// How long a byte takes there and back through [`distant`].
const ROUND_TRIP: Duration = Duration::from_millis(100);

/// An address at which a server is far away. The network between can hold any number of bytes.
fn distant(server: SocketAddr) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for client in listener.incoming().take(CLIENTS * 2) {
            let (client, server) = (client.unwrap(), TcpStream::connect(server).unwrap());
            for socket in [&client, &server] {
                socket.set_nodelay(true).unwrap();
            }
            carry(client.try_clone().unwrap(), server.try_clone().unwrap());
            carry(server, client);
        }
    });
    address
}

/// Has whatever `from` sends arrive at `to` half a round trip later.
fn carry(mut from: TcpStream, mut to: TcpStream) {
    let (send, receive) = mpsc::channel::<(Instant, Vec<u8>)>();
    thread::spawn(move || {
        let mut buffer = vec![0; 64 * 1024];
        while let Ok(len @ 1..) = from.read(&mut buffer) {
            if send.send((Instant::now() + ROUND_TRIP / 2, buffer[..len].to_vec())).is_err() {
                return;
            }
        }
    });
    thread::spawn(move || {
        for (due, bytes) in receive {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            if to.write_all(&bytes).is_err() {
                return;
            }
        }
        drop(to.shutdown(std::net::Shutdown::Write));
    });
}

#[test]
fn http_2_uploads_need_few_more_round_trips_than_http_1() {
    let server = Headwater::start();
    let far = distant(server.address());
    let body = vec![b'x'; 12 << 20];
    let all = |upload: &(dyn Fn(&str) + Sync)| {
        let begun = Instant::now();
        thread::scope(|scope| {
            for client in 0..CLIENTS {
                scope.spawn(move || upload(&format!("/demo/{client}")));
            }
        });
        begun.elapsed()
    };
    for client in 0..CLIENTS {
        server.create(&format!("/demo/{client}"));
    }
    let plain = all(&|path| {
        Wire::open(far).ask("POST", path, "Content-Type: text/plain\r\n", &body).expect(204);
    });
    let multiplexed = all(&|path| {
        run(async {
            let mut client = Client::open(far).await;
            client.ask("POST", path, &[TEXT], &body).await.expect(204);
        });
    });
    // With a window of 256 KiB it would be fifty.
    assert!(multiplexed < plain * 2 + ROUND_TRIP * 15, "{multiplexed:?}, not {plain:?}");
}

#[test]
fn unread_bodies_do_not_exhaust_the_connection_window() {
    let server = Headwater::start();
    server.create("/demo/x");
    run(async {
        let client = Client::open(server.address()).await;
        let mut unwanted = Vec::new();
        for _ in 0..4 {
            let request = Request::get("http://test/demo/x?offset=now&live=long-poll").body(());
            let mut sender = client.sender().await;
            let (answer, mut body) = sender.send_request(request.unwrap(), false).unwrap();
            body.send_data(Bytes::from(vec![b'x'; 8 << 20]), false).unwrap();
            unwanted.push((answer, body));
        }
        let mut client = client;
        client.ask("POST", "/demo/x", &[TEXT], &vec![b'x'; 1 << 20]).await.expect(204);
        for (answer, _body) in unwanted {
            assert_eq!(answer.await.unwrap().status(), 200);
        }
    });
}

#[test]
fn an_active_upload_is_not_closed_for_a_late_ping_ack() {
    let server = Headwater::with(|config| config.http2_ping_interval = Duration::from_secs(1));
    server.create("/demo/x");
    let mut wire = Wire::open(server.address());
    let len = ("content-length", "125");
    let all = [(":method", "POST"), (":scheme", "http"), (":authority", "test")];
    let block = fields(&[&all[..], &[(":path", "/demo/x"), len, TEXT]].concat());
    let settings = frame(kind::SETTINGS, 0, 0, &[]);
    wire.send([PREFACE, &settings, &frame(kind::HEADERS, END_HEADERS, 1, &block)].concat());
    for sent in 1..=125 {
        thread::sleep(Duration::from_millis(200));
        let flags = if sent == 125 { END_STREAM } else { 0 };
        assert!(wire.send(frame(kind::DATA, flags, 1, b"x")), "cut after {sent} bytes");
    }
    wait_for("all of it is stored", Duration::from_secs(10), || {
        server.content("/demo/x").len() == 125
    });
}

/// The next interim answer.
async fn interim(answer: &mut ResponseFuture) -> Option<StatusCode> {
    let next = poll_fn(|cx| answer.poll_informational(cx)).await;
    next.map(|answer| answer.unwrap().status())
}

#[test]
fn expect_gets_100_continue_or_the_final_error_status() {
    let server = Headwater::start();
    server.create("/demo/x");
    run(async {
        let client = Client::open(server.address()).await;
        for (path, status) in [("/demo/x", 204), ("/demo/none", 404)] {
            let request = Request::post(format!("http://test{path}"))
                .header("content-type", "text/plain")
                .header("expect", "100-continue")
                .body(())
                .unwrap();
            let mut send = client.sender().await;
            let (mut answer, mut body) = send.send_request(request, false).unwrap();
            if status == 204 {
                assert_eq!(interim(&mut answer).await, Some(StatusCode::CONTINUE));
                body.send_data(Bytes::from_static(b"text"), true).unwrap();
            }
            assert_eq!(answer.await.unwrap().status(), status, "{path}");
        }
    });
    assert_eq!(server.content("/demo/x"), "text");
}

#[test]
fn an_early_refusal_reaches_a_sending_client_and_keeps_the_connection() {
    let server = Headwater::with(|config| config.append_bytes_max = 1 << 20);
    server.create("/demo/x");
    run(async {
        let mut client = Client::open(server.address()).await;
        let body = vec![b'x'; 12 << 20];
        for (path, status) in [("/demo/x", 413), ("/demo/none", 404), ("/none/x", 404)] {
            client.ask("POST", path, &[TEXT], &body).await.expect(status);
        }
        client.ask("POST", "/demo/x", &[TEXT], b"small").await.expect(204);
    });
    // No stream is reset before all of its body was sent: some clients forget the answer then.
    let mut frames = Frames::open(server.address(), &[]);
    let post = [(":method", "POST"), (":scheme", "http"), (":authority", "test"), TEXT];
    for (stream, path) in [(1, "/demo/none"), (3, "/demo/x")] {
        let len = ("content-length", "1638401");
        let block = fields(&[&post[..3], &[(":path", path), len, TEXT]].concat());
        frames.send(frame(kind::HEADERS, END_HEADERS, stream, &block));
        assert_eq!(frames.expect(kind::HEADERS).stream, stream);
        for _ in 0..100 {
            frames.send(frame(kind::DATA, 0, stream, &[b'x'; 16 * 1024]));
        }
        frames.send(frame(kind::DATA, END_STREAM, stream, b"x"));
    }
    frames.send(frame(kind::PING, 0, 0, b"the end."));
    loop {
        let received = frames.next().unwrap();
        assert_ne!(received.kind, kind::RST_STREAM);
        if received.kind == kind::PING {
            break;
        }
    }
}

#[test]
fn one_connection_serves_appends_beside_400_live_readers() {
    let server = Headwater::start();
    server.create("/demo/x");
    run(async {
        let mut client = Client::open(server.address()).await;
        let mut readers = Vec::new();
        for _ in 0..400 {
            readers.push(client.begin("/demo/x?offset=now&live=sse").await.into_body());
        }
        client.ask("POST", "/demo/x", &[TEXT], b"news").await.expect(204);
        for reader in &mut readers {
            until(reader, "data:news").await;
        }
    });
}

#[test]
fn a_drain_sends_goaway_only_after_requests_in_flight_are_answered() {
    let mut server = Process::start("drain=20000", "");
    server.ask("PUT", "/demo/x", "Content-Type: text/plain\r\n", b"").expect(201);
    let mut frames = Frames::open(server.address(), &[]);
    let head = |method, len| {
        fields(&[
            (":method", method),
            (":scheme", "http"),
            (":authority", "test"),
            (":path", "/demo/x"),
            ("content-length", len),
            TEXT,
        ])
    };
    frames.send(frame(kind::HEADERS, END_HEADERS, 1, &head("POST", "4")));
    frames.send(frame(kind::DATA, 0, 1, b"ha"));
    frames.send(frame(kind::PING, 0, 0, b"was read"));
    frames.expect(kind::PING);
    server.terminate();
    let is_refusing = || TcpStream::connect(server.address()).is_err();
    wait_for("the drain has begun", Duration::from_secs(10), is_refusing);
    // What comes on while something is in flight is answered as ever.
    frames.send(frame(kind::HEADERS, END_HEADERS, 3, &head("POST", "1")));
    frames.send(frame(kind::DATA, END_STREAM, 3, b"1"));
    let received = |frames: &mut Frames| loop {
        let received = frames.next().expect("the connection ended");
        if matches!(received.kind, kind::HEADERS | kind::GOAWAY) {
            break (received.kind, received.stream);
        }
    };
    assert_eq!(received(&mut frames), (kind::HEADERS, 3));
    let completed = Instant::now();
    frames.send(frame(kind::DATA, END_STREAM, 1, b"lf"));
    assert_eq!(received(&mut frames), (kind::HEADERS, 1));
    // Some clients that find both at once forget the answer.
    assert_eq!(received(&mut frames), (kind::GOAWAY, 0));
    assert!(completed.elapsed() >= Duration::from_millis(20), "{:?}", completed.elapsed());
    // This one crosses the notice: it is refused, and stores nothing.
    frames.send(frame(kind::HEADERS, END_HEADERS, 5, &head("POST", "4")));
    frames.send(frame(kind::DATA, END_STREAM, 5, b"late"));
    assert_eq!(frames.expect(kind::HEADERS).stream, 5);
    drop(frames);
    assert!(server.ended(Duration::from_secs(30)).success());
    server.restart();
    assert_eq!(server.ask("GET", "/demo/x", "", b"").expect(200).text(), "1half");
}
