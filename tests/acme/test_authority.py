"""How the server treats an authority that has limits, of which Let's Encrypt gives few: one order at a
time, also over restarts, and no more than it needs.
"""

import http.client
import json
import pathlib
import signal
import socket
import ssl
import time
import unittest

from tests.acme.authority import NAME, Authority
from tests.support.server import Server, eventually, free_port, missing, temporary_folder

GUARD_SECONDS = 60
# Longer than it takes to make another order.
A_WHILE_SECONDS = 4


@unittest.skipIf(missing("openssl", "faketime"), "openssl or faketime is not installed")
class Limits(unittest.TestCase):
    def setUp(self):
        self.folder, self.port = temporary_folder(self), free_port()
        self.authority = Authority(self.folder)
        self.addCleanup(self.authority.stop)
        self.process = None

    def start(self):
        """Starts the server, which may have to wait for its first certificate."""
        flags = ["--acme-domain", NAME, "--acme-directory", f"{self.authority.url}/directory"]
        server = Server(self.folder / "data", *flags, port=self.port, log=self.folder / "log",
                        wait=False)
        self.addCleanup(server.kill)
        self.process = server.process

    def restart(self, message):
        """Returns when the new process has logged `message`."""
        self.process.kill()
        self.process.wait()
        earlier = self.log().count(message)
        self.start()
        self.told(message, earlier + 1)

    def log(self):
        return (self.folder / "log").read_text()

    def told(self, text, times=1):
        eventually(text, GUARD_SECONDS, lambda: self.log().count(text) >= times)

    def handles_hangup(self):
        status = pathlib.Path(f"/proc/{self.process.pid}/status").read_text()
        caught = int(status.split("SigCgt:")[1].split()[0], 16)
        return caught >> (signal.SIGHUP - 1) & 1

    def hurry(self, what, done):
        """Has the server try without its own pause until something has happened."""
        # Until the server has its handler, the signal would end it.
        eventually("it handles SIGHUP", GUARD_SECONDS, self.handles_hangup)

        def is_done():
            self.process.send_signal(signal.SIGHUP)
            return done()
        eventually(what, GUARD_SECONDS, is_done)

    def shown(self):
        """The certificate that clients are shown; nothing without one."""
        trust = ssl.create_default_context(cafile=self.folder / "ca.pem")
        trust.check_hostname, trust.verify_mode = False, ssl.CERT_NONE
        try:
            with socket.create_connection(("127.0.0.1", self.port), GUARD_SECONDS) as wire:
                with trust.wrap_socket(wire, server_hostname=NAME) as secure:
                    return secure.getpeercert(binary_form=True)
        except OSError:
            return None

    def probe(self, path):
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=GUARD_SECONDS)
        connection.request("GET", path)
        answer = connection.getresponse()
        return answer.status, json.loads(answer.read())["status"]

    def lose_certificate(self):
        """Ends a server that has one, and removes it; where it was."""
        self.start()
        eventually("there is a certificate", GUARD_SECONDS, self.shown)
        self.process.kill()
        self.process.wait()
        (file,) = self.folder.glob(f"data-acme/*/{NAME}.pem")
        file.unlink()
        return file

    def test_an_order_that_takes_its_time_stays_the_only_one(self):
        self.authority.is_slow = True
        self.start()
        self.told("cannot obtain a certificate")
        # Not a reason to start it again.
        self.assertEqual(self.probe("/-/healthz"), (200, "ok"))
        self.assertEqual(self.probe("/-/readyz"), (503, "no_certificate"))
        for _ in range(3):
            self.process.send_signal(signal.SIGHUP)
        time.sleep(A_WHILE_SECONDS)
        # It was told when to come back.
        self.assertEqual(self.log().count("requesting a certificate"), 1)
        self.restart("waiting for the first certificate")
        time.sleep(A_WHILE_SECONDS)
        self.assertEqual((len(self.authority.orders), self.authority.accounts), (1, 1))
        self.assertEqual(self.log().count("requesting a certificate"), 1)

    def test_a_certificate_that_cannot_be_written_is_used_and_not_ordered_again(self):
        file = self.lose_certificate()
        # Stands for a disk that takes nothing more.
        file.with_name(f"{file.name}.new").mkdir()
        self.start()
        self.told("starting", 2)
        self.hurry("it is tried twice", lambda: self.log().count("the certificate cannot be written") >= 2)
        self.assertIsNotNone(self.shown())
        self.assertEqual(len(self.authority.orders), 2)
        file.with_name(f"{file.name}.new").rmdir()
        self.hurry("it is written", file.exists)
        self.assertEqual(len(self.authority.orders), 2)

    def test_a_clock_that_is_far_ahead_orders_once(self):
        self.authority.made_days_ago = 200
        self.start()
        self.told("the clock of this machine is wrong")
        time.sleep(A_WHILE_SECONDS)
        self.restart("listening")
        time.sleep(A_WHILE_SECONDS)
        self.assertEqual(len(self.authority.orders), 1)

    def test_an_order_is_for_the_names_that_it_was_made_for(self):
        self.authority.is_slow = True
        self.start()
        self.told("cannot obtain a certificate")
        self.process.kill()
        self.process.wait()
        self.authority.is_slow = False
        (plan,) = self.folder.glob("data-acme/*/*.order.json")
        # As if the server had been started with another name before.
        kept = json.loads(plan.read_text())
        kept["order"]["names"], kept["next_at"], kept["refused_until"] = ["other.test"], 0, 0
        plan.write_text(json.dumps(kept))
        self.start()
        eventually("there is a certificate", GUARD_SECONDS, self.shown)
        self.assertEqual(len(self.authority.orders), 2)

    def test_an_account_that_was_deactivated_is_replaced(self):
        self.lose_certificate()
        self.authority.refuses_accounts = {1}
        self.start()
        self.told("starting", 2)
        self.hurry("there is another one", self.shown)
        self.assertEqual((self.authority.accounts, len(self.authority.orders)), (2, 2))

    def test_an_authority_that_always_asks_for_a_renewal_gets_growing_pauses(self):
        self.authority.usual_advice = -1
        self.start()
        eventually("there is a certificate", GUARD_SECONDS, self.shown)
        (file,) = self.folder.glob("data-acme/*/*.order.json")
        self.hurry("two renewals", lambda: json.loads(file.read_text())["early_renewals"] >= 2)
        plan = json.loads(file.read_text())
        minutes = (plan["next_at"] - plan["ended_at"]) // 60_000
        self.assertEqual(minutes, min(2 << plan["early_renewals"], 24 * 60))

    def test_it_renews_early_when_the_authority_says_so(self):
        self.authority.made_days_ago = 2
        self.start()
        eventually("there is a certificate", GUARD_SECONDS, self.shown)
        eventually("it has asked", GUARD_SECONDS, lambda: self.authority.advice)
        first = self.shown()
        # As when all certificates of a kind have to be revoked.
        self.authority.advice = dict.fromkeys(self.authority.advice, -1)
        self.authority.made_days_ago = 0
        self.restart("listening")
        self.hurry("a new one is shown", lambda: self.shown() not in (None, first))
        time.sleep(A_WHILE_SECONDS)
        self.assertEqual(len(self.authority.orders), 2)
        self.assertEqual(self.authority.replaces, [None, next(iter(self.authority.advice))])

    def start_with_due_certificate(self):
        """Returns the certificate, which SIGHUP has the server renew."""
        self.authority.made_days_ago = 70
        self.start()
        self.told("the new certificate is due already")
        eventually("there is a certificate", GUARD_SECONDS, self.shown)
        self.authority.made_days_ago = 0
        return self.shown()

    def test_an_authority_without_renewal_information_gets_no_replaces(self):
        self.authority.has_renewal_info = False
        first = self.start_with_due_certificate()
        self.hurry("a new one is shown", lambda: self.shown() not in (None, first))
        self.assertEqual(self.authority.replaces, [None, None])

    def test_replaces_is_left_out_if_it_is_refused_but_not_if_the_authority_is_busy(self):
        self.authority.refusal_of_replaces = 503, "serverInternal"
        first = self.start_with_due_certificate()
        self.hurry("an order fails", lambda: "cannot obtain a certificate" in self.log())
        self.assertEqual(len(self.authority.orders), 1)
        self.authority.refusal_of_replaces = 409, "alreadyReplaced"
        self.hurry("a new one is shown", lambda: self.shown() not in (None, first))
        _, *refused, last = self.authority.replaces
        self.assertEqual((all(refused), last, len(self.authority.orders)), (True, None, 2))


if __name__ == "__main__":
    unittest.main()
