"""Writes each kind of fixture with the binary under test, and opens it.

With `UPDATE=1`, it keeps them in `data/VERSION/`. It never replaces an archive.
"""

import datetime
import json
import os
import subprocess

from tests.cluster.nodes import ROOT, fields, wait_until
from tests.released import answers, fixtures, saved_objects
from tests.released.fixtures import ROOT_KEY
from tests.released.opening import FixtureTest
from tests.support.server import temporary_folder

JSON = " -H Content-Type: application/json"
PRODUCER = " -H Producer-Id: p -H Producer-Epoch: 0 -H Producer-Seq: 0"
#: The longest life of a link. Its saved request fails from then on.
TEN_YEARS_SECONDS = 315_360_000
#: The time of an alarm that is never due, so that the saved responses stay true.
YEAR_2120_MS = 4_733_510_400_000
#: A redaction overwrites it.
SECRET = "hunter2"
STORE_FLAGS = ("--store-window", "1ms", "--store-delete-after", "1h")


def bearer(token):
    return f" -H Authorization: Bearer {token}"


AS_ROOT = bearer(ROOT_KEY)


def requests(*texts):
    """`Freeze.compare` fills in the answers."""
    return dict.fromkeys(texts)


class Freeze(FixtureTest):
    def compare(self, server, saved, compared=dict):
        saved.update({request: answers.ask(server, request) for request in saved})
        for request, answer in saved.items():
            # 421 is for a bucket of the other store.
            self.assertTrue(answer["status"] < 400 or answer["status"] == 421, (request, answer))
            self.assertNotIn(SECRET, answer["body"], request)

    def freeze(self, kind, data, index):
        """Saves the responses that the binary gives when it opens the data."""
        name = f"{kind}.tar.gz"
        draft = temporary_folder(self) / name
        fixtures.pack(data, index, draft)
        self.folder = temporary_folder(self)
        index = self.open(draft)
        if os.environ.get("UPDATE"):
            version = self.tool("--version").stdout.split()[1]
            fixtures.pack(data, index, fixtures.FOLDER / version / name)

    def send(self, server, request):
        answer = answers.ask(server, request)
        self.assertLess(answer["status"], 300, (request, answer))
        return answer

    def member(self, server, request, name):
        return json.loads(self.send(server, request)["body"])[name]

    def fill(self, server, bucket):
        """Returns a key of the bucket, and the requests that read all of it."""
        scopes = json.dumps({"scopes": [f"{bucket}:read,append"]})
        key = self.member(server, f"POST /-/keys{AS_ROOT}{JSON} -d {scopes}", "token")
        subscription = {"type": "pull-wake", "pattern": "job-*", "wake_stream": "wakes"}
        pool = {"type": "pool", "pattern": "inbox.*", "lease_ttl_ms": 600_000}
        alarm = {"cursors": [{"stream": "inbox.b", "offset": "now", "alarm_at_ms": YEAR_2120_MS}]}
        redaction = {"ranges": [{"offset": 1, "length": len(SECRET)}]}
        for write, rest in [
            (f"PUT /-/limits/{bucket}", '-d {"max_streams":100}'),
            (f"PUT /{bucket}/orders", f'-H Stream-Attrs: {{"of":"{bucket}"}} -d ["{bucket}",2]'),
            (f"POST /{bucket}/orders{PRODUCER}", "-d 3"),
            (f"PUT /{bucket}/orders/snapshot/{7:020}", '-d "state"'),
            (f"PUT /{bucket}/fork", f"-H Stream-Forked-From: /{bucket}/orders -d 4"),
            (f"PUT /{bucket}/wakes", "-d []"),
            (f"PUT /-/subscriptions/{bucket}/jobs", f"-d {json.dumps(subscription)}"),
            (f"PUT /-/subscriptions/{bucket}/agents", f"-d {json.dumps(pool)}"),
            (f"PUT /{bucket}/inbox.a", "-d 1"),
            (f"POST /-/subscriptions/{bucket}/agents/claim", '-d {"worker":"w","limit":1}'),
            (f"PUT /{bucket}/inbox.b", "-d 1"),
            (f"POST /-/subscriptions/{bucket}/agents/seek", f"-d {json.dumps(alarm)}"),
            (f"PUT /{bucket}/chat", f'-d ["{SECRET}!","ok"]'),
            (f"PUT /{bucket}/chat/snapshot?record=2", f'-d "{SECRET}"'),
            (f"PUT /{bucket}/chat-fork", f"-H Stream-Forked-From: /{bucket}/chat -d 1"),
            (f"POST /{bucket}/chat/redactions", f"-d {json.dumps(redaction)}"),
        ]:
            self.send(server, f"{write}{AS_ROOT}{JSON} {rest}")
        paths = ["streams", "orders", "orders/attrs", "orders/bootstrap", "fork"]
        paths += ["chat", "chat/bootstrap", "chat-fork"]
        paths = [f"/{bucket}/{path}" for path in paths]
        paths += [f"/-/limits/{bucket}"]
        paths += [f"/-/subscriptions/{bucket}/{name}" for name in ("jobs", "agents")]
        return key, [f"GET {path}{AS_ROOT}" for path in paths]

    def saved_by_clients(self, server, bucket, key):
        """Requests with a link, entity tags, cursors, a producer and an incarnation."""
        stream, auth = f"/{bucket}/orders", bearer(key)
        snapshot = f"{stream}/snapshot/{7:020}"

        def get(path):
            return server.ask("GET", path, None, {"Authorization": f"Bearer {key}"})

        link = json.dumps({"path": stream, "expires_in_seconds": TEN_YEARS_SECONDS})
        token = self.member(server, f"POST /-/links{auth}{JSON} -d {link}", "token")
        listing, changes = f"/{bucket}/streams?limit=1&sort=created", f"/-/changes/{bucket}"
        cursor = json.loads(get(listing).body)["next_cursor"]
        audit = "/-/audit-log?limit=1"
        audit_cursor = self.member(server, f"GET {audit}{AS_ROOT}", "next_cursor")
        page, snapshot_tag = get(f"{stream}?offset=-1"), get(snapshot)["etag"]
        return [
            f"GET {stream}?token={token}",
            f"GET {stream}?offset=-1{auth} -H If-None-Match: {page['etag']}",
            f"GET {snapshot}{auth} -H If-None-Match: {snapshot_tag}",
            f"GET {snapshot}{auth} -H If-Range: {snapshot_tag} -H Range: bytes=2-",
            f"GET {listing}&after={cursor}{auth}",
            f"GET {audit}&after={audit_cursor}{AS_ROOT}",
            f"POST {stream}{auth}{JSON}{PRODUCER} -d 3",
            f"POST {stream}{auth}{JSON} -H If-Match: {page['etag']} -d 4",
            f"POST {stream}?incarnation={page['stream-incarnation']}{auth}{JSON} -d 5",
            f"GET {changes}?after={json.loads(get(changes).body)['next']}{auth}",
        ]

    def test_directory_and_backup(self):
        server, folder = self.with_auth("data"), self.folder
        key, reads = self.fill(server, "demo")
        saved = self.saved_by_clients(server, "demo", key)
        self.assertEqual(server.stop(), 0)
        self.tool("backup", "data", "backup")
        self.freeze("directory", folder / "data", {"answers": requests(*reads, *saved)})
        self.freeze("backup", folder / "backup", {"answers": requests(*reads)})

    def test_finished_split_and_store_backup(self):
        source, target, folder = f"{self.url}/a", f"{self.url}/b", self.folder
        old = self.with_auth("a", "--durable-in", source, *STORE_FLAGS)
        self.send(old, f"PUT /acme{AS_ROOT}")
        filled = {bucket: self.fill(old, bucket) for bucket in ("demo", "acme")}
        before_split = datetime.datetime.now(datetime.timezone.utc).isoformat()
        new = self.with_auth("b", "--durable-in", target, "--split-from", source, *STORE_FLAGS)
        split = ["cluster", "split", target, "--bucket", "acme", "--url", old.url]
        split += ["--auth", f"Bearer {ROOT_KEY}"]
        wait_until("both clusters", lambda: self.headwater(*split, "--dry-run").returncode == 0)
        self.tool(*split)
        wait_until("the end of the split", lambda: self.split_phase(target) is None)
        saved = {}
        for side, node, own, other in [("a", old, "demo", "acme"), ("b", new, "acme", "demo")]:
            key, reads = filled[own]
            append = f"POST /{own}/orders{bearer(key)}{JSON}"
            self.send(node, f'{append} -d "after"')
            further = [f"GET /-/split{AS_ROOT}", f"GET /{other}/orders{AS_ROOT}"]
            saved[side] = requests(*reads, *further, f"{append}{PRODUCER} -d 3", f"{append} -d 5")
        self.assertEqual((old.stop(), new.stop()), (0, 0))
        self.tool("backup", target, "backup")
        saved_objects.download(self.url, folder / "objects")
        index = {"store": self.url, "before_split": before_split, "answers": saved}
        self.freeze("finished_split", folder / "objects", index)
        self.freeze("store_backup", folder / "backup", {"answers": requests(*filled["acme"][1])})

    def test_open_split(self):
        source, target = f"{self.url}/a", f"{self.url}/b"
        old = self.serve("a", "--durable-in", source, *STORE_FLAGS)
        self.send(old, "PUT /acme")
        for bucket in ("demo", "acme"):
            self.send(old, f'PUT /{bucket}/orders{JSON} -d ["{bucket}"]')
        new = self.serve("b", "--durable-in", target, "--split-from", source)
        split = ["cluster", "split", target, "--bucket", "acme", "--url", old.url, "--dry-run"]
        wait_until("both clusters", lambda: self.headwater(*split).returncode == 0)
        new.kill()
        decision = json.dumps({"target": target, "buckets": ["acme"]})
        self.send(old, f"POST /-/split{JSON} -d {decision}")
        wait_until("the decision", lambda: self.split_phase(source) == "audit")
        self.assertEqual(old.stop(), 0)
        saved_objects.download(self.url, self.folder / "objects")
        saved = {side: requests("GET /acme/orders", "GET /demo/orders") for side in "ab"}
        self.freeze("open_split", self.folder / "objects", {"store": self.url, "answers": saved})

    def test_packages(self):
        server = self.serve("data")
        for writer in [
            ["node", ROOT / "sdk/typescript/tests/write-stored-data.mjs"],
            [ROOT / "sdk/python/.venv/bin/python", ROOT / "sdk/python/tests/write_stored_data.py"],
        ]:
            subprocess.run([*writer, server.url], check=True, timeout=300)
        self.assertEqual(server.stop(), 0)
        listings = (f"GET /{bucket}/streams{AS_ROOT}" for bucket in ("typescript", "python"))
        self.freeze("packages", self.folder / "data", {"answers": requests(*listings)})

    def split_phase(self, store):
        return fields(self.tool("cluster", "status", store, "--json"))["split_phase"]
