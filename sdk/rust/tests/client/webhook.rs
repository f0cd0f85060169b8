//! The receiver of webhooks.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;
use std::thread;
use std::time::Duration;

use headwater_client::{Fault, Result, Stream, Subscription, SubscriptionConfig};

use crate::server::{Server, code};
use crate::support::{GUARD, Log, until};

struct Receiver {
    server: Server,
    listener: TcpListener,
    subscription: Subscription,
    stream: Stream,
}

impl Receiver {
    fn new(lease: Duration) -> Result<Self> {
        let server = Server::with_flags(&["--auth", "--webhook-loopback"]);
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        listener.set_nonblocking(true).expect("an option");
        let url = format!("http://{}/", listener.local_addr().expect("an address"));
        let bucket = server.client().bucket("demo")?;
        let (subscription, stream) = (bucket.subscription("hook")?, bucket.stream("a")?);
        subscription.create(&SubscriptionConfig::webhook(&url).pattern("*").lease(lease))?;
        assert_eq!(subscription.info()?.webhook_url, Some(url));
        stream.create()?;
        Ok(Self { server, listener, subscription, stream })
    }

    /// The body and the signature of the next webhook.
    fn receive(&self) -> (Vec<u8>, String) {
        let mut accepted = None;
        until(|| {
            accepted = self.listener.accept().ok();
            accepted.is_some()
        });
        let (mut socket, _) = accepted.expect("a connection");
        socket.set_nonblocking(false).and(socket.set_read_timeout(Some(GUARD))).expect("options");
        let mut request = BufReader::new(&socket);
        let lines = request.by_ref().lines().map_while(Result::ok);
        let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
        let header = |name| head.iter().find_map(|line| line.strip_prefix(name)).expect(name);
        let mut body = vec![0; header("content-length: ").parse().expect("a length")];
        request.read_exact(&mut body).expect("the body");
        socket.write_all(b"HTTP/1.1 204 OK\r\nconnection: close\r\n\r\n").expect("the answer");
        (body, header("webhook-signature: ").to_owned())
    }
}

#[test]
fn a_wake_is_processed_beyond_its_lease_and_only_once() -> Result<()> {
    let receiver = Receiver::new(Duration::from_secs(5))?;
    let client = receiver.server.client();
    receiver.stream.append("1")?;
    let (body, signature) = receiver.receive();
    let wake = client.verify_webhook(&body, &signature)?;
    let mut seen = Vec::new();
    let mut process = || {
        let handler = |delivery: headwater_client::Delivery| {
            seen.extend(delivery.batch.messages);
            thread::sleep(Duration::from_secs(6));
            Ok(())
        };
        receiver.subscription.process(&wake, handler, |_, error| panic!("{error}"))
    };
    process()?;
    assert_eq!(code(process()), "FENCED");
    assert_eq!((seen, receiver.subscription.info()?.pending_streams), (vec!["1".into()], 0));
    Ok(())
}

#[test]
fn the_base_surface_refuses_the_wake_of_a_bucket() -> Result<()> {
    let receiver = Receiver::new(GUARD)?;
    let client = receiver.server.client();
    receiver.stream.append("1")?;
    let (body, signature) = receiver.receive();
    let wake = client.verify_webhook(&body, &signature)?;
    let result = client.subscription("hook")?.process(&wake, |_| panic!("a batch"), |_, _| {});
    assert_eq!(result.unwrap_err().fault(), Some(Fault::Argument));
    Ok(())
}

#[test]
fn keys_are_fetched_once_and_again_after_a_rotation_but_not_for_each_unknown_id() -> Result<()> {
    let (receiver, log) = (Receiver::new(GUARD)?, Log::default());
    let client = receiver.server.client().with_http_client(log.agent(|_| false));
    let deliver = || -> Result<_> {
        receiver.stream.append("1")?;
        let (body, signature) = receiver.receive();
        receiver.subscription.process(
            &client.verify_webhook(&body, &signature)?,
            |_| Ok(()),
            |_, _| {},
        )?;
        Ok((body, signature))
    };
    deliver()?;
    deliver()?;
    assert_eq!(log.count("jwks"), 1);
    client.request("POST", "/-/webhook-keys", &[], b"")?;
    let (body, signature) = deliver()?;
    for number in 0..50 {
        let unknown = signature.replace("kid=", &format!("kid={number}"));
        assert_eq!(code(client.verify_webhook(&body, &unknown)), "INVALID_SIGNATURE");
    }
    assert!(log.count("jwks") < 10);
    Ok(())
}
