"""API keys after a split: at the command line, in the packages and through HAProxy."""

import json
import os
import subprocess
import urllib.request

from tests.cluster.nodes import GUARD_SECONDS, ROOT
from tests.split.clusters import CONFLICT, ROOT_KEY, ask
from tests.split.haproxy import HaproxyTest
from tests.support.server import BINARY

PROGRAMS = os.environ.get("TEST_PROGRAMS", ROOT / "target/debug")
DRIVERS = [
    [os.environ.get("PACKAGE_NODE", "node"), ROOT / "sdk/typescript/tests/driver.mjs"],
    [ROOT / "sdk/python/.venv/bin/python", ROOT / "sdk/python/tests/driver.py", "async"],
    [f"{PROGRAMS}/examples/scenario-driver", "async"],
]


class Keys(HaproxyTest):
    def test_each_tool_names_the_other_cluster_and_a_key_for_both_is_rotated(self):
        self.old = self.old_node("old")
        self.create(self.old, "/acme", "/globex", "/acme/orders", "/globex/orders")
        backend = self.create_key(self.old, "*:read")
        self.assertNotIn("other_clusters", backend)
        duplicated = [self.create_key(self.old, "*:read") for _ in DRIVERS]
        moved = self.create_key(self.old, "acme:read")
        self.new = self.new_node("new")
        self.split(self.old, "--bucket=acme", "--duplicate-keys")
        self.wait_for_the_end(self.new)

        self.check_whoami(moved)
        self.check_rotation(backend)
        self.check_escapes_in_json(moved)
        for driver, key in zip(DRIVERS, duplicated, strict=True):
            with self.subTest(driver[0]):
                self.check_package(driver, key, moved)

    def reads(self, key):
        requests = [(self.old, "GET", "/globex/orders"), (self.new, "GET", "/acme/orders")]
        return [ask(*request, key=key["token"]).status for request in requests]

    def whoami(self, node, key):
        return self.headwater("whoami", f"--url={node.url}", f"--auth=Bearer {key['token']}").stderr

    def check_whoami(self, moved):
        stayed = self.create_key(self.old, "globex:read")
        self.assertNotIn("other_clusters", stayed)
        for node, key, store in [(self.old, moved, self.target), (self.new, stayed, self.url)]:
            self.expect(401, node, "GET", "/-/me", key=key["token"])
            self.assertIn(f"the cluster of {store} may have it", self.whoami(node, key))
        revoked = self.expect(204, self.old, "DELETE", f"/-/keys/{stayed['key_id']}")
        self.assertIsNone(revoked["link"])
        self.assertIn("revoked", self.whoami(self.old, stayed))

    def copy_to_new(self, token):
        command = [BINARY, "key", "create", "--scope=*:read", "--token-stdin"]
        command += [f"--url={self.new.url}", f"--auth=Bearer {ROOT_KEY}"]
        options = {"capture_output": True, "text": True, "timeout": GUARD_SECONDS}
        return subprocess.run(command, input=f"{token}\n", check=False, **options)

    def check_rotation(self, before):
        create = ("key", "create", "--scope=*:read", "--json")
        after = json.loads(self.command(self.old, *create, says=self.target).stdout)
        self.assertEqual(self.reads(after), [200, 401])
        for malformed in ("", after["token"][:-4], f"hw_{0:016}_{'A' * 43}"):
            self.assertIn("token must be", self.copy_to_new(malformed).stderr)
        self.assertEqual(self.copy_to_new(after["token"]).returncode, 0)
        self.assertEqual(self.copy_to_new(f"hw_{after['key_id']}_{'A' * 43}").returncode, CONFLICT)
        for key in (before, after):
            revoke = ("key", "revoke", key["key_id"], "--yes")
            self.assertEqual(self.reads(key), [200, 200])
            self.command(self.old, *revoke, says=f"revoke it in {self.target} too")
            self.command(self.new, *revoke)
            self.assertEqual(self.reads(key), [401, 401])

    def check_escapes_in_json(self, moved):
        url = self.start_haproxy({"a1": self.old, "a2": self.old, "b1": self.new, "b2": self.new})
        self.route("acme")
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

        def post(path, body, key):
            headers = {"Authorization": f"Bearer {key}", "Content-Type": "application/json"}
            request = urllib.request.Request(url + path, body.encode(), headers)
            with opener.open(request, timeout=GUARD_SECONDS) as response:
                return json.load(response)

        for name in (r"acme\/a", r"acme\u002Fa", r"acme/\u00e9\u0416\ud83d\uDE00", r"acme\/\\u1"):
            with self.subTest(name):
                key = post("/-/keys", f'{{"label":"\\\\","scopes":["{name}:read"]}}', ROOT_KEY)
                self.expect(200, self.new, "GET", "/-/me", key=key["token"])
        for path in (r"\/acme\/orders", r"\/ds\/acme\/orders"):
            self.assertIn("token", post("/-/links", f'{{"path":"{path}"}}', moved["token"]))

    def check_package(self, command, duplicated, moved):
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        driver = self.enterContext(
            subprocess.Popen(["timeout", str(GUARD_SECONDS), *command], text=True, **pipes)
        )

        def call(number, **request):
            print(json.dumps({"id": number, **request}), file=driver.stdin, flush=True)
            return json.loads(driver.stdout.readline())

        # A retry of the 421 would outlast the guard.
        options = {"url": self.old.url, "token": ROOT_KEY, "retry_for_ms": 3_600_000}
        call(1, op="client", client="c", **options)
        self.assertNotIn("error", call(2, op="revoke_key", client="c", key_id=duplicated["key_id"]))
        refused = call(3, op="revoke_key", client="c", key_id=moved["key_id"])
        self.assertEqual(refused["error"]["code"], "BUCKET_MOVED")
        self.assertIn(f"may still be valid in {self.target}", driver.communicate()[1])
        self.assertEqual(self.reads(duplicated), [401, 200])
