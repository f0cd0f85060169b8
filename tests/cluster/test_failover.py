"""When ownership moves. The simulator checks the waits; these tests check the server's events."""


from tests.cluster.nodes import is_ready, metric, paused, readiness, wait_for_log, wait_until
from tests.cluster.relay import RecordingRelay
from tests.cluster.uplinks import STREAM, ClusterTest, data, wait_for_uplinks, workers

FAST = ("--takeover-after", "2s")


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
