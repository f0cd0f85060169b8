"""Signed-in users who share a bucket, on the owner and through a standby."""

import json
import re
import time

from tests.cluster.nodes import wait_for_log, wait_until
from tests.cluster.uplinks import JSON, ClusterTest, proxied, served
from tests.cluster.workload import AUTH, ROOT_KEY
from tests.support.issuer import Issuer

ROOT = {"Authorization": f"Bearer {ROOT_KEY}"}
TEMPLATE = ("--jwt-scope", "demo/{sub}.*:read,create,append")


class Users(ClusterTest):
    def start(self, *flags, claim=("--jwt-scope-claim", "none")):
        """The owner and a standby, with the streams `ada.chat` and `bob.chat`."""
        self.issuer = Issuer(self.folder, "ES256")
        keys = self.folder / "jwks.json"
        keys.write_text(self.issuer.key_set)
        flags = (*AUTH, "--jwt-keys", keys, *claim, *TEMPLATE, *flags)
        nodes = self.cluster(*flags, standbys=1, put_seconds=0)
        for user in ("ada", "bob"):
            self.expect(201, nodes[0], "PUT", f"/demo/{user}.chat", b"[]", {**JSON, **ROOT})
        return nodes

    def signed_in(self, user, **claims):
        token = self.issuer.sign({"aud": "headwater", "sub": user, **claims})
        return {"Authorization": f"Bearer {token}", **JSON}

    def limit_bucket(self, node, **limits):
        self.expect(200, node, "PUT", "/-/limits/demo", json.dumps(limits), {**JSON, **ROOT})

    def append_many(self, node, user, count):
        appends = [{"stream": f"{user}.chat", "messages": [1]}] * count
        body = json.dumps({"appends": appends})
        answer = self.expect(200, node, "POST", "/-/append/demo", body, self.signed_in(user))
        return [result["status"] for result in json.loads(answer.body)["results"]]

    def test_a_running_cluster_drops_a_scope_claim_node_by_node(self):
        owner, standby = self.start(claim=("--jwt-scope-claim", "scope"))
        intruder = self.signed_in("eve", scope="*:admin")
        self.expect(200, standby, "GET", "/demo/ada.chat", None, intruder)
        for restarted, other in [(standby, owner), (owner, standby)]:
            self.assertEqual(restarted.stop(), 0)
            self.assertEqual(self.append_many(other, "ada", 1), [204])
            restarted.flags = ["none" if flag == "scope" else flag for flag in restarted.flags]
            restarted.start()
            wait_until(
                "readiness", lambda it=restarted: it.ask("GET", "/-/readyz?role=any").status == 200
            )
            self.assertEqual(self.append_many(restarted, "ada", 1), [204])
        for node in (owner, standby):
            self.expect(403, node, "GET", "/demo/ada.chat", None, intruder)

    def test_a_standby_refuses_a_close_without_create_with_and_without_an_uplink(self):
        shared = ("--jwt-scope", "demo/ada.chat:read,append")
        owner, standby = self.start(*shared)
        close = {"Stream-Closed": "true"}
        many = json.dumps({"appends": [{"stream": "ada.chat", "close": True}], "atomic": True})

        def assert_bob_cannot_close():
            bob = self.signed_in("bob")
            self.expect(403, standby, "POST", "/demo/ada.chat", None, bob | close)
            self.expect(403, standby, "POST", "/-/append/demo", many, bob)
            self.expect(204, standby, "POST", "/demo/ada.chat", b"1", bob)

        assert_bob_cannot_close()
        self.assertEqual(proxied(standby), 0)

        self.assertEqual(standby.stop(), 0)
        standby.flags = [*standby.flags, "--sse-keep-alive=7s"]
        standby.start()
        wait_for_log(standby, "its settings differ: sse-keep-alive")
        assert_bob_cannot_close()
        self.expect(204, standby, "POST", "/demo/ada.chat", None, self.signed_in("ada") | close)
        self.expect(409, owner, "POST", "/demo/ada.chat", b"1", self.signed_in("bob"))

    def test_a_user_has_one_rate_on_all_nodes_and_leaves_the_rest_to_others(self):
        owner, standby = self.start("--max-user-rate", "2", "--access-log")
        self.limit_bucket(owner, max_request_rate=2, max_request_burst=10)
        bob = self.signed_in("bob")
        began = time.monotonic()
        # The standby serves a read itself, and proxies a listing.
        requests = [(owner, "/demo/bob.chat"), (standby, "/demo/bob.chat")]
        requests += [(standby, "/demo/streams?prefix=bob.")]
        answers = [node.ask("GET", path, None, bob) for node, path in requests * 20]
        refusals = [answer for answer in answers if answer.status != 200]
        self.assertLessEqual(len(answers) - len(refusals), 2 + 2 * (time.monotonic() - began))
        for refusal in refusals:
            self.assert_problem(refusal, 429, limit_name="max-user-rate")
        self.assertEqual(self.append_many(standby, "ada", 30)[::29], [204, 429])
        self.expect(403, standby, "GET", "/demo/ada.chat", None, self.signed_in("eve"))
        self.assertGreater(min(served(standby), proxied(standby)), 0)
        for status, user in ((429, "bob"), (403, "eve")):
            line = re.compile(rf"status\W+{status}\b.*subject\W+{user}\b")
            wait_until(f"the line of {user}", lambda line=line: line.search(standby.log()))

    def test_a_user_has_a_limit_of_live_readers_on_each_node(self):
        nodes = self.start("--max-user-readers", "1")
        self.limit_bucket(nodes[0], max_live_readers=4)
        ada, bob = self.signed_in("ada"), self.signed_in("bob")
        for node in reversed(nodes):
            self.follow(node, "/demo/bob.chat", headers=bob)
            for path in ("/demo/bob.chat?offset=now&", "/-/changes/demo?prefix=bob.&"):
                refusal = node.ask("GET", f"{path}live=sse", None, bob)
                self.assert_problem(refusal, 429, limit_name="max-user-readers")
            self.follow(node, "/demo/ada.chat", headers=ada)

    def test_scopes_of_a_token_open_nothing_and_shared_appends_count_among_the_busiest(self):
        _, standby = self.start()
        bob = self.signed_in("bob", scope="demo:read *:admin")
        for path in ("/demo/ada.chat", "/demo/streams"):
            self.expect(403, standby, "GET", path, None, bob)
        self.assertEqual(self.append_many(standby, "bob", 20), [204] * 20)
        top = json.loads(self.expect(200, standby, "GET", "/-/top", None, ROOT).body)
        busiest = top["streams"][0]
        self.assertEqual((busiest["stream"], busiest["requests"]), ("demo/bob.chat", 21))

    def test_no_rate_limits_the_operator_in_a_bucket_with_its_own_rate(self):
        owner, standby = self.start("--max-request-rate", "1", "--max-request-burst", "10")
        self.limit_bucket(owner, max_request_rate=1, max_request_burst=2)
        many = json.dumps({"appends": [{"stream": "ada.chat", "messages": [1]}] * 20})
        for node in (standby, owner):
            for _ in range(20):
                self.expect(204, node, "POST", "/demo/ada.chat", b"1", {**JSON, **ROOT})
            answer = self.expect(200, node, "POST", "/-/append/demo", many, {**JSON, **ROOT})
            results = json.loads(answer.body)["results"]
            self.assertEqual([result["status"] for result in results], [204] * 20)
        self.assertEqual(self.append_many(standby, "bob", 2), [204, 204])

    def test_a_standby_with_another_rate_of_users_gets_no_uplink(self):
        self.node("owner")
        wait_for_log(self.node("standby", "--max-user-rate", "2"), "its settings differ")
