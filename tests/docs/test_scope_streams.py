"""What the pages on recovery and on moving a bucket say about users and their scope streams."""

import json
import re
import secrets
import time
import unittest

from tests.docs.terminal import PATIENCE_SECONDS, ROOT, Terminal, block, code_blocks, set_up
from tests.support.server import eventually

RECOVERY = "docs/recovery.md"
MOVE_GUIDE = "docs/guides/several-clusters.md"
_, JWT = code_blocks("docs/users.md", "python")
(SERVE,) = block("docs/guides/sharing.md", "headwater serve --auth --bucket team")
OLD, NEW = "http://127.0.0.1:4437", "http://127.0.0.1:4438"


def setUpModule():
    set_up()


class ScopeStreams(Terminal):
    def setUp(self):
        super().setUp()
        self.use_python_packages()
        key = secrets.token_hex(32)
        self.environment |= {"HEADWATER_ROOT_KEY": key, "A": OLD, "B": NEW}
        self.environment |= dict.fromkeys(("STREAM_AUTH", "STREAM_SOURCE_AUTH"), f"Bearer {key}")
        self.evaluate("create_keys()")
        self.leave_open(f"{SERVE} --data-dir data", "listening on")
        self.type("headwater create team/doc")

    def evaluate(self, call):
        (self.work / "example.py").write_text(f"{JWT}\nprint({call})")
        return self.type("python3 example.py").strip()

    def sign_in(self, *users):
        return self.evaluate(f"*map(issue_jwt, {users})").split()

    def write_list(self, user, *scopes, url=OLD):
        stream = f"team/scopes.{user} --content-type application/json --url {url}"
        self.type(f"headwater create {stream} --retention max-messages=1")
        self.type(f"headwater append {stream} '{json.dumps({'scopes': scopes})}'")

    def statuses(self, url, *tokens):
        read = "curl -i -H 'Authorization: Bearer {}' {}/team/doc"
        return [self.ask(read.format(token, url))[0] for token in tokens]

    def back_up_and_remove_two_members(self):
        """Ada stays, Bob gets an empty list, and Eve's is deleted. Returns their tokens."""
        users = ("ada", "bob", "eve")
        for user in users:
            self.write_list(user, "team/doc:read")
        self.type("headwater backup --data-dir data backup")
        self.write_list("bob")
        self.type("headwater delete team/scopes.eve --yes")
        tokens = self.sign_in(*users)
        self.assertEqual(self.statuses(OLD, *tokens), [200, 403, 403])
        return tokens

    def rewrite_lists(self, url):
        self.environment["STREAM_URL"] = url
        self.type(*block(RECOVERY, "headwater delete"))
        self.write_list("ada", "team/doc:read", url=url)
        self.write_list("bob", url=url)

    def test_a_restore_admits_no_member_until_it_goes_live(self):
        tokens = self.back_up_and_remove_two_members()
        self.type("headwater restore backup restored")
        serve = f"{SERVE} --data-dir restored --listen 127.0.0.1:4438"
        _, refusal = self.popen(serve).communicate(timeout=PATIENCE_SECONDS)
        self.assertIn("removed since (3 scope streams)", refusal)
        paused = self.leave_open(f"{serve} --paused", "listening on")
        self.assertEqual(self.statuses(NEW, *tokens), [503, 503, 503])
        self.rewrite_lists(NEW)
        self.stop(paused)
        self.type("headwater go-live restored")
        self.leave_open(serve, "listening on")
        self.assertEqual(self.statuses(NEW, *tokens), [200, 403, 403])

    def test_restoring_a_bucket_revives_no_list_unless_it_is_named(self):
        tokens = self.back_up_and_remove_two_members()
        self.type("headwater restore-stream backup team --as before")
        self.assertEqual(self.statuses(OLD, *tokens), [200, 403, 403])
        restore = self.popen("headwater restore-stream backup team")
        _, notes = restore.communicate(timeout=PATIENCE_SECONDS)
        self.assertIn("team/scopes.eve: skipped", notes)
        self.assertEqual(self.statuses(OLD, *tokens), [200, 403, 403])
        self.type("headwater restore-stream backup team/scopes.eve")
        self.assertEqual(self.statuses(OLD, *tokens), [200, 403, 200])

    def test_a_move_keeps_only_jwts_that_are_newer_than_the_first_import(self):
        users = ("ada", "bob", "eve")
        for user in users:
            self.write_list(user, "team/doc:read")
        (early,) = self.sign_in("ada")
        signed_in = int(time.time())
        serve = SERVE.replace(" --bucket team", "")
        self.leave_open(f"{serve} --data-dir new --listen 127.0.0.1:4438", "listening on")
        eventually("the next second", PATIENCE_SECONDS, lambda: int(time.time()) > signed_in)
        (copy,) = block(MOVE_GUIDE, "headwater import")
        copy = copy.replace("acme", "team")
        self.type(copy)
        tokens = [early, *self.sign_in(*users)]
        self.write_list("bob", "team/doc:read,append")
        self.write_list("bob")
        self.type("headwater delete team/scopes.eve --yes")
        self.assertEqual(self.statuses(OLD, *tokens), [200, 200, 403, 403])
        self.assertEqual(self.statuses(NEW, *tokens), [403, 200, 200, 200])
        (delete,) = re.findall(r"`(headwater delete .*?)`", (ROOT / MOVE_GUIDE).read_text())
        self.type(delete.replace("acme", "team"))
        self.type(copy)
        self.assertEqual(self.statuses(NEW, *tokens), [403, 200, 403, 403])


if __name__ == "__main__":
    unittest.main()
