"""A moved bucket keeps all its state. This test runs on each kind of store."""

import json
import shutil

from tests.cluster.nodes import wait_for_log
from tests.split.clusters import HISTORY, SplitTest, ask, wait_until, wait_until_it_serves

SUBSCRIPTION = "/-/subscriptions/acme/billing"
READS = [
    "/acme/orders",
    "/acme/orders/attrs",
    "/acme/orders/producers",
    f"/acme/orders/snapshot/{2:020}",
    "/acme/draft",
    "/acme/borrowed",
    "/acme/closed",
    "/acme/again",
    "/acme/deleted",
    "/acme/streams",
    "/-/limits/acme",
]


def producer(seq):
    return {"Producer-Id": "shop", "Producer-Epoch": "0", "Producer-Seq": str(seq)}


def is_prepared(node):
    return json.loads(ask(node, "GET", "/-/readyz").body).get("prepared")


class State(SplitTest):
    def fill(self, node):
        self.create(node, "/acme", "/globex", "/acme/wakes", "/acme/again", "/acme/deleted")
        self.expect(201, node, "PUT", "/acme/orders", None, {"Stream-Retention": "max-age=7d"})
        self.expect(201, node, "PUT", "/globex/orders", ["theirs"])
        subscription = {"type": "pull-wake", "pattern": "orders", "wake_stream": "wakes"}
        # An unclaimed wake is repeated after the lease time, which would change the listing.
        self.expect(201, node, "PUT", SUBSCRIPTION, subscription | {"lease_ttl_ms": 600_000})
        self.expect(200, node, "POST", "/acme/orders", 0, producer(0))
        self.expect(204, node, "PUT", f"/acme/orders/snapshot/{2:020}", {"sum": 0})
        self.expect(204, node, "PUT", "/acme/orders/attrs", {"title": "Orders"})
        for fork, source in [
            ("/acme/draft", "/acme/orders"),
            ("/acme/borrowed", "/globex/orders"),
            ("/globex/borrowed", "/acme/orders"),
        ]:
            self.expect(201, node, "PUT", fork, None, {"Stream-Forked-From": source})
        ending = {"Stream-Closed": "true", "Stream-Expires-At": "2099-01-01T00:00:00Z"}
        self.expect(201, node, "PUT", "/acme/closed", ["last"], ending)
        for path in ("/acme/again", "/acme/deleted"):
            self.expect(204, node, "DELETE", path)
        self.expect(201, node, "PUT", "/acme/again", ["second life"])
        self.expect(200, node, "PUT", "/-/limits/acme", {"max_streams": 6})
        wait_until("the wake", lambda: self.get(node, "/acme/wakes"))

    def state(self, node):
        def shown(path):
            answer = ask(node, "GET", path)
            names = [it for it in answer.headers if it.startswith("stream-") or it == "etag"]
            headers = {it: answer[it] for it in names if it != "stream-cursor"}
            return answer.status, headers, answer.status == 200 and answer.body

        usage = self.get(node, "/-/usage/acme")
        return {
            **{path: shown(path) for path in READS},
            "cursors": self.get(node, SUBSCRIPTION)["streams"],
            "usage": {name: usage[name] for name in ("incarnation", "appended_bytes", "streams")},
        }

    def test_a_moved_bucket_keeps_its_state_and_only_one_cluster_serves_it(self):
        old = self.old_node("old", HISTORY)
        self.fill(old)
        key, revoked, other = (
            self.create_key(old, f"{bucket}:read,append") for bucket in ("acme", "acme", "globex")
        )
        self.expect(204, old, "DELETE", f"/-/keys/{revoked['key_id']}")
        link = ask(old, "POST", "/-/links", {"path": "/acme/orders"}, key=key["token"])
        linked = f"/acme/orders?token={json.loads(link.body)['token']}"
        before = self.state(old)

        new = self.new_node("new", HISTORY)
        wait_until("the preparation", lambda: is_prepared(new))
        self.split(old, "--bucket=acme")
        self.wait_for_the_end(old, new)
        wait_for_log(new, "continued the prepared state")
        self.assertEqual(self.state(new), before)
        self.assertEqual(self.get(old, "/globex/borrowed", key=other["token"]), [0])
        for node, path, store in [(old, "/acme/orders", self.target), (new, "/globex", self.url)]:
            refusal = json.loads(self.expect(421, node, "DELETE", path).body)
            self.assertEqual((refusal["code"], refusal["store"]), ("BUCKET_MOVED", store))
        self.expect(421, old, "POST", "/acme/orders", 1, producer(1), key=key["token"])
        for moved in (key, self.create_key(new, "acme:read"), self.create_key(new, "*:read")):
            self.expect(421, old, "DELETE", f"/-/keys/{moved['key_id']}")
        self.expect(404, old, "DELETE", f"/-/keys/{revoked['key_id']}")

        # The new prefix is enough.
        old.kill()
        self.assertEqual(new.stop(), 0)
        shutil.rmtree(new.data)
        new.start()
        wait_until_it_serves(new)
        self.assertEqual(self.state(new), before)
        self.expect(204, new, "POST", "/acme/orders", 0, producer(0), key=key["token"])
        self.expect(200, new, "POST", "/acme/orders", 1, producer(1), key=key["token"])
        self.assertEqual(self.get(new, linked, key=None), [0, 1])
        self.expect(401, new, "GET", "/acme/orders", key=revoked["token"])
        self.assertIn(b"max_streams", ask(new, "PUT", "/acme/one-too-many").body)
        self.expect(200, new, "POST", f"{SUBSCRIPTION}/claim", {"worker": "one"})
        self.tool("verify", self.target)
