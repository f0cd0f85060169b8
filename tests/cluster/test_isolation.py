"""Through a standby, one bucket leaves shared limits to another, and refusals are the owner's."""

import contextlib
import json

from tests.cluster.nodes import wait_until
from tests.cluster.uplinks import JSON, STREAM, TEXT, ClusterTest, proxied, total, wait_for_uplinks
from tests.cluster.workload import AUTH, ROOT_KEY

ROOT = {"Authorization": f"Bearer {ROOT_KEY}"}
QUIET = "/quiet/s"


class Isolation(ClusterTest):
    def two_buckets(self, *flags, headers=None):
        nodes = self.cluster("--store-window", "0", *flags, standbys=1, put_seconds=0)
        self.expect(201, nodes[0], "PUT", "/quiet", None, headers)
        for path in (STREAM, QUIET):
            self.expect(201, nodes[0], "PUT", path, b"x", {**TEXT, **(headers or {})})
        # The standby gets the new bucket before it answers.
        self.expect(200, nodes[1], "HEAD", QUIET, None, headers)
        return nodes

    def flood(self, node, path_of):
        """Opens SSE responses until one is refused. Returns the name of the limit."""
        for number in range(200):
            response = self.begin(node, "GET", path_of(number)).getresponse()
            self.addCleanup(response.close)
            if response.status != 200:
                return json.loads(response.read())["limit_name"]
        self.fail("no reader was refused")

    def test_a_bucket_leaves_watches_to_others(self):
        owner, standby = self.two_buckets("--max-watches", "8")
        for number in range(9):
            self.expect(201, owner, "PUT", f"/demo/{number}", b"x")
        refused = self.flood(standby, lambda number: f"/demo/{number}?offset=now&live=sse")
        self.assertEqual(refused, "max-watches")
        self.follow(standby, QUIET)

    def test_a_read_of_more_streams_than_watches_is_proxied(self):
        _, standby = self.two_buckets("--max-watches", "8")
        appends = [{"stream": f"s{no}", "messages": [1], "create": True} for no in range(9)]
        self.expect(200, standby, "POST", "/-/append/demo", json.dumps({"appends": appends}), JSON)
        before = proxied(standby, "request")
        body = json.dumps({"streams": {it["stream"]: "-1" for it in appends}})
        self.expect(200, standby, "POST", "/-/read/demo?live=long-poll", body, JSON)
        self.assertEqual(proxied(standby, "request"), before + 1)

    def test_a_bucket_leaves_connections_to_the_owner_to_others(self):
        self.two_buckets()
        standby = self.node("small", "--store-window", "0", open_files=400)
        wait_for_uplinks(standby)
        refused = self.flood(standby, lambda _: "/-/changes/demo?live=sse")
        self.assertEqual(refused, "ulimit -n")
        self.accepted(self.begin(standby, "GET", "/-/changes/quiet?live=sse"))

    def test_idle_connections_of_proxied_requests_leave_connections_to_others(self):
        _, standby = self.two_buckets("--max-connections", "48")
        for _ in range(48):
            connection = standby.connect()
            self.addCleanup(connection.close)
            if (answer := standby.ask("GET", "/demo/streams", connection=connection)).status != 200:
                break
        self.assert_problem(answer, 503, limit_name="max-connections")
        self.expect(200, standby, "GET", "/quiet/streams")

    def test_slow_uploads_leave_body_memory_to_others(self):
        # The standby serves the short bodies itself, and proxies the long ones.
        owner, standby = self.two_buckets("--max-body-memory", "9MiB")
        for node, size, count in [(standby, 1 << 19, 20), (owner, 3 << 19, 8)]:
            with contextlib.ExitStack() as uploads:
                before = total(node, "headwater_limits_refused_total")
                for _ in range(count):
                    upload = uploads.enter_context(contextlib.closing(standby.connect()))
                    with contextlib.suppress(OSError):
                        headers = {**TEXT, "Content-Length": str(size)}
                        upload.request("POST", STREAM, b"x" * (size - 1), headers)
                wait_until(
                    "a refusal",
                    lambda at=node, was=before: total(at, "headwater_limits_refused_total") > was,
                )
                self.expect(204, standby, "POST", QUIET, b"x" * size, TEXT)

    def test_only_permitted_appends_and_streams_with_messages_count_in_the_rate(self):
        _, standby = self.two_buckets(*AUTH, headers=ROOT)

        def post(status, path, headers, method="POST", **body):
            answer = self.expect(status, standby, method, path, json.dumps(body), JSON | headers)
            return json.loads(answer.body)

        def key(scope):
            return {
                "Authorization": "Bearer " + post(201, "/-/keys", ROOT, scopes=[scope])["token"]
            }

        wide, narrow = key("demo:read,append,create"), key("demo/s0:append,create")
        appends = [{"stream": f"s{no}", "messages": [1], "create": True} for no in range(50)]
        post(200, "/-/limits/demo", ROOT, "PUT", max_request_rate=1, max_request_burst=5)
        post(200, "/-/append/demo", ROOT, appends=appends, atomic=True)
        for _ in range(6):
            post(200, "/-/append/demo", narrow, appends=appends[1:])
        post(200, "/-/append/demo", narrow, appends=appends)
        post(200, "/-/read/demo", wide, streams={it["stream"]: "now" for it in appends})
        refusal = post(413, "/-/append/demo", wide, appends=appends[:6], atomic=True)
        self.assertEqual(refusal["limit_name"], "max_request_burst")
        wait_until("the limit", lambda: standby.ask("HEAD", STREAM, None, wide).status == 429)
        self.expect(204, standby, "DELETE", STREAM, None, ROOT)

    def test_an_early_refusal_of_the_owner_reaches_the_client(self):
        flags = ("--max-append-size", "64KiB", "--max-snapshot-size", "64KiB")
        _, standby = self.cluster(*flags, standbys=1, put_seconds=0)
        self.expect(201, standby, "PUT", STREAM, b"x", TEXT)
        body = b"x" * (4 << 20)
        for _ in range(60):
            with contextlib.closing(standby.connect()) as connection:
                with contextlib.suppress(OSError):
                    connection.request("POST", STREAM, body, TEXT)
                self.assertEqual(connection.getresponse().status, 413)
