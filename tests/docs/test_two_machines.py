"""The two machines of "Run a cluster", with two folders, two loopback addresses and moto."""

import re
import secrets

from tests.docs.terminal import ROOT, Terminal, commands, set_up
from tests.stores import stores


def setUpModule():
    set_up()


class TwoMachines(Terminal):
    def go_to(self, machine):
        self.work = self.home / machine
        self.work.mkdir(exist_ok=True)

    def test_the_second_machine_serves_what_the_first_has_acknowledged(self):
        by_hand, _ = (ROOT / "docs/guides/three-nodes.md").read_text().split("\n## Three nodes\n")
        *guide, undo = commands(re.findall(r"^```sh\n(.*?)^```$", by_hand, re.M | re.S))
        exports, (serve_a,), (serve_b,), (readiness, status), (write,), (delete,), (read,) = guide
        store = self.enterContext(stores.moto())
        own_values = {
            **store.env,
            "STORE": f"{store.url}/production",
            "A": "127.0.0.2:4437",
            "B": "127.0.0.3:4437",
            "HEADWATER_ROOT_KEY": secrets.token_hex(32),
        }
        self.assertLess(set(re.findall(r"(\w+)=", " ".join(exports))), set(own_values))
        self.environment.update(own_values)

        self.go_to("a")
        first = self.leave_open(serve_a, "listening on")
        self.go_to("b")
        self.leave_open(serve_b, "listening on")
        self.assertEqual(self.ask(readiness)[0], 503)
        self.assertIn(own_values["A"], self.type(status))
        self.assertEqual(self.ask(write)[0], 201)

        first.kill()
        first.wait()
        self.go_to("a")
        self.type(delete)
        self.assertEqual(self.type(read), '[{"order":1}]')
        self.leave_open(serve_a, "listening on")
        self.assertIn(own_values["B"], self.type(status))

        for command in undo:
            self.type(command)
        self.assertEqual(self.type(read), '[{"order":1}]')
