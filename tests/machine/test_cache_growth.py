"""The tail cache grows only into spare memory, and returns it."""

import json
import unittest

from tests.support.server import MemoryGroup, Server, eventually

MIB = 1 << 20
GUARD_SECONDS = 120
#: No compaction releases the cache.
FLAGS = ("--replay-max", "4GiB")
#: Between a process with the usual cache and one with the grown cache.
THRESHOLD = 150 * MIB
APPENDS = [{"stream": f"s{no}", "create": True, "messages": ["x" * 800]} for no in range(1000)]
BODY = json.dumps({"appends": APPENDS, "atomic": True})


class CacheGrowth(unittest.TestCase):
    def memory_after_writes(self, server, requests=1):
        for _ in range(requests):
            answer = server.ask(
                "POST", "/-/append/demo", BODY, {"Content-Type": "application/json"}
            )
            self.assertEqual(answer.status, 200)
        return server.memory()

    def test_the_cache_shrinks_when_its_container_has_little_left(self):
        group = MemoryGroup.make("headwater-cache", 2048 * MIB)
        if group is None:
            self.skipTest("needs root to create a control group")
        self.addCleanup(group.remove)
        server = self.enterContext(Server.temporary(*FLAGS, group=group))
        eventually(
            "growth", GUARD_SECONDS, lambda: self.memory_after_writes(server, 50) > THRESHOLD
        )
        self.memory_after_writes(server, 50)
        group.set_limit(1024 * MIB)
        eventually("less", GUARD_SECONDS, lambda: self.memory_after_writes(server) < THRESHOLD)

    def test_the_cache_does_not_grow_near_the_memory_setting_or_if_it_is_fixed(self):
        for flag in ("--memory=1GiB", "--fixed-cache"):
            with self.subTest(flag), Server.temporary(*FLAGS, flag) as server:
                self.assertLess(self.memory_after_writes(server, 300), THRESHOLD)
