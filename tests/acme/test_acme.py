"""A certificate from a real ACME server, Let's Encrypt's pebble: got, renewed, kept, and missed.

Pebble does every check: it asks a resolver for the name, which says this machine, and connects to the
server's own port.
"""

import contextlib
import http.client
import json
import os
import pathlib
import signal
import socket
import ssl
import subprocess
import threading
import unittest

from tests.support.certificates import RSA, make_certificate
from tests.support.measurements import Metrics
from tests.support.server import (
    ANSWER_SECONDS,
    Server,
    eventually,
    free_port,
    missing,
    temporary_folder,
)

NAMES = ["streams.example.test", "second.example.test"]
PROGRAMS = ["pebble", "pebble-challtestsrv", "openssl"]

# A renewal is due when a third is left.
SHORT_LIFE_SECONDS = 18
LONG_LIFE_SECONDS = 3600

# Whoever is slow may see a certificate that has just ended: what is asked is whether it is shown.
NO_CHECK_TIME = 0x200000

if missing(*PROGRAMS):
    print("\n*** SKIPPED: pebble is not installed, no certificate was asked for ***\n", flush=True)


class Pebble:
    """An authority that checks names at `port`, and a resolver that knows where they are."""

    def __init__(self, folder, port, life):
        self.folder, self.ports = pathlib.Path(folder), [free_port() for _ in range(4)]
        self.certificate = self.folder / "pebble.pem"
        if not self.certificate.exists():
            make_certificate(self.folder, "pebble", "127.0.0.1", is_leaf=True, key_type=RSA)
        directory, management, resolver, resolver_management = self.ports
        config = self.folder / "pebble.json"
        config.write_text(json.dumps({"pebble": {
            "listenAddress": f"127.0.0.1:{directory}",
            "managementListenAddress": f"127.0.0.1:{management}",
            "certificate": str(self.certificate),
            "privateKey": str(self.folder / "pebble.key"),
            "httpPort": 1,
            "tlsPort": port,
            "certificateValidityPeriod": life,
        }}))
        self.resolver = f"127.0.0.1:{resolver}"
        self.manager = f"127.0.0.1:{resolver_management}"
        self.url = f"https://127.0.0.1:{directory}/dir"
        self.processes, self.config = [], config

    def start(self):
        quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
        resolve = ["pebble-challtestsrv", "-dns01", self.resolver, "-management", self.manager,
                   "-http01", "", "-https01", "", "-tlsalpn01", "", "-defaultIPv6", ""]
        # It may refuse a nonce now and then, as real ones do, but need not take its time.
        environment = {**os.environ, "PEBBLE_VA_NOSLEEP": "1"}
        environment.pop("PEBBLE_VA_ALWAYS_VALID", None)
        ask = ["pebble", "-config", self.config, "-dnsserver", self.resolver]
        self.processes = [subprocess.Popen(resolve, **quiet),
                          subprocess.Popen(ask, env=environment, **quiet)]
        eventually("pebble listens", ANSWER_SECONDS, lambda: self.get(0, "/dir"))
        return self

    def get(self, which, path):
        """What pebble says; nothing if it is not there."""
        trust = ssl.create_default_context(cafile=self.certificate)
        connection = http.client.HTTPSConnection("127.0.0.1", self.ports[which], context=trust)
        with contextlib.closing(connection), contextlib.suppress(OSError):
            connection.request("GET", path)
            return connection.getresponse().read().decode()

    def trust(self):
        """What believes its certificates, as a client's context."""
        trust = ssl.create_default_context(cadata=self.get(1, "/roots/0"))
        trust.verify_flags |= NO_CHECK_TIME
        return trust

    def stop(self):
        for process in self.processes:
            process.kill()
            process.wait()
        self.processes = []


class Named(http.client.HTTPSConnection):
    """A connection to this machine by another name."""

    def connect(self):
        wire = socket.create_connection(("127.0.0.1", self.port), ANSWER_SECONDS)
        self.sock = self._context.wrap_socket(wire, server_hostname=self.host)


@unittest.skipIf(missing(*PROGRAMS), "pebble is not installed")
class Certificates(unittest.TestCase):
    def setUp(self):
        self.folder, self.port = temporary_folder(self), free_port()

    def pebble(self, life):
        pebble = Pebble(self.folder, self.port, life).start()
        self.addCleanup(pebble.stop)
        return pebble

    def serve(self, pebble, *flags):
        flags = ["--acme-directory", pebble.url, "--acme-ca", pebble.certificate, *flags]
        flags += ["--allowed-hosts", "localhost"]
        for name in NAMES:
            flags += ["--acme-domain", name, "--allowed-hosts", name]
        server = Server(str(self.folder / "data"), *flags, port=self.port)
        self.addCleanup(server.kill)
        return server

    def ask(self, trust, name=NAMES[0], path="/-/healthz"):
        """The certificate that is shown, and the answer."""
        with contextlib.closing(Named(name, self.port, context=trust)) as connection:
            connection.request("GET", path)
            answer = connection.getresponse()
            shown = connection.sock.getpeercert(binary_form=True) if connection.sock else b""
            self.assertEqual(answer.status, 200)
            return shown, answer.read().decode()

    def orders(self, trust, outcome):
        metrics = Metrics(self.ask(trust, path="/-/metrics")[1].encode())
        return metrics[f'headwater_certificate_orders_total{{outcome="{outcome}"}}']

    def test_it_is_got_once_for_all_names_and_kept_where_nobody_else_looks(self):
        pebble = self.pebble(LONG_LIFE_SECONDS)
        server = self.serve(pebble, "--acme-contact", "operator@example.test")
        trust = pebble.trust()
        shown, _ = self.ask(trust)
        self.assertEqual(self.ask(trust, NAMES[1])[0], shown)
        with self.assertRaises(ssl.SSLCertVerificationError):
            self.ask(trust, "third.example.test")
        kept = sorted(self.folder.glob("data-acme/*/*"))
        self.assertEqual([file.name for file in kept], ["account.json", f"{NAMES[0]}.order.json", f"{NAMES[0]}.pem"])
        for file in [*kept, kept[0].parent]:
            self.assertEqual(file.stat().st_mode & 0o077, 0, file)
        server.stop()
        # The next start needs nobody.
        pebble.stop()
        server.start()
        self.assertEqual(self.ask(trust)[0], shown)
        self.assertEqual([self.orders(trust, how) for how in ("obtained", "failed")], [0, 0])
        server.stop()

    def test_clients_may_need_certificates_though_the_authority_has_none(self):
        pebble = self.pebble(LONG_LIFE_SECONDS)
        server = self.serve(pebble, "--tls-client-ca", pebble.certificate)
        trust = pebble.trust()
        with self.assertRaises(OSError):
            self.ask(trust)
        trust.load_cert_chain(pebble.certificate, self.folder / "pebble.key")
        self.ask(trust)
        server.stop()

    def test_a_renewal_disturbs_nobody_and_one_that_fails_leaves_the_old_certificate(self):
        pebble = self.pebble(SHORT_LIFE_SECONDS)
        server = self.serve(pebble)
        trust, over, seen = pebble.trust(), threading.Event(), []
        first, _ = self.ask(trust)

        def come_and_go():
            while not over.is_set():
                seen.append(self.ask(trust)[0])

        def stay():
            with contextlib.closing(Named(NAMES[0], self.port, context=trust)) as connection:
                while not over.is_set():
                    connection.request("GET", "/-/healthz")
                    answer = connection.getresponse()
                    self.assertEqual((answer.status, answer.will_close), (200, False))
                    answer.read()

        failed = []
        clients = [threading.Thread(target=guarded(work, failed))
                   for work in [come_and_go, come_and_go, stay]]
        for client in clients:
            client.start()
        try:
            eventually("a new one is shown", 120, lambda: failed or seen and seen[-1] != first)
            pebble.stop()
            eventually("a renewal fails", 120, lambda: failed or self.orders(trust, "failed"))
            last = seen[-1]
            self.assertIn("cannot obtain a certificate", server.log())
        finally:
            over.set()
            for client in clients:
                client.join()
        self.assertEqual(failed, [])
        self.assertEqual(self.ask(trust)[0], last)
        # One that has forgotten the account, and has other roots.
        pebble.start()
        os.kill(server.pid, signal.SIGHUP)
        trust = pebble.trust()

        def is_new():
            with contextlib.suppress(ssl.SSLCertVerificationError):
                return self.ask(trust)

        eventually("a new one is shown again", 120, is_new)
        server.stop()


def guarded(work, failed):
    """`work`, whose failure is told and not lost with its thread."""
    def run():
        try:
            work()
        except Exception as error:  # noqa: BLE001
            failed.append(error)
    return run


if __name__ == "__main__":
    unittest.main()
