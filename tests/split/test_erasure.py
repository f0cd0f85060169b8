"""After the purges of a split, no object or file has data of the other cluster."""

import itertools

from tests.cluster.marks import search
from tests.cluster.nodes import store
from tests.split.clusters import SplitTest
from tests.support.server import files

KINDS = ["name", "message", "attribute", "snapshot", "producer", "subscription", "scope"]


def marks_of(number):
    return [f"mark-{kind}-{number:05}" for kind in KINDS]


class Erasure(SplitTest):
    maxDiff = None

    def fill(self, node, bucket, number):
        name, message, attribute, snapshot, producer, subscription, scope = marks_of(number)
        stream = f"/{bucket}/{name}"
        self.create(node, stream)
        headers = {"Producer-Id": producer, "Producer-Epoch": "0", "Producer-Seq": "0"}
        tail = self.expect(200, node, "POST", stream, message, headers)["stream-next-offset"]
        self.expect(204, node, "PUT", f"{stream}/attrs", {"title": attribute})
        self.expect(204, node, "PUT", f"{stream}/snapshot/{tail}", snapshot)
        # Both clusters keep the audit log, which has the id of a subscription.
        wanted = {"type": "pull-wake", "streams": [name, subscription], "wake_stream": "wakes"}
        self.expect(201, node, "PUT", f"/-/subscriptions/{bucket}/{number}", wanted)
        self.expect(201, node, "POST", "/-/keys", {"scopes": [f"{bucket}/{scope}:read"]})

    def marks_at(self, url, node):
        objects = store().objects(url.rpartition("/")[2] + "/")
        return search(itertools.chain(objects, files(node.data)))

    def test_each_cluster_erases_the_buckets_of_the_other_one(self):
        old = self.old_node("old")
        self.create(old, "/acme", "/globex")
        # The purge moves the first streams to segments. The later ones stay in the log.
        self.fill(old, "acme", 1)
        self.fill(old, "globex", 2)
        self.command(old, "purge", says="erased\n")
        self.fill(old, "acme", 3)
        self.fill(old, "globex", 4)
        new = self.new_node("new")
        self.split(old, "--bucket=acme")
        self.wait_for_the_end(old, new)
        for url, node, own in [(self.target, new, (1, 3)), (self.url, old, (2, 4))]:
            (other,) = {self.url, self.target} - {url}
            self.command(node, "purge", says=f"does not cover the cluster of {other}, ")
            found = self.marks_at(url, node)
            kept = {mark for number in own for mark in marks_of(number)}
            self.assertEqual({mark: found[mark] for mark in found.keys() - kept}, {})
            self.assertEqual(kept - found.keys(), set(), "the search finds marks")
