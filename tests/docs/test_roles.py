"""The guide for rights by role: its commands grant what its table says, and nothing more."""

import json
import re
import secrets
import unittest

from tests.docs.terminal import ROOT, Terminal, block, code_blocks, set_up

GUIDE = "docs/guides/sharing.md"
BLOCKS = _, _, SERVE, ROLES, TICKET, CHANGE = (
    "headwater serve --auth --bucket team",  # test_scope_streams.py
    "export HEADWATER_ROOT_KEY",
    "headwater serve --auth --bucket help",
    "headwater create help/role.",
    "headwater create help/ticket.",
    "headwater append",
)
_, JWT = code_blocks("docs/users.md", "python")
SIGN = JWT.replace('"sub": user', "**user")
REQUESTS = {"read": "", "append": "--json 1", "create": "-X PUT", "delete": "-X DELETE"}


def setUpModule():
    set_up()


class Roles(Terminal):
    def setUp(self):
        super().setUp()
        self.use_python_packages()
        key = secrets.token_hex(32)
        self.environment |= {"HEADWATER_ROOT_KEY": key, "STREAM_AUTH": f"Bearer {key}"}
        self.evaluate("create_keys()")
        self.leave_open(*block(GUIDE, SERVE), "listening on")
        for command in (*block(GUIDE, ROLES), *block(GUIDE, TICKET)):
            self.type(command)

    def evaluate(self, call):
        (self.work / "example.py").write_text(f"{SIGN}\nprint({call})")
        return self.type("python3 example.py").strip()

    def sign_in(self, **claims):
        return self.evaluate(f"issue_jwt({json.dumps(claims)})")

    def allowed(self, token, stream):
        """The actions that the server does not refuse on a stream, which exists before each."""
        self.type(f"headwater create help/{stream} --content-type application/json")
        request = f"curl -i -H 'Authorization: Bearer {token}' http://127.0.0.1:4437/help/{stream}"
        statuses = {action: self.ask(f"{request} {it}")[0] for action, it in REQUESTS.items()}
        self.assertLessEqual(set(statuses.values()), {200, 204, 403})
        return ", ".join(action for action, status in statuses.items() if status != 403)

    def test_no_block_is_forgotten(self):
        self.assert_all_blocks_are(GUIDE, BLOCKS)

    def test_each_role_has_the_rights_of_the_table(self):
        page = (ROOT / GUIDE).read_text()
        rows = re.findall(r"^\| (customer|agent|manager) \|(.*)\|$", page, re.M)
        self.assertEqual(len(rows), 3)
        for role, cells in rows:
            token = self.sign_in(sub="bob", **({} if role == "customer" else {"role": role}))
            streams = ("ticket.bob.1", "ticket.ada.17", "notes.bob.1")
            found = [self.allowed(token, stream) for stream in streams]
            self.assertEqual(found, [cell.strip() for cell in cells.split("|")], role)

    def test_nobody_gains_rights_by_another_claim_or_by_writing_a_role(self):
        for claims in ({"role": ["agent"]}, {"role": "owner"}, {"scope": "help:read"}):
            self.assertEqual(self.allowed(self.sign_in(sub="bob", **claims), "ticket.ada.17"), "")
        self.assertEqual(self.allowed(self.sign_in(sub="bob", role="manager"), "role.agent"), "")

    def test_a_changed_role_applies_to_earlier_tokens(self):
        token = self.sign_in(sub="bob", role="agent")
        self.assertEqual(self.allowed(token, "notes.ada.17"), "read, append")
        self.type(*block(GUIDE, CHANGE))
        self.assertEqual(self.allowed(token, "notes.ada.17"), "read")


if __name__ == "__main__":
    unittest.main()
