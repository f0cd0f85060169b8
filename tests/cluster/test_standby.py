"""A standby as a server: what it answers itself, what it passes on, and its promotion."""

import concurrent.futures
import gzip
import http.client
import http.server
import json
import os
import pathlib
import shutil
import signal
import socket
import ssl
import subprocess
import threading
import unittest.mock

from tests.cluster.gateway import CUT
from tests.cluster.nodes import (
    GUARD_SECONDS,
    StoreTest,
    find_owner,
    hide_heartbeats,
    is_ready,
    metric,
    pause,
    read_all,
    readiness,
    wait_until,
)
from tests.cluster.uplinks import live_readers, wait_for_uplinks
from tests.support.certificates import make_certificate
from tests.support.server import BINARY, Answer, free_port

MIB = 1 << 20
STREAM = "/demo/s"
TEXT = {"Content-Type": "text/plain"}
ORIGIN = {"Origin": "https://page.localhost"}
#: Unless a test sets it, only a released store is taken over.
NO_FAILOVER = {"HEADWATER_TAKEOVER_AFTER": "1h"}
LONG_HOLD = ("--store-timeout", "1m")
#: With a setting that differs from the owner's, a standby gets no uplink and proxies everything.
NO_UPLINK = {"HEADWATER_MAX_REQUEST_RATE": "1000000"}


def read_until(response, text):
    while text not in (line := response.readline()):
        assert line, f"the response has ended before {text}"


class StandbyTest(StoreTest):
    def node(self, name, *flags, uplink=True, **options):
        environment = NO_FAILOVER if uplink else NO_FAILOVER | NO_UPLINK
        return self.durable(name, *flags, environment=environment, **options)

    def hasty(self, name, *flags, **options):
        """A standby that soon gives up on the owner. So would its first start on a slow store."""
        self.node(name, *flags, **options).kill()
        return self.node(name, *flags, "--store-timeout", "300ms", **options)

    def pair(self, *flags, uplink=True):
        """An owner with an empty stream, and a standby."""
        owner = self.node("a", *flags)
        self.assertEqual(owner.ask("PUT", STREAM, b"").status, 201)
        return owner, self.node("b", *flags, uplink=uplink)

    def begin(self, node, method, path, headers=None, body=None):
        """The connection of a request whose head and `body` are sent."""
        connection = node.connect()
        self.addCleanup(connection.close)
        connection.putrequest(method, path)
        for name, value in {**TEXT, **(headers or {})}.items():
            connection.putheader(name, value)
        connection.endheaders(body)
        return connection

    def live_reads(self, node, owner):
        """An SSE response and the connection of a long-poll, both waiting at the owner."""
        events = self.begin(node, "GET", f"{STREAM}?offset=now&live=sse").getresponse()
        self.addCleanup(events.close)
        tail = node.ask("HEAD", STREAM)["stream-next-offset"]
        poll = self.begin(node, "GET", f"{STREAM}?offset={tail}&live=long-poll")
        wait_until("both wait", lambda: live_readers(owner) == 2)
        return events, poll

    def run_tool(self, command, **options):
        options = {"cwd": self.folder, "timeout": GUARD_SECONDS, **options}
        return subprocess.run(command.split(), capture_output=True, check=True, **options).stdout

    def assert_unavailable(self, answer, effect, detail):
        self.assertEqual((answer.status, answer["retry-after"]), (503, "1"), answer.body)
        self.assertEqual(answer["access-control-allow-origin"], "*")
        problem = json.loads(answer.body)
        self.assertEqual((problem["code"], problem["effect"]), ("UNAVAILABLE", effect))
        self.assertIn(detail, problem["detail"])

    def wait_for_reason(self, detail, node, method, body=None):
        """A standby gives the reason of its last attempt to reach the owner, which may be old."""

        def has_reason():
            answer = node.ask(method, STREAM, body)
            self.assert_unavailable(answer, "not-applied", "")
            return detail in json.loads(answer.body)["detail"]

        wait_until(detail, has_reason)

    def assert_start_fails(self, flags, message):
        listen = () if "--listen" in flags else ("--listen", "127.0.0.1:0")
        gateway = self.gateway()
        ended = self.headwater("serve", "--durable-in", self.url, *listen, *flags, gateway=gateway)
        self.assertNotEqual(ended.returncode, 0)
        self.assertIn(message, ended.stderr)
        self.assertEqual(gateway.requests, [])


class OwnAnswers(StandbyTest):
    def test_health_and_metrics(self):
        owner, standby = self.pair()
        self.assertEqual(standby.ask("GET", "/-/healthz").status, 200)
        self.assertEqual(standby.ask("GET", "/-/readyz").status, 503)
        wait_until("the preparation", lambda: readiness(standby)["prepared"])
        own = {"status": "standby", "recovered": False, "epoch": 1, "prepared": True}
        own["owner"] = f"http://127.0.0.1:{owner.port}"
        self.assertEqual(readiness(standby), {**readiness(owner), **own})
        self.assertEqual(metric(standby, "headwater_cluster_owner"), 0)
        self.assertEqual(metric(standby, "headwater_cluster_epoch"), 1)
        self.assertGreater(metric(standby, 'headwater_store_requests_total{operation="get"}'), 0)
        text = standby.ask("GET", "/-/metrics").body.decode()
        self.assertIn("headwater_build_info", text)
        self.assertNotRegex(text, "headwater_(disk|streams)")

    def test_readiness_by_role(self):
        def statuses(node):
            queries = ("", "?role=any", "?role=standby", "?role=leader")
            return [node.ask("GET", "/-/readyz" + query).status for query in queries]

        owner, standby = self.pair("--shutdown-delay", "1h")
        wait_until("contact", lambda: statuses(standby) == [503, 200, 200, 400])
        self.assertEqual(statuses(owner), [200, 200, 503, 400])
        self.assertEqual(readiness(owner, "?role=standby")["status"], "owner")
        self.assertIn("any or standby", readiness(owner, "?role=")["detail"])

        standby.terminate()
        wait_until("the delay", lambda: readiness(standby, "?role=any")["status"] == "draining")
        self.assertEqual(standby.ask("GET", STREAM).status, 200)

        other = self.node("c")
        wait_until("contact", lambda: statuses(other)[1] == 200)
        owner.kill()
        self.assertEqual(statuses(other), [503, 200, 200, 400])
        late = self.node("d")
        self.assertEqual(statuses(late), [503, 503, 503, 400])
        self.assertEqual(readiness(late, "?role=any")["status"], "owner_unreachable")

    def test_api_keys_work_before_and_after_the_promotion(self):
        def bearer(token):
            return {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}

        def scrape(headers):
            answer = standby.ask("GET", "/-/metrics", headers=headers)
            return answer.status, b"headwater_cluster_owner 0" in answer.body

        def new_key(scope):
            wanted = json.dumps({"scopes": [scope]})
            answer = standby.ask("POST", "/-/keys", wanted, bearer(root))
            self.assertEqual(answer.status, 201, answer.body)
            return bearer(json.loads(answer.body)["token"])

        root = "k" * 32
        owner, standby = (self.node(name, "--auth", "--root-key", root) for name in "ab")
        admin, reader = new_key("*:admin"), new_key("demo:read")
        self.assertEqual([scrape(it) for it in (admin, bearer(root))], [(200, True)] * 2)
        refused = [scrape(it) for it in (reader, bearer("wrong"), {})]
        self.assertEqual(refused, [(403, False), (401, False), (401, False)])
        owner.stop()
        wait_until("promoted", lambda: is_ready(standby))
        self.assertEqual(scrape(admin), (200, False))
        self.assertEqual(standby.ask("GET", "/demo/streams", headers=reader).status, 200)

    def test_redirect(self):
        owner, standby = self.pair("--redirect")
        target, headers = "/demo/a%20b?x=%2F", {"Content-Length": MIB, **ORIGIN}
        answer = Answer(self.begin(standby, "POST", target, headers).getresponse())
        self.assertEqual((answer.status, answer["access-control-allow-origin"]), (307, "*"))
        self.assertEqual(answer["location"], f"http://127.0.0.1:{owner.port}{target}")
        self.assertEqual(standby.ask("OPTIONS", STREAM, headers=ORIGIN).status, 204)
        append = [BINARY, "append", "demo/s", "--url", f"http://127.0.0.1:{standby.port}"]
        for body in (b"x", b"x" * MIB):
            subprocess.run(append, input=body, stdout=subprocess.DEVNULL, check=True)
        self.assertEqual(int(owner.ask("HEAD", STREAM)["stream-next-offset"]), MIB + 1)
        owner.stop()
        wait_until("promoted", lambda: is_ready(standby))
        self.assertEqual(standby.ask("POST", STREAM, b"x").status, 204)


class Forwarding(StandbyTest):
    def test_responses_are_those_of_the_owner_over_one_connection(self):
        owner, standby = self.pair(uplink=False)
        text = os.urandom(MIB // 8).hex().encode()
        self.assertEqual(standby.ask("POST", STREAM, iter([text[:9], text[9:]])).status, 204)
        direct, passed_on = owner.connect(), standby.connect()
        self.addCleanup(direct.close)
        self.addCleanup(passed_on.close)
        cached = {"If-None-Match": owner.ask("GET", STREAM, connection=direct)["etag"]}

        def compare_and_count_connections():
            accepted = metric(owner, "headwater_connections_accepted_total")
            for method, path, headers in 2 * [
                ("GET", STREAM, ORIGIN),
                ("GET", STREAM, cached),
                ("HEAD", STREAM, {}),
                ("HEAD", "/-/version", {}),
                ("GET", "/demo/none", {}),
                ("PATCH", STREAM, {}),
                ("GET", STREAM, {"Accept-Encoding": "gzip"}),
                ("GET", STREAM, {"Accept-Encoding": "gzip", "Via": "1.1 proxy"}),
            ]:
                one = owner.ask(method, path, None, headers, direct)
                other = standby.ask(method, path, None, headers, passed_on)
                del one.headers["date"], other.headers["date"]
                self.assertEqual(vars(one), vars(other))
            self.assertEqual(gzip.decompress(other.body), text)
            return metric(owner, "headwater_connections_accepted_total") - accepted

        # One is that of the metrics. Timers open others, for uplinks and for checks of the owner.
        wait_until("no connection for a request", lambda: compare_and_count_connections() <= 2)

        curl = f"curl -sf --noproxy * --http2-prior-knowledge 127.0.0.1:{standby.port}{STREAM}"
        upload = "-X POST -T - -H Content-Type:text/plain -H Expect:100-continue"
        self.run_tool(f"{curl} {upload}", input=text * 3)
        self.assertEqual(self.run_tool(curl), text * 4)

    def test_the_owner_learns_the_client_and_no_claims_of_it(self):
        hosts = "--allowed-hosts=localhost,public.test,proxy.test"
        owner, standby = self.pair("--access-log", "--trusted-proxies", "127.0.0.1", hosts)
        headers = {"Host": "public.test", "X-Forwarded-For": "192.0.2.1"}
        headers |= {"X-Forwarded-Proto": "https", "X-Forwarded-Host": "proxy.test"}
        headers |= {"Connection": "stream-closed, host", "Stream-Closed": "true"}
        for source, client, base in [
            ("127.0.0.2", "127.0.0.2", "http://public.test"),
            ("127.0.0.1", "192.0.2.1", "https://proxy.test"),
        ]:
            connection, path = standby.connect(), f"/demo/{source[-1]}"
            self.addCleanup(connection.close)
            connection.source_address = (source, 0)
            answer = standby.ask("PUT", path, b"", headers, connection)
            self.assertEqual((answer["location"], answer["stream-closed"]), (base + path, None))
            wait_until("logged", lambda client=client: client in owner.log())

    def test_live_reads_get_data_and_end_with_their_client_or_the_standby(self):
        owner, standby = self.pair(
            *("--long-poll-timeout", "1h", "--sse-max-duration", "1h", "--sse-keep-alive", "1h"),
            *("--drain-timeout", "1h", "--shutdown-delay", "1h"),
            uplink=False,
        )
        for reader in self.live_reads(standby, owner):
            reader.close()
        wait_until("the owner has no readers", lambda: live_readers(owner) == 0)

        events, poll = self.live_reads(standby, owner)
        owner.ask("POST", STREAM, b"news")
        read_until(events, b"news")
        self.assertEqual(poll.getresponse().read(), b"news")
        events.close()
        wait_until("the owner has no readers", lambda: live_readers(owner) == 0)

    def test_the_change_feed_keeps_its_filter(self):
        owner, standby = self.pair("--long-poll-timeout", "5m")
        wait_for_uplinks(standby)

        def assign(user):
            attrs, json_type = json.dumps({"for": user}), {"Content-Type": "application/json"}
            self.assertEqual(standby.ask("PUT", f"{STREAM}/attrs", attrs, json_type).status, 204)

        assign("ada")
        standby.ask("PUT", "/demo/other", b"")
        feed = "/-/changes/demo?attr=for=ada"
        first = json.loads(standby.ask("GET", feed).body)
        self.assertEqual([entry["stream_id"] for entry in first["streams"]], ["s"])
        self.assertEqual(standby.ask("GET", f"{feed}&attr=for=bob").status, 400)
        later = f"{feed}&after={first['next']}"
        poll = self.begin(standby, "GET", f"{later}&live=long-poll")
        events = self.begin(standby, "GET", f"{later}&live=sse").getresponse()
        wait_until("both wait", lambda: live_readers(owner) == 2)
        standby.ask("POST", "/demo/other", b"x")
        assign("bob")
        left = [{"status": "Unmatched", "stream_id": "s"}]
        changes = json.load(poll.getresponse())
        self.assertEqual((changes["attr"], changes["streams"]), ("for=ada", left))
        read_until(events, json.dumps(left, separators=(",", ":")).encode())

    def test_a_stop_ends_each_kind_of_proxied_live_read_in_order(self):
        owner, standby = self.pair(*LONG_HOLD, "--long-poll-timeout", "5m", uplink=False)
        tail = owner.ask("POST", STREAM, b"a line\n" * 9999)["stream-next-offset"]
        many = json.dumps({"streams": {"s": tail}}).encode()
        of_many = {"Content-Type": "application/json", "Content-Length": len(many)}

        def begin_all(live):
            return [
                self.begin(standby, "GET", f"{STREAM}?offset={tail}&live={live}"),
                self.begin(standby, "GET", f"/-/changes/demo?after=now&live={live}"),
                self.begin(standby, "POST", f"/-/read/demo?live={live}", of_many, many),
            ]

        polls, followers = begin_all("long-poll"), begin_all("sse")
        only_gzip = {"Accept-Encoding": "gzip, identity;q=0"}
        compressed = standby.connect()
        self.addCleanup(compressed.close)
        compressed.request("GET", f"{STREAM}?offset=-1&live=sse", headers=only_gzip)
        wait_until("all wait", lambda: live_readers(owner) == 7)
        self.assertEqual(standby.stop(), 0)

        answers = [Answer(poll.getresponse()) for poll in polls]
        self.assertEqual([answer.status for answer in answers], [204, 200, 200])
        self.assertEqual(answers[0]["stream-next-offset"], tail)
        self.assertEqual(json.loads(answers[1].body)["streams"], [])
        self.assertEqual([answer["preference-applied"] for answer in answers], [None] * 3)
        for follower in followers:
            self.assertTrue(follower.getresponse().read().endswith(b"\n\n"))
        self.assertEqual(Answer(compressed.getresponse())["content-encoding"], "gzip")

    def test_uploads_that_are_refused_expected_or_cut_short(self):
        owner, standby = self.pair("--max-append-size", "1MiB")
        self.check_uploads(standby)
        self.check_uploads(self.node("c", uplink=False))
        self.assertEqual(read_all(owner, STREAM), b"okok")

    def check_uploads(self, standby):
        too_long, expect = {"Content-Length": 8 * MIB}, {"Expect": "100-continue"}
        self.assertEqual(standby.ask("POST", STREAM, b"x" * 8 * MIB).status, 413)
        for headers in (too_long, too_long | expect):
            self.assertIn(b" 413 ", self.begin(standby, "POST", STREAM, headers).sock.recv(99))

        cut = self.begin(standby, "POST", STREAM, {"Transfer-Encoding": "chunked"}, b"1\r\nx\r\n")
        cut.sock.shutdown(socket.SHUT_WR)
        self.assertEqual(Answer(cut.getresponse()).status, 400)

        upload = self.begin(standby, "POST", STREAM, {"Content-Length": 2, **expect})
        self.assertIn(b" 100 ", upload.sock.recv(99))
        upload.send(b"ok")
        self.assertEqual(upload.getresponse().status, 204)

    def test_a_large_snapshot_takes_little_memory_and_is_whole_or_broken(self):
        owner, standby = self.pair(*LONG_HOLD)
        path = f"{STREAM}/snapshot/{standby.ask('POST', STREAM, b'x')['stream-next-offset']}"
        before, snapshot = standby.memory_peak(), os.urandom(MIB) * 128
        self.assertEqual(standby.ask("PUT", path, snapshot).status, 204)
        unread = self.begin(standby, "GET", path).getresponse()
        self.assertTrue(standby.ask("GET", path).body == snapshot)
        self.assertLess(standby.memory_peak() - before, 16 * MIB)
        owner.kill()
        self.assertRaises(http.client.IncompleteRead, unread.read)

    def test_an_owner_that_is_gone_and_no_loops(self):
        port = free_port()
        self.node("a", "--advertise-url", f"http://127.0.0.1:{port}").kill()
        other = self.hasty("b")
        self.assert_unavailable(other.ask("PUT", STREAM, b"x"), "not-applied", "cannot connect")
        same_url = self.hasty("c", port=port)
        self.wait_for_reason("this node's", same_url, "GET")
        self.wait_for_reason("is not the owner", other, "GET")
        looped = other.ask("GET", STREAM, headers={"Via": "1.1 headwater-standby"})
        self.assert_unavailable(looped, "not-applied", "leads to a standby")


class Peer(http.server.BaseHTTPRequestHandler):
    """It answers writes from `server.script`, and names no epoch unless `server.is_owner`."""

    protocol_version = "HTTP/1.1"

    def respond(self, status, value=None):
        body = b"" if value is None else json.dumps(value).encode()
        self.send_response_only(status)
        self.send_header("Content-Length", len(body))
        if self.command == "OPTIONS" and self.server.is_owner:
            self.send_header("Headwater-Epoch", 1)
        if self.command == "PUT" and not self.server.is_owner:
            self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write(body)

    def do_OPTIONS(self):
        self.server.checks += 1
        self.respond(204)

    def do_GET(self):
        self.respond(200, {"recovered": self.server.is_owner})

    def do_POST(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        while self.headers["Transfer-Encoding"]:
            chunk = self.rfile.read(int(self.rfile.readline(), 16) + 2)[:-2]
            body += chunk
            if not chunk:
                break
        self.server.bodies.append(body)
        self.server.is_owner = body != b"once"
        self.respond(*self.server.script.pop(0))

    do_PUT = do_POST


class Identity(StandbyTest):
    def test_restarts_of_the_owner_fail_no_write_and_repeat_none(self):
        flags, stopped = (*LONG_HOLD, "--shutdown-delay", "0s"), threading.Event()
        flags += ("--store-window", "0")
        # Their settings differ, whichever is the owner. So each write is proxied.
        nodes = [self.node(name, *flags, port=free_port(), uplink=name == "a") for name in "ab"]
        nodes[0].ask("PUT", STREAM, b"")

        def write(node, name):
            lines = []
            while not stopped.is_set():
                lines.append(b"%s %d\n" % (name, len(lines)))
                answer = node.ask("POST", STREAM, lines[-1])
                self.assertEqual(answer.status, 204, answer.body)
            return lines

        written = []
        for turn in range(3):
            owner = find_owner(nodes)
            (standby,) = set(nodes) - {owner}
            with concurrent.futures.ThreadPoolExecutor() as pool:
                stopped.clear()
                writers = [pool.submit(write, standby, b"%d.%d" % (turn, no)) for no in range(4)]
                try:
                    size = len(b"".join(written)) + 100
                    wait_until("writes", lambda n=owner, at=size: len(read_all(n, STREAM)) > at)
                    self.assertEqual(owner.stop(), 0)
                    owner.start()
                    wait_until("an owner", lambda: any(map(is_ready, nodes)))
                finally:
                    stopped.set()
            written += [line for writer in writers for line in writer.result()]
        self.assertCountEqual(read_all(nodes[0], STREAM).splitlines(keepends=True), written)

    def test_another_server_at_the_address_of_the_owner_gets_no_request(self):
        owner = self.node("a", "--access-log", port=free_port())
        redirecting = self.hasty("b", "--redirect")
        wait_until("its first check", lambda: "OPTIONS" in owner.log())
        standby = self.hasty("c")
        self.assertEqual(standby.ask("PUT", STREAM).status, 201)
        owner.kill()
        for name, flags in [("alone", ()), ("cluster", ("--durable-in", self.url + "-other"))]:
            stranger = self.serve(name, *flags, port=owner.port)
            for node, method in [(standby, "PUT"), (standby, "GET"), (redirecting, "PUT")]:
                self.wait_for_reason("not the owner", node, method)
            self.assertEqual(stranger.ask("GET", STREAM).status, 404)
            stranger.kill()

    def test_a_draining_owner_answers_on_an_idle_connection_of_a_standby(self):
        owner = self.node("a")
        standby = self.begin(owner, "OPTIONS", "/", {"Headwater-Store": "0"})
        client = self.begin(owner, "OPTIONS", "/")
        epochs = [Answer(it.getresponse())["headwater-epoch"] for it in (standby, client)]
        self.assertEqual(epochs, ["0", None])
        owner.terminate()
        self.assertRegex(standby.sock.recv(999), rb'(?s)^HTTP/1.1 503 .*"effect":"not-applied"')
        self.assertEqual(client.sock.recv(999), b"")

    def test_only_a_write_that_was_not_applied_is_sent_again(self):
        peer = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Peer)
        peer.is_owner, peer.bodies, peer.checks, peer.block_on_close = False, [], 0, False
        threading.Thread(target=peer.serve_forever, args=[0.05], daemon=True).start()
        self.addCleanup(peer.server_close)
        self.addCleanup(peer.shutdown)
        url = f"http://127.0.0.1:{peer.server_port}"
        self.node("a", "--insecure-peers", "--advertise-url", url).kill()
        hasty, standby = self.hasty("b"), self.node("c", *LONG_HOLD)
        self.wait_for_reason("not the owner", hasty, "POST", b"x")
        self.assertEqual(peer.bodies, [])

        peer.is_owner = True
        without_files = self.node("e", *LONG_HOLD, "--forward-moved=false")
        for node, code, effect, size, status, attempts in [
            (standby, "UNAVAILABLE", "not-applied", 0, 204, 2),
            (standby, "UNAVAILABLE", "not-applied", 5 * MIB, 204, 2),
            (without_files, "UNAVAILABLE", "not-applied", MIB, 204, 2),
            (without_files, "UNAVAILABLE", "not-applied", 5 * MIB, 503, 1),
            (standby, "UNAVAILABLE", "unknown", 1, 503, 1),
            (standby, "OVERLOADED", "not-applied", 1, 503, 1),
        ]:
            peer.script = [(503, {"code": code, "effect": effect, "title": ""}), (204,)]
            peer.bodies, body = [], os.urandom(size)
            self.assertEqual(node.ask("POST", STREAM, body).status, status, (code, effect, size))
            self.assertTrue(peer.bodies == [body] * attempts, (code, effect, size))
        without_files.kill()

        declined = (503, {"code": "UNAVAILABLE", "effect": "not-applied", "title": ""})
        peer.script, peer.bodies = [declined, declined, (204,)] * 2, []
        self.assertEqual(standby.ask("POST", STREAM, iter([b"a", b"b"])).status, 204)
        curl = f"curl -sf --noproxy * --http2-prior-knowledge 127.0.0.1:{standby.port}{STREAM}"
        self.run_tool(f"{curl} -d ab")
        self.assertEqual(peer.bodies, [b"ab"] * 6)

        # A failover during an attempt would leave its effect unknown, so the claim waits.
        peer.script, gateway = [declined], self.gateway()
        gateway.fault = lambda verb, path: (
            503 if verb == "PUT" and "/manifest/" in path else hide_heartbeats(verb, path)
        )
        hasty.kill()
        standby.kill()
        taker = self.node("d", *LONG_HOLD, "--takeover-after", "1s", gateway=gateway)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            answer = pool.submit(taker.ask, "PUT", STREAM, b"once")
            wait_until("the declined attempt", lambda: not peer.script)
            checks = peer.checks
            wait_until("the next attempts", lambda: peer.checks > checks + 1)
            gateway.fault = hide_heartbeats
            self.assertEqual(answer.result().status, 201)
        self.assertEqual((peer.bodies[-1], read_all(taker, STREAM)), (b"once", b"once"))


class Limits(StandbyTest):
    def follow(self, node):
        """Opens live reads until one is refused. Returns them, and the refusal."""
        paths = [f"{STREAM}?offset=now&live=sse", "/-/changes/demo?after=now&live=sse"]
        readers = []
        for no in range(200):
            response = self.begin(node, "GET", paths[no % 2]).getresponse()
            self.addCleanup(response.close)
            if response.status != 200:
                return readers, json.loads(response.read())
            readers.append(response)
        self.fail("no reader was refused")

    def test_live_readers_leave_connections_for_other_requests(self):
        self.node("a").ask("PUT", STREAM, b"")
        with_uplinks = self.node("d", open_files=400)
        wait_for_uplinks(with_uplinks)
        for standby, setting in [
            (self.node("b", open_files=400, uplink=False), "ulimit -n"),
            (self.node("c", "--max-connections", "16", uplink=False), "max-live-readers"),
            (with_uplinks, "max-live-readers"),
        ]:
            readers, refusal = self.follow(standby)
            self.assertEqual((refusal["code"], refusal["limit_name"]), ("OVERLOADED", setting))
            self.assertEqual(refusal["limit"], len(readers))
            poll = f"{STREAM}?offset=-1&live=long-poll"
            self.assertEqual(standby.ask("GET", poll).status, 503)
            self.assertEqual(standby.ask("POST", STREAM, b"x").status, 204)
            self.assertEqual(standby.ask("GET", STREAM).status, 200)
            readers[0].close()
            wait_until("room", lambda node=standby, path=poll: node.ask("GET", path).status == 200)


class Restart(StandbyTest):
    def replace(self, owner, name):
        """Pauses `owner`, and returns its successor."""
        pause(owner)
        successor = self.node(name, "--takeover-after", "1s", gateway=self.without_heartbeats())
        wait_until("the failover", lambda: is_ready(successor))
        return successor

    def test_a_replaced_owner_becomes_a_standby_after_an_upgrade_of_its_file(self):
        program = self.folder / "headwater"
        shutil.copy(BINARY, program)
        with unittest.mock.patch("tests.support.server.BINARY", str(program)):
            owner = self.node("a", *LONG_HOLD)
        program.unlink()
        early = owner.connect()
        self.addCleanup(early.close)
        owner.ask("PUT", STREAM, b"old ", connection=early)
        self.replace(owner, "b").ask("POST", STREAM, b"new")
        early.request("GET", STREAM)
        os.kill(owner.pid, signal.SIGCONT)
        self.assertEqual(early.getresponse().status, 503)
        # No connection is refused meanwhile.
        wait_until("a standby", lambda: readiness(owner)["status"] == "standby")
        self.assertEqual(read_all(owner, STREAM), b"old new")
        self.assertEqual(pathlib.Path(f"/proc/{owner.pid}/comm").read_text(), "headwater\n")
        self.assertEqual(owner.stop(), 0)

    def test_a_node_with_a_socket_of_systemd_is_replaced_twice_and_owns_the_store_again(self):
        listener = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        node = self.node("a", listener=listener)
        node.ask("PUT", STREAM, b"kept")
        for name in "bc":
            successor = self.replace(node, name)
            os.kill(node.pid, signal.SIGCONT)
            self.assertIn(f":{node.port}", node.process.stdout.readline())
            self.assertEqual(successor.stop(), 0)
            wait_until("the owner again", lambda: is_ready(node))
        self.assertEqual(read_all(node, STREAM), b"kept")

    def test_a_restarted_node_waits_for_a_store_that_is_away(self):
        gateway = self.gateway()
        # An attempt to start lasts for this time.
        owner = self.node("a", "--store-timeout", "10s", gateway=gateway)
        self.replace(owner, "b")
        # Only a start reads the first version.
        gateway.fault = lambda _method, path: CUT if path.endswith(f"/manifest/{0:020}") else None
        os.kill(owner.pid, signal.SIGCONT)
        wait_until("the restart", lambda: "restarting as a standby" in owner.log())
        before = owner.log().count("store is unavailable")
        wait_until("two attempts", lambda: owner.log().count("store is unavailable") > before + 1)
        self.assertFalse(is_ready(owner))
        gateway.fail_with(None)
        wait_until("a standby", lambda: readiness(owner)["status"] == "standby")

    def test_a_restart_that_would_lose_its_settings_is_refused(self):
        file = self.folder / "c.toml"
        file.write_text(f'durable-in = "{self.url}"')
        piped = ("bash", "-c", 'exec "$@" --config <(echo)', "bash")
        first = self.serve("a", "--config", file)
        file.write_text("")
        pause(first)
        gateway = self.without_heartbeats()
        second = self.node("b", "--takeover-after", "1s", wrap=piped, gateway=gateway)
        wait_until("the failover", lambda: is_ready(second))
        self.replace(second, "c")
        for node, reason in [(first, "has lost durable-in"), (second, "cannot read a pipe")]:
            os.kill(node.pid, signal.SIGCONT)
            self.assertEqual(node.process.wait(GUARD_SECONDS), 2)
            self.assertIn(reason, node.log())

    def test_a_replaced_owner_with_a_stop_signal_ends(self):
        owner = self.node("a")
        self.replace(owner, "b")
        owner.terminate()
        os.kill(owner.pid, signal.SIGCONT)
        # With 0 if its drain ends before it notices the successor.
        self.assertIn(owner.process.wait(GUARD_SECONDS), (0, 6))

    def test_a_node_that_is_replaced_in_its_failover_becomes_a_standby(self):
        owner, gateway, replaced = self.node("a"), self.gateway(), threading.Event()
        self.addCleanup(replaced.set)
        owner.ask("PUT", STREAM, b"kept")
        taker = self.node("b", gateway=gateway)
        gateway.fault = lambda _method, path: ("/body/" in path and not replaced.wait()) or None
        owner.stop()
        wait_until("claimed", lambda: readiness(taker)["status"] == "taking_over")
        self.replace(taker, "c")
        os.kill(taker.pid, signal.SIGCONT)
        wait_until("a standby", lambda: readiness(taker)["status"] == "standby")
        self.assertEqual(read_all(taker, STREAM), b"kept")


class Promotion(StandbyTest):
    def test_a_connection_loses_no_request_in_a_hand_over(self):
        owner, standby = self.pair(*LONG_HOLD, "--shutdown-delay", "1s", "--store-window", "0")
        connection, sent = standby.connect(), []
        self.addCleanup(connection.close)
        connection.connect()
        connection.auto_open = False

        def append():
            line = b"%d\n" % len(sent)
            answer = standby.ask("POST", STREAM, line, connection=connection)
            self.assertEqual(answer.status, 204, answer.body)
            sent.append(line)

        append()
        owner.terminate()
        wait_until("promoted", lambda: append() or is_ready(standby))
        append()
        self.assertEqual(read_all(standby, STREAM), b"".join(sent))
        self.assertEqual(metric(standby, "headwater_cluster_owner"), 1)
        self.assertEqual(standby.stop(), 0)

    def test_requests_to_a_paused_owner_end_at_the_failover(self):
        owner, standby = self.pair(*LONG_HOLD, "--takeover-after", "10s", uplink=False)
        events, poll = self.live_reads(standby, owner)
        write = self.begin(standby, "POST", STREAM, {"Content-Length": 4, "Expect": "100-continue"})
        self.assertIn(b" 100 ", write.sock.recv(99))
        pause(owner)
        write.send(b"once")
        self.assert_unavailable(Answer(write.getresponse()), "unknown", "has changed")
        self.assertIn(b"event: control", events.read())
        self.assertEqual(standby.ask("POST", STREAM, b"held").status, 204)
        self.assertEqual(poll.getresponse().read(), b"held")

    def test_a_live_read_is_held_through_a_failover(self):
        owner = self.node("a", "--takeover-after", "10s")
        self.assertEqual(owner.ask("PUT", STREAM, b"kept").status, 201)
        standby = self.node("b", "--store-timeout", "3s", "--takeover-after", "10s")
        owner.kill()
        with self.begin(standby, "GET", f"{STREAM}?offset=-1&live=sse").getresponse() as events:
            self.assertEqual(events.status, 200)
            read_until(events, b"kept")

    def test_a_write_waits_until_an_owner_has_accepted_its_connection(self):
        owner, standby = self.node("a"), self.hasty("b")
        pause(owner)
        self.assert_unavailable(standby.ask("PUT", STREAM, b"x"), "not-applied", "cannot connect")
        os.kill(owner.pid, signal.SIGCONT)
        self.assertEqual(owner.ask("PUT", STREAM, b"x").status, 201)


class StartAndStop(StandbyTest):
    def launch(self, gateway):
        """A node that is not waited for."""
        return self.serve("launched", "--durable-in", self.url, gateway=gateway, wait=False).process

    def test_a_start_that_fails_has_not_touched_the_store(self):
        jwt = ("--auth", "--jwt-issuer", "i", "--jwt-audience", "a", "--jwt-keys", "no.json")
        with socket.create_server(("127.0.0.1", 0)) as taken:
            for flags, message in [
                (("--listen", f"127.0.0.1:{taken.getsockname()[1]}"), "cannot listen"),
                (("--tls-cert", "no.pem", "--tls-key", "no.pem"), "no.pem"),
                (("--webhook-ca", "no.pem"), "no.pem"),
                (jwt, "no.json"),
                (("--advertise-url", "localhost:4437"), "--advertise-url must be"),
            ]:
                with self.subTest(flags):
                    self.assert_start_fails(flags, message)

    def test_config_check_knows_the_rules_for_a_store(self):
        (self.folder / "c.toml").write_text("redirect = true\n")
        checked = self.headwater("config", "check", "c.toml")
        self.assertEqual(checked.returncode, 2)
        self.assertIn("--redirect needs --durable-in", checked.stderr)

    def test_without_the_store_a_standby_forwards_and_stops(self):
        gateway, _owner = self.gateway(), self.node("a")
        standby = self.hasty("b", gateway=gateway)
        gateway.fail_with(CUT)
        wait_until("noticed", lambda: readiness(standby)["status"] == "store_unavailable")
        self.assertEqual(standby.ask("PUT", STREAM, b"x").status, 201)
        self.assertEqual(standby.stop(), 0)

    def test_a_node_stops_while_it_probes_the_store(self):
        gateway, stopped = self.gateway(), threading.Event()
        self.addCleanup(stopped.set)
        gateway.fault = lambda *_: stopped.wait() and CUT
        process = self.launch(gateway)
        wait_until("probing", lambda: gateway.requests)
        process.send_signal(signal.SIGINT)
        self.assertEqual(process.wait(GUARD_SECONDS), 0)

    def test_a_node_that_stops_in_its_failover_releases_the_store(self):
        owner, gateway, stopped = self.node("a"), self.gateway(), threading.Event()
        self.addCleanup(stopped.set)
        owner.ask("PUT", STREAM, b"kept")
        taker = self.node("b", "--drain-timeout", "1m", gateway=gateway)
        gateway.fault = lambda _method, path: ("/body/" in path and not stopped.wait()) or None
        owner.stop()
        wait_until("claimed", lambda: readiness(taker)["status"] == "taking_over")
        taker.terminate()
        wait_until("draining", lambda: "draining" in taker.log())
        stopped.set()
        self.assertEqual(taker.process.wait(GUARD_SECONDS), 0)
        successor = self.node("c")
        self.assertTrue(is_ready(successor))
        self.assertEqual(read_all(successor, STREAM), b"kept")


class Tls(StandbyTest):
    def certificate(self, name, host="public.test", issuer=None):
        """The flags for a new certificate. Its file ends with that of its issuer."""
        chain, key = make_certificate(self.folder, name, host, issuer=issuer)
        if issuer:
            chain.write_bytes(chain.read_bytes() + (self.folder / f"{issuer}.pem").read_bytes())
        return "--tls-cert", chain, "--tls-key", key

    def through_standby(self, name, certificate, *flags):
        """The response of a new standby to a client with the same certificate."""
        node = self.hasty(name, *certificate, *flags)
        wait_until("a standby", lambda: readiness(node)["status"] == "standby")
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.load_verify_locations(certificate[1])
        context.load_cert_chain(*certificate[1::2])
        connection = http.client.HTTPSConnection(
            "127.0.0.1", node.port, timeout=GUARD_SECONDS, context=context
        )
        self.addCleanup(connection.close)
        return node.ask("PUT", STREAM, b"", connection=connection)

    def test_a_self_signed_certificate_must_be_the_same(self):
        shared, other = self.certificate("shared"), self.certificate("other")
        self.node("a", *shared)
        self.assertEqual(self.through_standby("b", shared).status, 201)
        self.assert_unavailable(self.through_standby("c", other), "not-applied", "certificate")
        self.assert_start_fails((*shared, "--tls-client-ca", other[1]), "set --redirect")
        self.assert_start_fails((*shared, "--advertise-url", "http://localhost"), "https://HOST")

    def test_certificates_of_one_ca_must_share_a_name(self):
        mutual = ("--tls-client-ca", self.certificate("ca")[1])
        self.node("a", *self.certificate("a", issuer="ca"), *mutual)
        renewed, other = self.certificate("b", issuer="ca"), self.certificate("c", "c.test", "ca")
        self.assertEqual(self.through_standby("b", renewed, *mutual).status, 201)
        refused = self.through_standby("c", other, *mutual)
        self.assert_unavailable(refused, "not-applied", "not valid for name")
