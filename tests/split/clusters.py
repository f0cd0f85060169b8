"""The two clusters of a split, on the store of `tests/stores/run`."""

import json
import secrets

from tests.cluster.nodes import StoreTest, store, wait_until

ROOT_KEY = secrets.token_hex(32)
FAST = {
    "HEADWATER_AUTH": "true",
    "HEADWATER_ROOT_KEY": ROOT_KEY,
    "HEADWATER_STORE_WINDOW": "1ms",
    "HEADWATER_STORE_DELETE_AFTER": "1s",
    # A 421 shows which cluster has a bucket.
    "HEADWATER_FORWARD_MOVED": "false",
    # Clients pause for a whole split, however long that takes.
    "HEADWATER_BODY_TIMEOUT": "10m",
    "HEADWATER_IDLE_TIMEOUT": "10m",
    "HEADWATER_SLOW_READER_TIMEOUT": "10m",
    "HEADWATER_SSE_MAX_DURATION": "10m",
}
#: The purge after a split deletes no object that a command is reading.
HISTORY = "--store-delete-after=1h"
#: The exit code of a command that gets 409.
CONFLICT = 4
#: The folders of a prefix that have data of streams.
DATA = ("log", "file", "segment", "checkpoint", "blob")


def ask(node, method, path, body=None, headers=None, key=ROOT_KEY):
    """`body` is sent as JSON. Without a `key`, the request has no credential."""
    credential = {"Authorization": f"Bearer {key}"} if key else {}
    headers = {"Content-Type": "application/json", **credential, **(headers or {})}
    return node.ask(method, path, None if body is None else json.dumps(body), headers)


def headers_with(key):
    return {"Authorization": f"Bearer {key}", "Content-Type": "application/json"}


def wait_until_it_serves(node):
    wait_until("the node", lambda: node.ask("GET", "/-/readyz?role=any").status == 200)
    return node


class SplitTest(StoreTest):
    """`url` is the prefix of the old cluster, and `target` that of the new one."""

    def setUp(self):
        super().setUp()
        self.target = f"{self.url}-b"

    def old_node(self, name, *flags, **options):
        return wait_until_it_serves(self.durable(name, *flags, environment=FAST, **options))

    def new_node(self, name, *flags, **options):
        prefixes = ("--durable-in", self.target, "--split-from", self.url)
        node = self.serve(name, *prefixes, *flags, environment=FAST, **options)
        wait_until_it_serves(node)
        self.wait_until_listed(self.target, node)
        return node

    def wait_until_listed(self, cluster, node):
        """A node serves before the store lists it, but a split looks for it there."""
        flags = list(node.flags)
        is_relayed = "--advertise-url" in flags
        url = flags[flags.index("--advertise-url") + 1] if is_relayed else f":{node.port}"
        status = ("cluster", "status", cluster, "--json")
        wait_until("the node in the store", lambda: f'{url}"' in self.headwater(*status).stdout)

    def remove(self, node):
        """Stops a new node. It leaves its object behind if the store is slow."""
        self.assertEqual(node.stop(), 0)
        for key, member in store().objects(self.target.rpartition("/")[2] + "/member/"):
            if node.url.encode() in member:
                store().send("DELETE", f"{store().url.removeprefix('s3:/')}/{key}")

    def command(self, node, *arguments, **expected):
        return self.tool(*arguments, f"--url={node.url}", f"--auth=Bearer {ROOT_KEY}", **expected)

    def split(self, node, *flags, **expected):
        return self.command(node, "cluster", "split", self.target, *flags, **expected)

    def expect(self, status, node, *request, **options):
        answer = ask(node, *request, **options)
        self.assertEqual(answer.status, status, (request, answer.body))
        return answer

    def begin(self, node, method, path, body=None, headers=None, key=ROOT_KEY):
        """The connection of a request that is sent."""
        connection = node.connect()
        self.addCleanup(connection.close)
        connection.request(method, path, body, headers_with(key) | (headers or {}))
        return connection

    def get(self, node, path, **options):
        return json.loads(self.expect(200, node, "GET", path, **options).body)

    def create(self, node, *paths):
        for path in paths:
            self.expect(201, node, "PUT", path)

    def create_key(self, node, *scopes):
        return json.loads(self.expect(201, node, "POST", "/-/keys", {"scopes": scopes}).body)

    def is_in_target(self, path):
        return self.target.removeprefix("s3:/") + "/" in path

    def keys_in_target(self):
        return [key for key, _ in store().objects(self.target.rpartition("/")[2] + "/")]

    def copies(self):
        return [key for key in self.keys_in_target() if key.split("/")[1] in DATA]

    def wait_for_the_end(self, *nodes):
        wait_until("the end", lambda: not any(self.get(it, "/-/split")["phase"] for it in nodes))
