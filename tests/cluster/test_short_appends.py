"""Short appends are compacted while they are cached. A replica and a standby have all of them."""

import json

from tests.cluster.nodes import StoreTest, catch_up, is_ready, metric, read_all, wait_until

#: The tail cache has 2 MiB, and a batch 4 MiB. So no batch is due before 6 MiB.
SMALL = ["--memory", "32MiB", "--replay-max", "3MiB", "--store-window", "1ms"]
CHATS = 100
DELTAS = 35
SEGMENT_BYTES = 'headwater_disk_written_bytes_total{file="segment"}'
JSON = {"Content-Type": "application/json"}


def delta(chat, position):
    return f"{chat} {position} ".ljust(500, "x")


class ShortAppends(StoreTest):
    def write(self, node, positions):
        for position in positions:
            appends = [
                {"stream": f"c{chat}", "create": True, "messages": [delta(chat, position)]}
                for chat in range(CHATS)
            ]
            answer = node.ask("POST", "/-/append/demo", json.dumps({"appends": appends}), JSON)
            self.assertEqual(answer.body.count(b'"status":20'), CHATS, answer.body[:300])

    def write_through_a_compaction(self, node, owner):
        self.write(node, range(DELTAS - 3))
        wait_until("a segment", lambda: metric(owner, SEGMENT_BYTES) > 1 << 20)
        self.write(node, range(DELTAS - 3, DELTAS))
        self.check(node)

    def check(self, node):
        for chat in range(0, CHATS, 9):
            expected = [delta(chat, position) for position in range(DELTAS)]
            self.assertEqual(json.loads(read_all(node, f"/demo/c{chat}")), expected)

    def test_a_replica_restores_them(self):
        node = self.replicating("a", *SMALL)
        self.write_through_a_compaction(node, node)
        catch_up(node)
        node.kill()
        self.tool("restore", self.url, "restored")
        self.check(self.serve("restored"))

    def test_a_standby_serves_them_before_and_after_its_failover(self):
        owner = self.durable("a", *SMALL)
        wait_until("the owner", lambda: is_ready(owner))
        standby = self.durable("b", "--takeover-after", "1h")
        wait_until("the standby", lambda: metric(standby, "headwater_standby_prepared") == 1)
        self.write_through_a_compaction(standby, owner)
        self.assertEqual(owner.stop(), 0)
        wait_until("the failover", lambda: is_ready(standby))
        self.check(standby)
