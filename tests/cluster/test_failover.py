"""When ownership moves. The simulator checks the waits; these tests check the server's events."""

import re

from tests.cluster.nodes import (
    is_ready,
    metric,
    pause,
    paused,
    readiness,
    wait_for_log,
    wait_until,
)
from tests.cluster.relay import RecordingRelay
from tests.cluster.uplinks import STREAM, ClusterTest, data, wait_for_uplinks, workers

FAST = ("--takeover-after", "2s")
DEFAULT_MS = 8_000
DEFAULT = ("--takeover-after", f"{DEFAULT_MS}ms")


def silence_ms(node):
    """Waits until `node` has taken over. Returns for how long the store had shown it no write."""
    wait_until("the failover", lambda: is_ready(node))
    wait_for_log(node, "the owner is silent")
    return int(re.findall(r"silent_ms\D+(\d+)", node.log())[-1])


class Failover(ClusterTest):
    def test_a_cut_off_standby_turns_unready_and_an_owner_that_nobody_reaches_gives_up(self):
        relay = RecordingRelay(self)
        # Its settings differ, so the standby has no uplink, and proxies.
        owner = self.node("owner", *FAST, *relay.flags, port=relay.target)
        standby = self.node("standby", "--max-request-rate", "1000000")
        self.expect(201, standby, "PUT", STREAM, b"kept")
        self.assertEqual(metric(standby, "headwater_wanted_uplinks"), workers(standby))
        reader = data(self.follow(owner, offset="-1"))
        proxied = data(self.follow(standby, offset="-1"))
        self.assertEqual([next(reader), next(proxied)], ["kept", "kept"])
        relay.is_cut = True

        def is_unready():
            self.expect(200, owner, "HEAD", STREAM)
            return readiness(standby, "?role=any")["status"] == "owner_unreachable"

        wait_until("the standby is not ready", is_unready)
        wait_for_log(standby, "does not respond to this standby")
        self.assertEqual(list(proxied), [])
        self.assertEqual(readiness(standby)["epoch"], 1)
        self.assertEqual(list(reader), [])
        # Health checks do not keep the owner.
        wait_until("the failover", lambda: owner.ask("GET", "/-/healthz") and is_ready(standby))
        wait_for_log(owner, "no standby and no client reaches this owner")
        wait_until("a standby", lambda: readiness(owner, "?role=any")["status"] == "standby")
        self.assertEqual(self.expect(200, owner, "GET", STREAM).body, b"kept")

    def test_an_owner_whose_responses_are_lost_gives_up(self):
        relay = RecordingRelay(self)
        owner = self.node("owner", *FAST, *relay.flags, port=relay.target)
        standby = self.node("standby", "--max-request-rate", "1000000")
        self.expect(201, standby, "PUT", STREAM, b"kept")
        relay.drops_responses = True
        wait_for_log(owner, "no standby and no client reaches this owner")
        wait_until("the failover", lambda: is_ready(standby))

    def test_a_killed_owner_is_replaced_long_before_the_standbys_own_limit(self):
        owner, standby = self.node("owner", *FAST), self.node("standby")
        self.expect(201, standby, "PUT", STREAM, b"kept")
        wait_for_uplinks(standby)
        owner.kill()
        wait_until("the failover", lambda: is_ready(standby))
        self.assertEqual(self.expect(200, standby, "GET", STREAM).body, b"kept")

    def test_a_standby_with_a_shorter_limit_waits_for_four_heartbeats_of_the_owner(self):
        owner, gateway = self.node("owner"), self.gateway()
        # Only a heartbeat tells the standby the interval of the owner.
        wait_until("a heartbeat", lambda: self.status()["heartbeat_at_ms"])
        standby = self.node("standby", "--takeover-after", "1s", gateway=gateway)

        def polls():
            return sum("/node/" in path for _, path, _ in gateway.requests)

        with paused(owner):
            before = polls()
            wait_until("twice its limit", lambda: polls() > before + 8)
        self.assertEqual(metric(standby, "headwater_cluster_epoch"), 1)

    def test_the_owner_names_the_standby_that_has_started_last_unless_that_stops(self):
        # A slow admission makes a standby look younger, so each joins before the next one starts.
        owner, older = self.cluster(standbys=1, put_seconds=0)
        newer = self.node("newer")
        wait_for_uplinks(newer)
        stopping = self.node("stopping", "--shutdown-delay", "1h")
        wait_for_uplinks(stopping)
        self.assertEqual(readiness(stopping, "?role=any")["status"], "standby")
        stopping.process.terminate()
        wait_for_log(owner, "a standby stops")
        self.assertEqual(owner.stop(), 0)
        wait_for_log(newer, "names this node")
        self.assertNotIn("names this node", older.log() + stopping.log())


class MissedPings(ClusterTest):
    def test_a_paused_owner_is_replaced_before_the_ordinary_limit(self):
        store = self.gateway()
        owners = [self.node("node0", *DEFAULT, gateway=store)]
        self.expect(201, owners[0], "PUT", STREAM, b"")

        def heartbeats():
            return sum(method == "PUT" and "/node/" in path for method, path, _ in store.requests)

        def is_replaced_early():
            owner, standby = owners[-1], self.node(f"node{len(owners)}", *DEFAULT, gateway=store)
            wait_for_uplinks(standby)
            before = heartbeats()
            wait_until("a heartbeat with the shorter interval", lambda: heartbeats() > before + 1)
            self.expect(204, standby, "POST", STREAM, b"x")
            pause(owner)
            owners.append(standby)
            return silence_ms(standby) < DEFAULT_MS

        # On a busy machine, slow requests to the store can extend the limit up to the ordinary one.
        wait_until("an early failover", is_replaced_early)
        self.assertEqual(self.expect(200, owners[-1], "GET", STREAM).body, b"x" * len(owners[1:]))

    def test_an_owner_that_was_seen_alive_behind_a_partition_gets_the_ordinary_limit(self):
        relay = RecordingRelay(self)
        owner = self.node("owner", *DEFAULT, *relay.flags, port=relay.target)
        standby = self.node("standby", *DEFAULT)
        wait_for_uplinks(standby)
        self.expect(201, standby, "PUT", STREAM, b"kept")
        relay.is_cut = True

        def is_cut_off():
            self.expect(200, owner, "HEAD", STREAM)
            return readiness(standby, "?role=any")["status"] == "owner_unreachable"

        wait_until("the standby is cut off", is_cut_off)
        pause(owner)
        self.assertGreaterEqual(silence_ms(standby), DEFAULT_MS)
