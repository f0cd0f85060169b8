"""The guide "One bucket for each customer"."""

import json
import secrets

from tests.docs.terminal import Terminal, blocks, set_up
from tests.support.server import files

MESSAGE = '{"text":"I live in Elm Street"}'


def setUpModule():
    set_up()


class Customers(Terminal):
    def files_with(self, text):
        stored = files(self.work / "headwater-data")
        return [path for path, content in stored if text.encode() in content]

    def test_a_customer_is_limited_billed_exported_and_erased(self):
        _, (serve,), *guide = blocks("docs/guides/customers.md")
        arrive, use, (third,), (raise_limit,), (bill,), leave, erase, (audit,) = guide
        root_key = secrets.token_hex(32)
        self.environment.update(HEADWATER_ROOT_KEY=root_key, STREAM_AUTH=f"Bearer {root_key}")
        self.leave_open(serve, "listening on")

        *bucket, create_key = arrive
        for command in bucket:
            self.type(command)
        key = json.loads(self.type(f"{create_key} --json"))
        self.environment.update(KEY=key["token"], KEY_ID=key["key_id"])
        self.assertIn("Elm Street", [self.type(command) for command in use][-1])

        status, refusal = self.ask(third)
        self.assertEqual(status, 409)
        self.assertIn('"limit_name":"max_streams"', refusal)
        self.type(raise_limit)
        self.assertEqual(self.ask(third)[0], 201)

        usage = json.loads(self.type(bill))
        stored = len(MESSAGE) + 1
        members = ("streams", "stored_bytes", "appended_bytes", "read_bytes")
        self.assertEqual([usage[member] for member in members], [3, stored, stored, stored])

        for command in leave:
            self.type(command)
        self.assertEqual(self.ask(third)[0], 401)
        self.assertEqual(json.loads((self.work / "last-bill.json").read_text()), usage)
        exported = self.work / "acme-export/streams/chat-1.ndjson"
        self.assertEqual(exported.read_text(), MESSAGE + "\n")

        delete, purge = erase
        self.type(delete)
        self.assertTrue(self.files_with("Elm Street") and self.files_with("chat-1"))
        self.type(purge)
        self.assertEqual(self.files_with("Elm Street") + self.files_with("chat-1"), [])

        records = [json.loads(line) for line in self.type(f"{audit} --json").splitlines()]
        self.assertEqual(
            [record["action"] for record in records if record["outcome"] == "applied"],
            ["create_bucket", "set_limits", "create_key", "set_limits", "revoke_key"]
            + ["delete_stream"] * 3 + ["delete_bucket"],
        )
