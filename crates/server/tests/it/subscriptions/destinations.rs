//! Where webhooks may go (§25.7). All URLs here are those of the tests' own receivers. The unit
//! tests of `webhook_policy` cover other addresses.

use std::net::{Ipv4Addr, TcpStream};
use std::sync::Arc;

use headwater_server::config::{Allowed, Config, Tls};
use headwater_server::self_signed;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ServerConfig, ServerConnection, StreamOwned};

use super::receiver::{Receiver, Webhook, in_flight};
use super::retries::backoff;
use super::{FIRST_RETRY, SUB, pending_webhook, start, webhook};
use crate::auth::{ROOT, bearer, rules};
use crate::support::{Headwater, directory};

#[test]
fn a_redirect_is_a_failure_and_is_not_followed() {
    let ((server, clock, receiver), target) = (pending_webhook(), Receiver::new());
    for (failures, status) in [301, 302, 303, 307, 308].into_iter().enumerate() {
        let location = target.url();
        receiver.next().answer_raw(&format!("HTTP/1.1 {status} X\r\nLocation: {location}\r\n\r\n"));
        clock.pass(backoff(&server, &clock, 1 << failures));
    }
    target.gets_no_connection();
}

#[test]
fn a_malformed_url_is_rejected() {
    let ((server, _), receiver) = (start(), Receiver::new());
    let (host, url) = (receiver.host(), receiver.url());
    for bad in
        [format!("ftp://{host}"), format!("http://a:b@{host}"), format!("{url:x<2049}"), host]
    {
        server.send(SUB.put(&webhook(&bad))).problem(400, "WEBHOOK_URL_REJECTED");
    }
    SUB.create(&server, &webhook(&format!("{url:x<2048}")));
}

#[test]
fn loopback_is_rejected_unless_the_server_is_set_up_for_development() {
    let receiver = Receiver::new();
    let settings: [fn(&mut Config); 3] = [
        |config| config.webhooks.loopback = Some(false),
        |config| config.public_url = Some("https://streams.example".into()),
        |config| config.auth = Some(rules()),
    ];
    for setting in settings {
        let request = bearer(SUB.put(&webhook(&receiver.url())), ROOT);
        Headwater::with(setting).send(request).problem(400, "WEBHOOK_URL_REJECTED");
    }
}

#[test]
fn the_address_is_checked_again_before_each_connection() {
    for host in ["127.0.0.1", "localhost"] {
        let ((mut server, _), receiver) = (start(), Receiver::new());
        SUB.create(&server, &webhook(&receiver.url().replace("127.0.0.1", host)));
        server.restart_with(|config| config.webhooks.loopback = Some(false));
        server.write("a", "one");
        assert!(SUB.failure(&server).contains("--webhook-loopback"));
        receiver.gets_no_connection();
    }
}

#[test]
fn the_callback_url_follows_the_public_url() {
    let ((mut server, _), receiver) = (start(), Receiver::new());
    SUB.create(&server, &webhook(&receiver.url()));
    server.restart_with(|config| {
        config.public_url = Some("https://streams.example/api/".into());
        config.webhooks.loopback = Some(true);
    });
    server.write("a", "one");
    let expected = format!("https://streams.example/api{}/callback", SUB.0);
    assert_eq!(receiver.next().wake["callback_url"], expected);
}

fn accept_tls(receiver: &Receiver, files: &Tls) -> StreamOwned<ServerConnection, TcpStream> {
    let chain = vec![CertificateDer::from_pem_file(&files.certificate).unwrap()];
    let key = PrivateKeyDer::from_pem_file(&files.key).unwrap();
    let builder = ServerConfig::builder_with_provider(headwater_store_client::crypto_provider());
    let builder = builder.with_safe_default_protocol_versions().unwrap();
    let config = builder.with_no_client_auth().with_single_cert(chain, key);
    StreamOwned::new(ServerConnection::new(Arc::new(config.unwrap())).unwrap(), receiver.accept())
}

#[test]
fn an_https_receiver_needs_a_trusted_certificate() {
    let ((mut server, clock), receiver, folder) = (start(), Receiver::new(), directory());
    let files = self_signed::obtain(&folder, Ipv4Addr::LOCALHOST.into()).unwrap().tls;
    SUB.create(&server, &webhook(&format!("https://{}", receiver.host())));
    server.write("a", "one");
    let mut untrusted = accept_tls(&receiver, &files);
    untrusted.conn.complete_io(&mut untrusted.sock).unwrap_err();
    assert!(SUB.failure(&server).contains("certificate"));

    server.restart_with(|config| config.webhooks.ca = Some(files.certificate.clone()));
    clock.pass(FIRST_RETRY);
    Webhook::read(accept_tls(&receiver, &files)).done();
    in_flight(&server, 0);
    assert_eq!(SUB.ranges(&server)[0], "a 3..3");
    std::fs::remove_dir_all(folder).unwrap();
}

#[test]
fn the_allow_list_permits_http_to_its_networks_and_names() {
    for (allowed, host) in [("127.0.0.0/8", "127.0.0.1"), ("localhost", "localhost")] {
        let receiver = Receiver::new();
        let config = webhook(&receiver.url().replace("127.0.0.1", host));
        let mut server = Headwater::with(|config| config.webhooks.loopback = Some(false));
        server.send(SUB.put(&config)).problem(400, "WEBHOOK_URL_REJECTED");
        server.restart_with(|config| config.webhooks.allowed.extend(Allowed::parse(allowed)));
        SUB.create(&server, &config);
        server.write("a", "one");
        assert_eq!(receiver.next().done()["generation"], 1);
    }
}
