"""The binary in a container or unit that has less memory than its budgets are by default."""

import http.client
import json
import resource
import selectors
import socket
import tempfile
import unittest

from tests.support.server import MemoryGroup, Server, eventually

MIB = 1 << 20
LIMIT = 192 * MIB
#: As long as an append may be by default.
LONGEST = 32 * MIB
STRICT = ("--memory", "32MiB")
LENIENT = (*STRICT, "--strict-memory=false")


class Memory(unittest.TestCase):
    def test_budgets_fit_a_small_group_and_the_longest_append_fits_them(self):
        group = MemoryGroup.make("headwater-memory", LIMIT)
        if group is None:
            self.skipTest("needs root to create a control group")
        self.addCleanup(group.remove)
        with tempfile.TemporaryDirectory(prefix="headwater-memory-") as folder:
            server = Server(f"{folder}/data", "--log-format", "json", group=group)
            self.addCleanup(lambda: server.is_running() and server.kill())
            lines = [json.loads(line) for line in server.log().splitlines()]
            said = [line for line in lines if line["message"] == "memory budgets"]
            self.assertEqual(len(said), 1, lines)
            self.assertEqual(said[0]["limit"], LIMIT)
            self.assertEqual(said[0]["max_body_memory"], LONGEST)
            self.assertEqual(said[0]["max_answer_memory"], LIMIT // 8)
            self.assertEqual(server.ask("PUT", "/demo/a", b"").status, 201)
            for _ in range(4):
                answer = server.ask("POST", "/demo/a", b"x" * LONGEST)
                self.assertEqual(answer.status, 204, answer.body)
            self.assertEqual(group.kills(), 0)
            self.assertEqual(server.stop(), 0)

    def test_a_malformed_body_is_refused_within_the_limit(self):
        server = self.enterContext(Server.temporary("--memory=256MiB"))
        # An error that quotes it would need six bytes for each.
        text = b'"' + b"\x7f" * (LONGEST - MIB) + b'"'
        for body in [
            b"{%s:1}",
            b'{"appends":%s}',
            b'{"appends":[%s]}',
            b'{"appends":[],"atomic":%s}',
            b'{"appends":[{"stream":"a","create":%s}]}',
            b'{"appends":[{"stream":"a","create":{"ttl_seconds":%s}}]}',
            b'{"appends":[{"stream":"a","producer":{"seq":%s}}]}',
        ]:
            answer = server.ask("POST", "/-/append/demo", body % text)
            self.assertEqual(answer.status, 400, body)
            self.assertLess(server.memory_peak(), 256 * MIB, body)

    def test_a_group_limits_the_streams_together_with_the_other_state(self):
        group = MemoryGroup.make("headwater-state", 64 * MIB)
        if group is None:
            self.skipTest("needs root to create a control group")
        self.addCleanup(group.remove)
        server = self.enterContext(Server.temporary(group=group))

        def status(method, path, body):
            headers = {"Content-Type": "application/json"}
            return server.ask(method, path, json.dumps(body), headers).status

        def create(batch):
            options = {"attrs": {"a": "x" * 8000}}
            appends = [{"stream": f"s{batch}-{no}", "create": options} for no in range(50)]
            return status("POST", "/-/append/demo", {"appends": appends, "atomic": True})

        def subscribe(number):
            streams = [f"linked{no}" for no in range(500)]
            body = {"type": "pull-wake", "wake_stream": "wakes", "streams": streams}
            return status("PUT", f"/-/subscriptions/demo/sub{number}", body)

        def left_for_streams():
            metrics = server.ask("GET", "/-/metrics").body
            return int(metrics.split(b"\nheadwater_stream_memory_limit_bytes ")[1].split()[0])

        self.assertEqual(status("PUT", "/demo/wakes", []), 201)
        at_first = left_for_streams()
        batches = next(batch for batch in range(200) if create(batch) == 507)
        self.assertGreater(batches * 50 * 8000, 35 * MIB)
        subscriptions = next(no for no in range(100) if subscribe(no) == 507)
        at_last = left_for_streams()
        self.assertLess(at_last, at_first)
        self.assertEqual(server.ask("PUT", "/other").status, 507)
        self.assertEqual(status("POST", "/-/keys", {"scopes": ["demo:read"]}), 507)
        server.restart()
        self.assertEqual(left_for_streams(), at_last)
        for no in range(subscriptions):
            self.assertEqual(server.ask("DELETE", f"/-/subscriptions/demo/sub{no}").status, 204)
        self.assertEqual(left_for_streams(), at_first)
        self.assertEqual(status("POST", "/-/keys", {"scopes": ["demo:read"]}), 201)
        self.assertLess(left_for_streams(), at_first)
        self.assertEqual(group.kills(), 0)

    def test_the_flag_bounds_the_caches_and_the_longest_append(self):
        with Server.temporary("--memory", "64MiB") as server:
            program = server.memory()
            self.assertEqual(server.ask("PUT", "/demo/a", b"").status, 201)
            for length in [MIB] * 80 + [8 * MIB]:
                self.assertEqual(server.ask("POST", "/demo/a", b"x" * length).status, 204)
            headers = {"Content-Length": str(9 * MIB), "Expect": "100-continue"}
            refused = server.ask("POST", "/demo/a", headers=headers)
            self.assertEqual(refused.status, 413)
            self.assertIn(b"max-body-memory", refused.body)
            self.assertLess(server.memory_peak() - program, 64 * MIB)

    def test_streams_that_do_not_fit_are_refused_until_others_are_deleted(self):
        with Server.temporary("--memory", "64MiB") as server:
            program, attributes = server.memory(), {"Stream-Attrs": json.dumps({"a": "x" * 8000})}
            connection, count = server.connect(), 0
            self.addCleanup(connection.close)
            while (answer := server.ask("PUT", f"/demo/{count}", b"", attributes, connection)).status == 201:
                count += 1
                self.assertLess(count, 64 * MIB // 8000)
            self.assertGreater(count, 24 * MIB // 9000)
            self.assertLess(server.memory_peak() - program, 64 * MIB)
            problem = json.loads(answer.body)
            self.assertEqual((answer.status, problem["code"], problem["limit_name"]), (507, "MEMORY_FULL", "memory"))
            producer = {"Producer-Id": "new", "Producer-Epoch": "0", "Producer-Seq": "0"}
            self.assertEqual(server.ask("POST", "/demo/0", b"x", producer).status, 200)
            server.restart()
            self.assertLess(server.memory_peak() - program, 64 * MIB)
            self.assertEqual(server.ask("PUT", "/demo/more", b"").status, 507)
            for no in range(2):
                self.assertEqual(server.ask("DELETE", f"/demo/{no}").status, 204)
            self.assertEqual(server.ask("PUT", "/demo/more", b"").status, 201)

    def test_a_full_server_refuses_only_what_enlarges_a_stream(self):
        with Server.temporary("--memory", "32MiB") as server:
            connection = server.connect()
            self.addCleanup(connection.close)

            def status(method, path, body=b"x", headers=None):
                return server.ask(method, f"/demo/{path}", body, headers, connection).status

            def producer(name, epoch=0):
                return {"Producer-Id": name, "Producer-Epoch": str(epoch), "Producer-Seq": "0"}

            def attributes(stream, length):
                body = json.dumps({"a": "x" * length}).encode()
                return status("PUT", f"{stream}/attrs", body, {"Content-Type": "application/json"})

            for no in range(1500):
                self.assertEqual(status("PUT", no), 201)
            self.assertEqual(status("POST", 0, headers=producer("known")), 200)
            self.assertEqual(status("PUT", "0/snapshot/1"), 204)
            full = next(no for no in range(1500) if attributes(no, 8000) == 507)
            self.assertEqual(status("POST", full, headers=producer("new")), 507)
            self.assertEqual(status("POST", full, headers={"Stream-Seq": "1"}), 507)
            self.assertEqual(status("PUT", f"{full}/snapshot/1"), 507)
            self.assertEqual(status("PUT", f"{full}/restore/snapshot/1"), 507)
            self.assertEqual(status("POST", full), 204)
            self.assertEqual(status("POST", 0, headers=producer("known", epoch=1)), 200)
            self.assertEqual(status("PUT", "0/snapshot/2"), 204)
            self.assertEqual(attributes(0, 1), 204)

    def test_the_log_warns_before_memory_or_max_streams_refuse_creates(self):
        flags = ("--memory", "32MiB", "--max-streams", "1000", "--log-level", "warn")
        create = {"attrs": {"a": "x" * 9500}}
        appends = [{"stream": f"s{no}", "create": create} for no in range(800)]
        json_type = {"Content-Type": "application/json"}
        with Server.temporary(*flags) as server:
            for start in range(0, 800, 100):
                self.assertNotIn("80 %", server.log())
                body = json.dumps({"appends": appends[start : start + 100], "atomic": True})
                created = server.ask("POST", "/-/append/demo", body, json_type)
                self.assertEqual(created.status, 200, created.body)
            for text in ("80 % of their memory", "80 % of --max-streams"):
                eventually(text, 120, lambda text=text: text in server.log())
            self.assertEqual(server.ask("PUT", "/demo/more", b"").status, 201)
            self.assertIn(b"\nheadwater_streams_max 1000\n", server.ask("GET", "/-/metrics").body)

    def test_followed_streams_stop_at_a_strict_limit_and_else_cause_a_warning(self):
        body = json.dumps({"streams": {f"room-{no}": "now" for no in range(1000)}})

        def follow(server):
            connection = server.connect()
            self.addCleanup(connection.close)
            connection.request("POST", "/-/read/demo?live=sse", body)
            return self.enterContext(connection.getresponse())

        with Server.temporary(*STRICT) as server:
            program = server.memory()
            responses = [follow(server) for _ in range(200)]
            self.assertEqual([response.status for response in responses[:55]], [200] * 55)
            self.assertEqual(json.load(responses[-1])["limit_name"], "memory")
            self.assertLess(server.memory_peak() - program, 32 * MIB)
        with Server.temporary(*LENIENT, "--log-level", "warn") as server:
            self.assertEqual([follow(server).status for _ in range(200)], [200] * 200)
            eventually("a warning", 120, lambda: "--strict-memory" in server.log())

    def test_live_readers_are_refused_only_by_a_strict_server_that_is_full(self):
        _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))

        def follow(server, live):
            reader = self.enterContext(socket.create_connection(("127.0.0.1", server.port), 120))
            request = f"GET /demo/a?offset=now&live={live} HTTP/1.1\r\nHost: localhost\r\n\r\n"
            reader.sendall(request.encode())
            return reader

        def refusals_of_long_polls(server, count):
            """Opens them in small groups, and closes the refused ones as a client would."""
            waiting = self.enterContext(selectors.DefaultSelector())
            refusals = []

            def is_settled():
                for key, _ in waiting.select(0):
                    waiting.unregister(key.fileobj)
                    with key.fileobj as reader, http.client.HTTPResponse(reader) as response:
                        response.begin()
                        limit = json.load(response)["limit_name"]
                        refusals.append((response.status, response.headers["connection"], limit))
                metric = f'headwater_live_readers{{kind="long_poll"}} {len(waiting.get_map())}\n'
                return metric.encode() in server.ask("GET", "/-/metrics").body

            for _ in range(count // 10):
                for _ in range(10):
                    waiting.register(follow(server, "long-poll"), selectors.EVENT_READ)
                eventually("each waits or is refused", 120, is_settled)
            return refusals

        with Server.temporary(*LENIENT, "--long-poll-timeout", "1h") as server:
            self.assertEqual(server.ask("PUT", "/demo/a", b"").status, 201)
            self.assertEqual(refusals_of_long_polls(server, 2000), [])
        with Server.temporary(*STRICT) as server:
            self.assertEqual(server.ask("PUT", "/demo/a", b"").status, 201)
            for _ in range(2000):
                self.assertIn(b" 200 ", follow(server, "sse").recv(4096))
            self.assertEqual(server.ask("POST", "/demo/a", b"x").status, 204)
        with Server.temporary(*STRICT, "--long-poll-timeout", "1h") as server:
            self.assertEqual(server.ask("PUT", "/demo/a", b"").status, 201)
            program = server.memory()
            refusals = refusals_of_long_polls(server, 2000)
            self.assertEqual(set(refusals), {(503, "close", "memory")})
            self.assertGreater(2000 - len(refusals), 1400)
            self.assertLess(server.memory_peak() - program, 32 * MIB)
            self.assertNotIn("takes more than --memory", server.log())
            self.assertEqual(server.ask("POST", "/demo/a", b"x").status, 204)

    def test_the_flag_refuses_no_connection_and_warns_if_they_exceed_it(self):
        _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
        flags = ("--memory", "32MiB", "--idle-timeout", "1h", "--log-level", "warn")
        with Server.temporary(*flags) as server:
            for path in ["/demo/a", "/other"]:
                self.assertEqual(server.ask("PUT", path, b"").status, 201)
            connections = [server.connect() for _ in range(2500)]
            for connection in connections:
                self.addCleanup(connection.close)
                self.assertEqual(server.ask("HEAD", "/demo/a", connection=connection).status, 200)
            for connection in [server.connect(), connections[0]]:
                self.addCleanup(connection.close)
                self.assertEqual(server.ask("POST", "/demo/a", b"x", None, connection).status, 204)

            def warns_while_all_are_used():
                # An idle connection frees its buffers.
                for connection in connections:
                    connection.request("HEAD", "/demo/a")
                for connection in connections:
                    self.assertEqual(connection.getresponse().read(), b"")
                return "takes more than --memory" in server.log()

            eventually("a warning", 120, warns_while_all_are_used)

    def test_idle_connections_free_their_buffers_and_keep_a_partial_request(self):
        with Server.temporary("--memory", "64MiB") as server:
            body, connections = b"x" * 200_000, [server.connect() for _ in range(300)]
            self.assertEqual(server.ask("PUT", "/demo/a", b"").status, 201)
            for _ in range(60):
                self.assertEqual(server.ask("POST", "/demo/a", body).status, 204)
            before, head = server.memory(), b"HEAD /demo/a HTTP/1.1\r\nHost: localhost\r\n\r\n"
            pipelined = socket.create_connection(("127.0.0.1", server.port), timeout=120)
            self.addCleanup(pipelined.close)
            pipelined.sendall(head + head[:9])
            self.assertIn(b" 200 ", pipelined.recv(4096))
            for connection in connections:
                self.addCleanup(connection.close)
                self.assertEqual(server.ask("POST", "/demo/a", body, None, connection).status, 204)
            eventually("the buffers are freed", 120, lambda: server.memory() - before < 300 * 40_000)
            for connection in connections:
                self.assertEqual(server.ask("HEAD", "/demo/a", connection=connection).status, 200)
            pipelined.sendall(head[9:])
            self.assertIn(b" 200 ", pipelined.recv(4096))

    def test_memory_returns_after_a_burst_of_connections(self):
        with Server.temporary() as server:
            self.assertEqual(server.ask("PUT", "/demo/first", b"x").status, 201)
            before, connections = server.memory(), [server.connect() for _ in range(800)]
            for no, connection in enumerate(connections):
                created = server.ask("PUT", f"/demo/{no}", b"x" * 20, connection=connection)
                self.assertEqual(created.status, 201)
            half = (before + server.memory()) / 2
            for connection in connections:
                connection.close()
            eventually("half of the memory has returned", 120, lambda: server.memory() < half)


if __name__ == "__main__":
    unittest.main()
