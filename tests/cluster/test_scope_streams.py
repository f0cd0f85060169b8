"""Scope streams (`--jwt-scope-stream`) with a standby, a failover, a restore and a slow store."""

import json
import secrets

from tests.cluster.nodes import REACHABLE_TIMEOUT, metric, wait_for_log, wait_until
from tests.cluster.uplinks import (
    JSON,
    ClusterTest,
    data,
    events,
    finish,
    producer,
    proxied,
    wait_for_uplinks,
)
from tests.cluster.workload import AUTH, ROOT_KEY
from tests.support.issuer import Issuer

ROOT = {"Authorization": f"Bearer {ROOT_KEY}", **JSON}
LIST = "/demo/scopes.ada"
SCOPE_STREAMS = ("--jwt-scope-stream", "demo/scopes.{sub} demo/teams.{sub}")


class ScopeStreams(ClusterTest):
    def setUp(self):
        super().setUp()
        self.issuer = Issuer(self.folder, "ES256")
        keys = self.folder / "jwks.json"
        keys.write_text(self.issuer.key_set)
        self.jwt = (*AUTH, "--jwt-keys", keys, "--jwt-scope-claim", "none")
        self.flags = (*self.jwt, *SCOPE_STREAMS, "--producer-wait", "1m")

    def prepare(self, node):
        """Shares the streams `a` and `b` with the user in `self.ada`."""
        for name in ("a", "b"):
            self.expect(201, node, "PUT", f"/demo/{name}", b"[]", ROOT)
        rule = {"Stream-Retention": "max-messages=1"}
        self.expect(201, node, "PUT", LIST, b"[]", {**ROOT, **rule})
        self.share(node, "a", "b")
        token = self.issuer.sign({"aud": "headwater", "sub": "ada"})
        self.ada = {"Authorization": f"Bearer {token}", **JSON}

    def share(self, node, *names):
        scopes = [f"demo/{name}:read,append" for name in names]
        self.expect(204, node, "POST", LIST, json.dumps({"scopes": scopes}), ROOT)

    def readable(self, node):
        answers = {name: node.ask("GET", f"/demo/{name}", None, self.ada) for name in ("a", "b")}
        self.assertLessEqual({answer.status for answer in answers.values()}, {200, 403})
        return [name for name, answer in answers.items() if answer.status == 200]

    def test_each_node_sees_an_acknowledged_list_on_a_slow_store(self):
        nodes = self.cluster(*self.flags)
        self.prepare(nodes[0])
        for writer in nodes:
            for names in (["a"], ["b"]):
                self.share(writer, *names)
                for node in nodes:
                    self.assertEqual(self.readable(node), names)
                    # A standby proxies this route.
                    me = json.loads(self.expect(200, node, "GET", "/-/me", None, self.ada).body)
                    self.assertEqual(me["scopes"], [f"demo/{names[0]}:read,append"])
        before = proxied(nodes[1])
        self.expect(204, nodes[1], "POST", "/demo/b", b"1", self.ada)
        self.assertEqual(proxied(nodes[1]), before)
        credential = f"--auth={self.ada['Authorization']}"
        self.tool("whoami", f"--url={nodes[1].url}", credential, says="demo/b:read,append")

    def test_a_removal_ends_only_the_forbidden_requests_at_a_standby(self):
        owner, standby = self.cluster(*self.flags, standbys=1)
        self.prepare(owner)
        removed = self.follow(standby, "/demo/a", headers=self.ada)
        kept = self.follow(standby, "/demo/b", headers=self.ada)
        many = events(self.follow_many(standby, {"a": "now", "b": "now"}, self.ada))
        next(many)
        poll = self.poll(standby, "/demo/a", self.ada)
        held = self.begin(standby, "POST", "/demo/a", b"2", {**self.ada, **producer(1)})
        wait_until("the held append", lambda: metric(owner, "headwater_held_appends") > 0)

        self.share(owner, "b")
        self.assertEqual(list(data(removed)), [])
        self.assertEqual(finish(poll).status, 204)
        self.assert_problem(finish(held), 403, code="FORBIDDEN")
        (entry,) = json.loads(next(many)["data"])["streams"]
        self.assertEqual((entry["stream"], entry["status"]), ("a", 403))
        for name in ("a", "b"):
            self.expect(200, owner, "POST", f"/demo/{name}", b"1", {**ROOT, **producer(0)})
        self.assertEqual(next(data(kept)), "[1]")
        (entry,) = json.loads(next(many)["data"])["streams"]
        self.assertEqual(entry["stream"], "b")
        self.assertEqual(self.expect(200, owner, "GET", "/demo/a", None, ROOT).body, b"[1]")

        self.expect(204, owner, "DELETE", LIST, None, ROOT)
        self.assertEqual(list(data(kept)), [])
        wait_until("the end of all watches", lambda: metric(owner, "headwater_watches") == 0)

    def test_the_rate_of_the_bucket_does_not_delay_a_removal_through_a_standby(self):
        owner, standby = self.cluster(*self.flags, standbys=1, put_seconds=0)
        self.prepare(owner)
        key = json.dumps({"scopes": ["demo/scopes.*:admin", "demo:append"]})
        token = json.loads(self.expect(201, owner, "POST", "/-/keys", key, ROOT).body)["token"]
        backend = {"Authorization": f"Bearer {token}", **JSON}
        names = [f"s{number}" for number in range(300)]
        creates = [{"stream": name, "create": True, "messages": [1]} for name in names]
        self.expect(200, owner, "POST", "/-/append/demo", json.dumps({"appends": creates}), ROOT)
        self.share(owner, *names)
        self.expect(200, owner, "PUT", "/-/limits/demo", '{"max_request_rate":1}', ROOT)
        # This read leaves the bucket with a debt of five minutes.
        read = json.dumps({"streams": dict.fromkeys(names, "-1")})
        self.expect(200, standby, "POST", "/-/read/demo", read, self.ada)
        # A page has fewer streams, and costs less, if storage stands still for 500 ms.
        wait_until(
            "the debt", lambda: standby.ask("POST", "/-/read/demo", read, self.ada).status == 429
        )

        self.expect(200, standby, "HEAD", LIST, None, backend)
        self.expect(204, standby, "POST", LIST, '{"scopes":[]}', backend)
        appends = [{"stream": name, "messages": [1]} for name in ("a", "scopes.ada")]
        body = json.dumps({"appends": appends})
        answer = self.expect(200, standby, "POST", "/-/append/demo", body, backend)
        self.assertEqual([it["status"] for it in json.loads(answer.body)["results"]], [429, 204])

    def test_a_removal_outlasts_a_failover_and_the_new_owner_applies_the_next_one(self):
        owner, standby = self.pair_with_fast_failover(*self.flags)
        self.prepare(owner)
        self.assertEqual(self.readable(standby), ["a", "b"])
        self.share(owner, "b")
        owner.kill()
        wait_until("the failover", lambda: standby.ask("GET", "/-/readyz").status == 200)
        self.assertEqual(self.readable(standby), ["b"])
        owner.start()
        wait_for_uplinks(owner)
        readers = [self.follow(node, "/demo/b", headers=self.ada) for node in (owner, standby)]
        self.share(owner)
        self.assertEqual([list(data(reader)) for reader in readers], [[], []])

    def test_a_restore_has_the_lists_of_its_backup(self):
        node = self.durable("node", *self.flags)
        self.prepare(node)
        self.share(node, "b")
        self.assertEqual(node.stop(), 0)
        self.tool("restore", self.url, "restored")
        self.tool("go-live", "restored")
        restored = self.serve("restored", *self.flags)
        self.assertEqual(self.readable(restored), ["b"])
        self.share(restored, "a")
        self.assertEqual(self.readable(restored), ["a"])

    def test_a_list_that_the_store_does_not_deliver_causes_503(self):
        gateway = self.gateway()
        flags = (*self.flags, "--store-cache-size", "0", "--log-file-size", "64KiB")
        node = self.durable("node", *flags, gateway=gateway)
        self.prepare(node)
        self.expect(204, node, "POST", "/demo/a", json.dumps(secrets.token_hex(1_000_000)), ROOT)
        self.evict(node, 2_000_000, *REACHABLE_TIMEOUT)
        gateway.fault = lambda _method, path: 403 if "/segment/" in path else None
        self.assert_problem(node.ask("POST", "/demo/b", b"1", self.ada), 503)
        gateway.fail_with(None)
        self.expect(204, node, "POST", "/demo/b", b"1", self.ada)

    def test_a_standby_without_the_flag_gets_no_uplink(self):
        self.node("owner", *self.flags)
        wait_for_log(self.node("standby", *self.jwt), "its settings differ")
