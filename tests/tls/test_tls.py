"""TLS from outside: what testssl.sh finds, new certificates under load, and handshakes that stall."""

import contextlib
import json
import os
import resource
import signal
import socket
import ssl
import subprocess
import threading
import unittest

from tests.support.certificates import RSA, make_certificate
from tests.support.server import Server, eventually, missing, temporary_folder

# Protocols, kinds of ciphers, forward secrecy, order, vulnerabilities.
CHECKS = ["-p", "-s", "-f", "-P", "-U"]

# What each of these has to be.
EXPECTED = {
    "SSLv2": "not offered",
    "SSLv3": "not offered",
    "TLS1": "not offered",
    "TLS1_1": "not offered",
    "TLS1_2": "offered",
    "TLS1_3": "offered with final",
    "ALPN_HTTP2": "h2",
    "ALPN": "http/1.1",
    "cipherlist_NULL": "not offered",
    "cipherlist_aNULL": "not offered",
    "cipherlist_EXPORT": "not offered",
    "cipherlist_LOW": "not offered",
    "cipherlist_3DES_IDEA": "not offered",
    "cipherlist_AVERAGE": "not offered",
    "PFS": "offered",
    "secure_renego": "supported",
    "secure_client_renego": "not vulnerable",
    "CRIME_TLS": "not vulnerable",
    "heartbleed": "not vulnerable, no heartbeat extension",
    "ROBOT": "not vulnerable, no RSA key transport cipher",
}

# The client's order holds, since every cipher that there is is strong: one without instructions for
# AES chooses what it is fast with.
ACCEPTED = {"cipher_order"}

FINE = {"OK", "INFO", "DEBUG", "WARN"}

STALLED = 2000


class Outside(unittest.TestCase):
    def setUp(self):
        self.folder = temporary_folder(self)
        self.certificate, self.key = self.folder / "cert.pem", self.folder / "key.pem"
        self.install(*self.sign("first"))

    def sign(self, name):
        """The files of a new certificate and its key."""
        return make_certificate(
            self.folder, name, "localhost", key_type=RSA, common_name="localhost")

    def install(self, certificate, key):
        """Moves the files to where the server looks."""
        key.replace(self.key)
        certificate.replace(self.certificate)
        return ssl.PEM_cert_to_DER_cert(self.certificate.read_text())

    def serve(self, *flags):
        server = Server(str(self.folder / "data"), "--tls-cert", self.certificate, "--tls-key",
                        self.key, *flags)
        self.addCleanup(server.kill)
        return server

    def ask(self, server):
        """One request on a connection of its own; the certificate that was shown."""
        trust = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        trust.check_hostname, trust.verify_mode = False, ssl.CERT_NONE
        wire = socket.create_connection(("127.0.0.1", server.port), 60)
        with trust.wrap_socket(wire, server_hostname="localhost") as secure:
            secure.sendall(b"GET /-/healthz HTTP/1.1\r\nHost: localhost\r\n\r\n")
            self.assertTrue(secure.recv(1000).startswith(b"HTTP/1.1 200 OK"))
            return secure.getpeercert(binary_form=True)

    @unittest.skipIf(missing("testssl"), "testssl is not installed")
    def test_only_what_is_strong_is_offered(self):
        server, found = self.serve(), self.folder / "found.json"
        # Each of its many calls of OpenSSL would parse the machine's certificates. Bash cuts long
        # strings faster without UTF-8.
        environment = {**os.environ, "SSL_CERT_FILE": str(self.certificate), "LC_ALL": "C"}
        subprocess.run(
            ["testssl", "--quiet", "--warnings", "off", "--color", "0", "--ip", "one",
             "--jsonfile", found, *CHECKS, f"127.0.0.1:{server.port}"],
            stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, env=environment, timeout=900)
        found = {one["id"]: one for one in json.loads(found.read_text())}
        self.assertEqual(server.stop(), 0)
        told = {name: found[name]["finding"] for name in EXPECTED if name in found}
        self.assertEqual(told, EXPECTED)
        bad = {name: one["finding"] for name, one in found.items()
               if one["severity"] not in FINE and name not in ACCEPTED}
        self.assertEqual(bad, {})

    def test_new_certificates_fail_nobody_who_comes_meanwhile(self):
        server, over, served, failed = self.serve(), threading.Event(), [], []

        def come_and_go():
            try:
                while not over.is_set():
                    served.append(self.ask(server))
            except Exception as error:  # noqa: BLE001
                failed.append(error)

        # The clients would only waste time while OpenSSL searches for primes.
        pairs = [self.sign(number) for number in range(10)]
        clients = [threading.Thread(target=come_and_go) for _ in range(4)]
        for client in clients:
            client.start()
        try:
            for certificate, key in pairs:
                new = self.install(certificate, key)
                os.kill(server.pid, signal.SIGHUP)
                eventually("it is shown", 60, lambda: failed or served and served[-1] == new)
        finally:
            over.set()
            for client in clients:
                client.join()
        self.assertEqual(failed, [])
        self.assertEqual(server.stop(), 0)

    def test_handshakes_that_stall_keep_out_nobody(self):
        hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
        server = self.serve("--header-timeout", "1h")
        with contextlib.ExitStack() as stalled:
            for _ in range(STALLED):
                wire = socket.create_connection(("127.0.0.1", server.port), 60)
                # The beginning of a greeting.
                stalled.enter_context(wire).sendall(b"\x16\x03\x01")
            eventually("all are there", 60, lambda: server.descriptors() > STALLED)
            for _ in range(100):
                self.ask(server)
            self.assertGreater(server.descriptors(), STALLED)
        self.assertEqual(server.stop(), 0)


if __name__ == "__main__":
    unittest.main()
