"""What the network between nodes shows, and what a recording of it is worth."""

import json

from tests.cluster.nodes import is_ready, metric, read_all, wait_for_log, wait_until
from tests.cluster.relay import RecordingRelay
from tests.cluster.uplinks import (
    JSON,
    STREAM,
    ClusterTest,
    clear_text_links,
    proxied,
    served,
    wait_for_uplinks,
    workers,
)
from tests.cluster.workload import AUTH, ROOT_KEY

ROOT = {"Authorization": f"Bearer {ROOT_KEY}"}


class Links(ClusterTest):
    def behind(self, relay, *flags):
        return self.node("owner", *relay.flags, *flags, port=relay.target)

    def test_the_network_shows_no_message_or_key_and_a_recording_does_nothing(self):
        relay = RecordingRelay(self)
        owner, standby = self.behind(relay, *AUTH), self.node("standby", *AUTH)
        wait_for_uplinks(standby)
        self.expect(201, standby, "PUT", STREAM, b"proxied;", ROOT)
        self.expect(204, standby, "POST", STREAM, b"appended;", ROOT)
        wanted = json.dumps({"scopes": ["demo:read"]})
        key = json.loads(self.expect(201, standby, "POST", "/-/keys", wanted, JSON | ROOT).body)
        self.assertEqual((served(standby), proxied(standby)), (1, 2))
        self.assertGreater(len(relay.replay()), workers(standby))
        self.assertEqual(standby.ask("GET", STREAM, None, ROOT).body, b"proxied;appended;")
        for private in ("proxied;", "appended;", ROOT_KEY, key["token"]):
            self.assertFalse(relay.has_seen(private), private)
        self.assertEqual(clear_text_links(owner, standby), 0)

    def test_a_proxy_without_upgrades_gets_clear_text_only_from_an_insecure_node(self):
        relay = RecordingRelay(self, replace=(b"upgrade:", b"dropped:"))
        self.behind(relay)
        standby = self.node("standby", "--store-timeout", "3s")
        wait_for_log(standby, "--insecure-peers")
        self.assert_problem(standby.ask("PUT", STREAM, b"private"), 503, effect="not-applied")
        self.assertFalse(relay.has_seen(STREAM))

        insecure = self.node("insecure", "--insecure-peers")
        self.expect(201, insecure, "PUT", STREAM, b"readable")
        self.assertTrue(relay.has_seen("readable"))
        wait_for_log(insecure, "has no TLS")
        wait_until("the metric", lambda: clear_text_links(insecure) == workers(insecure))

    def test_a_standby_with_another_protocol_proxies_and_can_take_over(self):
        relay = RecordingRelay(self, replace=(rb"headwater-uplink/\d", b"headwater-uplink/0"))
        owner, standby = self.behind(relay), self.node("standby", "--insecure-peers")
        wait_for_log(standby, "the owner has another version")
        self.expect(201, standby, "PUT", STREAM, b"")
        self.expect(204, standby, "POST", STREAM, b"a")
        self.assertEqual((served(standby), proxied(standby)), (0, 2))
        self.assertEqual(owner.stop(), 0)
        self.expect(204, standby, "POST", STREAM, b"b")
        self.assertEqual(read_all(standby, STREAM), b"ab")

    def test_the_recording_of_an_uplink_without_tls_ends_with_its_node(self):
        relay = RecordingRelay(self)
        owner, standby = self.behind(relay), self.node("standby", "--insecure-peers")
        wait_for_uplinks(standby)
        self.expect(201, owner, "PUT", STREAM, b"")
        self.expect(204, standby, "POST", STREAM, b"once")
        self.assertTrue(relay.has_seen("headwater-uplink/") and served(standby) == 1)
        wait_until("the metric", lambda: clear_text_links(owner) == workers(standby))
        self.assertEqual(standby.stop(), 0)
        wait_until("its removal", lambda: len(self.status()["nodes"]) == 1)
        self.assertTrue(all(b"has not found this node" in it for it in relay.replay()))
        self.assertEqual(read_all(owner, STREAM), b"once")

    def test_two_nodes_with_one_url_name_the_setting(self):
        (owner,) = self.cluster(standbys=0, put_seconds=0)
        wait_until("the owner's report", lambda: self.status()["nodes"])
        twin = self.node("twin", "--advertise-url", owner.url)
        wait_until("a report", lambda: self.status()["nodes"][0]["role"] == "standby")
        # The owner reports new uplinks at once.
        self.node("standby")
        for node in (owner, twin):
            wait_for_log(node, "give each node its own --advertise-url")
        self.assertEqual(metric(owner, "headwater_cluster_epoch"), 1)


class RootKeys(ClusterTest):
    def test_all_nodes_accept_the_keys_of_the_owner_through_a_rotation(self):
        old, new = ({"Authorization": f"Bearer {letter * 32}"} for letter in "on")

        def start(name, *letters):
            keys = self.folder / "keys"
            keys.write_text("".join(letter * 32 + "\n" for letter in letters))
            return self.node(name, "--auth", "--public-metrics", "--root-key-file", keys)

        def statuses(node):
            return [node.ask("HEAD", STREAM, None, key).status for key in (old, new)]

        def accepted(owner, standby):
            wait_for_uplinks(standby)
            self.assertEqual((statuses(standby), proxied(standby)), (statuses(owner), 0))
            return statuses(owner)

        def hand_over(owner, successor):
            self.assertEqual(owner.stop(), 0)
            wait_until("the hand-over", lambda: is_ready(successor))

        first, both = start("a", "o"), start("b", "n", "o")
        self.expect(201, first, "PUT", STREAM, b"", old)
        self.assertEqual(accepted(first, both), [200, 401])

        hand_over(first, both)
        last = start("c", "n")
        self.assertEqual(accepted(both, last), [200, 200])
        wanted = json.dumps({"path": STREAM})
        links = [both.ask("POST", "/-/links", wanted, JSON | key) for key in (old, new)]
        links = [f"{STREAM}?token={json.loads(it.body)['token']}" for it in links]
        self.assertEqual([last.ask("GET", it).status for it in links], [200, 200])

        hand_over(both, last)
        self.assertEqual(statuses(last), [401, 200])
        self.assertEqual([last.ask("GET", it).status for it in links], [401, 200])
