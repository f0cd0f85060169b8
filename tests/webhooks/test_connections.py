"""Webhooks reach Python's `http.server` with a certificate of OpenSSL, even through Apache.

All addresses are those of the tests' own listeners, in a network that has only loopback.
"""

import base64
import hashlib
import http.server
import json
import pathlib
import shutil
import ssl
import subprocess
import tempfile
import threading
import unittest

from tests.support import network
from tests.support.proxy import PATH, install_certificate, is_installed
from tests.support.server import BINARY, Server, eventually, free_port, listens, temporary_folder

GUARD_SECONDS = 60
SUBSCRIPTION = "/-/subscriptions/demo/hook"
# Its label is too long for DNS, so a lookup fails without a query.
UNRESOLVABLE = "a" * 64 + ".invalid"
FOLDER = pathlib.Path(unittest.enterModuleContext(tempfile.TemporaryDirectory()))
CERTIFICATE = str(FOLDER / "cert.pem")


def setUpModule():
    network.leave()
    install_certificate(FOLDER, "localhost")


class Handler(http.server.BaseHTTPRequestHandler):
    """Its answer has no length, and ends without `close_notify`."""

    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.server.requests.append(self)
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b'{"done":true}')

    def log_message(self, *_):
        pass


class Webhooks(unittest.TestCase):
    def setUp(self):
        self.requests = []
        self.http = self.listen(None)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(FOLDER / "both.pem")
        self.https = self.listen(context)

    def listen(self, context):
        receiver = self.enterContext(http.server.HTTPServer(("127.0.0.1", 0), Handler))
        receiver.requests = self.requests
        if context:
            receiver.socket = context.wrap_socket(receiver.socket, server_side=True)
        threading.Thread(target=receiver.serve_forever, args=[0.02]).start()
        self.addCleanup(receiver.shutdown)
        return receiver.server_port

    def serve(self, *flags, **environment):
        self.server = self.enterContext(Server.temporary(*flags, environment=environment))
        self.server.ask("PUT", "/demo/orders", "")

    def subscribe(self, url):
        config = json.dumps({"type": "webhook", "pattern": "*", "webhook": {"url": url}})
        created = self.server.ask("PUT", SUBSCRIPTION, config, {"Content-Type": "application/json"})
        self.assertEqual(created.status, 201, created.body)

    def append(self):
        """Returns `last_error` of the webhook, and deletes the subscription."""
        self.server.ask("POST", "/demo/orders", "new")
        shown = {}

        def has_ended():
            shown.update(json.loads(self.server.ask("GET", SUBSCRIPTION).body))
            return shown["last_error"] or not shown["streams"][0]["has_pending"]

        eventually("the end of the webhook", GUARD_SECONDS, has_ended)
        self.server.ask("DELETE", SUBSCRIPTION)
        return shown["last_error"]

    def assert_arrives(self, origin):
        self.requests.clear()
        self.subscribe(f"{origin}/hook?a=1")
        self.assertIsNone(self.append())
        (request,) = self.requests
        self.assertEqual(request.path, "/hook?a=1")
        self.assertEqual(request.headers["Host"], origin.split("//")[1])
        self.assertNotIn("Proxy-Authorization", request.headers)

    def assert_fails(self, url, cause):
        self.subscribe(url)
        self.assertRegex(self.append(), cause)


class Directly(Webhooks):
    def test_a_self_signed_certificate_is_trusted_where_it_is_listed(self):
        self.serve()
        self.assert_fails(f"https://localhost:{self.https}", "is not trusted: .* --webhook-ca")
        for name, value in [
            ("HEADWATER_WEBHOOK_CA", CERTIFICATE),
            ("SSL_CERT_FILE", CERTIFICATE),
            ("SSL_CERT_DIR", str(FOLDER)),
        ]:
            with self.subTest(name):
                self.serve(**{name: value})
                self.assert_arrives(f"https://localhost:{self.https}")

    def test_proxy_variables_and_a_missing_certificate_file_change_nothing(self):
        names = ["HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "ALL_PROXY"]
        proxies = dict.fromkeys(names, f"http://127.0.0.1:{free_port()}")
        self.serve("--webhook-ca", CERTIFICATE, SSL_CERT_FILE=f"{FOLDER}/missing", **proxies)
        self.assert_arrives(f"https://localhost:{self.https}")
        self.assert_arrives(f"http://localhost:{self.http}")

    def test_a_malformed_proxy_is_refused_without_its_password(self):
        command = [BINARY, "config", "show", "--webhook-proxy", "socks5://me:secret@localhost"]
        ended = subprocess.run(command, capture_output=True, text=True, check=False)
        self.assertEqual(ended.returncode, 2)
        self.assertIn("expected http[s]://", ended.stderr)
        self.assertNotIn("secret", ended.stderr)

    def test_the_last_error_names_the_cause(self):
        self.serve("--webhook-ca", CERTIFICATE)
        for url, cause in [
            (f"https://127.0.0.1:{self.https}", "does not have the host of the URL"),
            (f"https://127.0.0.1:{self.server.port}", "does not answer with TLS"),
            (f"http://127.0.0.1:{self.https}", "the receiver closed the connection"),
            (f"http://127.0.0.1:{free_port()}", "the receiver refused the connection"),
            (f"https://{UNRESOLVABLE}", "the host of the receiver cannot be resolved"),
        ]:
            self.assert_fails(url, cause)


@unittest.skipUnless(is_installed("apache2"), "needs Apache")
class ThroughApache(Webhooks):
    MODULES = (
        "mpm_event authn_core authn_file authz_core authz_user auth_basic"
        " proxy proxy_connect proxy_http ssl"
    )

    def setUp(self):
        super().setUp()
        folder = temporary_folder(self)
        folder.chmod(0o755)
        self.port = free_port()
        self.tls_port = free_port()
        self.proxy = f"http://me:p%40ss@127.0.0.1:{self.port}"
        self.log = folder / "access.log"
        digest = base64.b64encode(hashlib.sha1(b"p@ss").digest()).decode()
        (folder / "users").write_text(f"me:{{SHA}}{digest}\n")
        (folder / "apache.conf").write_text(self.configuration(folder))
        program = shutil.which("apache2", path=PATH)
        command = [program, "-DFOREGROUND", "-f", folder / "apache.conf"]
        apache = self.enterContext(subprocess.Popen(command, start_new_session=True))
        self.addCleanup(apache.terminate)
        eventually("Apache listens", GUARD_SECONDS, lambda: listens(self.port))

    def configuration(self, folder):
        load = "LoadModule {0}_module /usr/lib/apache2/modules/mod_{0}.so\n"
        return f"""{"".join(map(load.format, self.MODULES.split()))}
            ServerRoot {folder}
            ServerName localhost
            DefaultRuntimeDir {folder}
            PidFile apache.pid
            ErrorLog error.log
            CustomLog {self.log} "%r"
            User www-data
            Group www-data
            Listen 127.0.0.1:{self.port}
            Listen 127.0.0.1:{self.tls_port}
            ProxyRequests On
            AllowCONNECT {self.https} {self.http}
            <Proxy *>
                AuthType Basic
                AuthName proxy
                AuthUserFile users
                Require valid-user
            </Proxy>
            <VirtualHost 127.0.0.1:{self.tls_port}>
                ProxyRequests On
                SSLEngine On
                SSLCertificateFile {FOLDER}/both.pem
            </VirtualHost>
        """

    def assert_logged(self, line):
        eventually(line, GUARD_SECONDS, lambda: line in self.log.read_text())

    def test_the_proxy_gets_the_checked_address(self):
        for proxy in [self.proxy, f"https://me:p%40ss@localhost:{self.tls_port}"]:
            self.serve("--webhook-proxy", proxy, "--webhook-ca", CERTIFICATE)
            self.assert_arrives(f"https://localhost:{self.https}")
            self.assert_arrives(f"http://localhost:{self.http}")
            self.assert_arrives(f"http://127.0.0.1:{self.http}")
        self.assert_logged(f"CONNECT 127.0.0.1:{self.https}")
        self.assert_logged(f"CONNECT 127.0.0.1:{self.http}")
        self.assert_logged(f"POST http://127.0.0.1:{self.http}/hook?a=1")
        self.assertNotIn("localhost", self.log.read_text())

    def test_the_proxy_gets_a_name_that_is_allowed_exactly(self):
        allowed = f"--webhook-allow=localhost,{UNRESOLVABLE}"
        self.serve("--webhook-proxy", self.proxy, "--webhook-ca", CERTIFICATE, allowed)
        self.assert_arrives(f"https://localhost:{self.https}")
        self.assert_logged(f"CONNECT localhost:{self.https}")
        self.assert_arrives(f"http://localhost:{self.http}")
        self.assert_logged(f"POST http://localhost:{self.http}/hook?a=1")
        self.assert_fails(f"https://{UNRESOLVABLE}:{self.https}", "the proxy answered 5")
        self.assert_logged(f"CONNECT {UNRESOLVABLE}:{self.https}")

    def test_a_refused_or_unknown_address_never_reaches_the_proxy(self):
        for url, cause in [
            (f"https://localhost:{self.https}", "needs --webhook-loopback"),
            (f"https://127.0.0.1:{self.https}", "needs --webhook-loopback"),
            (f"http://127.0.0.1:{self.http}", "needs --webhook-loopback"),
            (f"https://{UNRESOLVABLE}:{self.https}", "cannot be resolved"),
        ]:
            self.serve("--webhook-proxy", self.proxy)
            self.subscribe(url)
            self.server.flags += ("--webhook-loopback=false",)
            self.server.restart()
            self.assertIn(cause, self.append())
        self.assertEqual((self.log.read_text(), self.requests), ("", []))

    def test_a_failure_names_the_proxy_and_takes_no_other_route(self):
        for proxy, port, cause in [
            (self.proxy, free_port(), "the proxy answered 403"),
            (self.proxy.replace("%40", "a"), self.https, "407: check the credentials"),
            (f"127.0.0.1:{free_port()}", self.https, "the proxy refused the connection"),
        ]:
            self.serve("--webhook-proxy", proxy, "--webhook-ca", CERTIFICATE)
            self.assert_fails(f"https://localhost:{port}", cause)
        self.assertEqual(self.requests, [])


if __name__ == "__main__":
    unittest.main()
