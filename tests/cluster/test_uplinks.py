"""Clients of standbys with uplinks see one server: the same responses, and the newest data."""

import base64
import json
import random
import re
import time

from tests.cluster.nodes import metric, read_all, wait_until
from tests.cluster.uplinks import (
    JSON,
    STREAM,
    ClusterTest,
    data,
    events,
    finish,
    live_readers,
    producer,
    proxied,
    served,
    watches,
    workers,
)

KIB, MIB = 1 << 10, 1 << 20
FRAMES = {"Accept": "application/vnd.headwater.frames"}
LINES = {"Accept": "application/x-ndjson"}
RECORDS = {"Accept": "application/vnd.durable-stream-records+ndjson"}
CLOSE = {"Stream-Closed": "true"}
#: Marks a row of a table that a standby passes on to the owner.
PROXIED = "proxied"


def offset(number):
    return f"{number:020}"


def without_cursors(text):
    """Cursors depend on the time."""
    return re.sub(r'"streamCursor":"\d+"', "", text)


class SameResponses(ClusterTest):
    def ask_standby(self, standby, way, *request):
        """Also checks that the request went over the uplink, unless `way` is `[PROXIED]`."""
        before = served(standby), proxied(standby)
        answer = self.expect(request[0], standby, *request[1:])
        counted = served(standby) - before[0], proxied(standby) - before[1]
        self.assertEqual(counted, (0, 1) if way else (1, 0))
        return answer

    def test_reads(self):
        owner, standby = self.cluster(standbys=1, put_seconds=0)
        fork = {**JSON, "Stream-Forked-From": "/demo/json", "Stream-Fork-Offset": offset(4)}
        for request in [
            ("PUT", "/demo/json", b'[1,2,{"a":\n3}]', {**JSON, "Stream-TTL": 3600}),
            ("PUT", "/demo/fork", b'"own"', fork),
            ("PUT", "/demo/text", b"line\n" * 999),
            ("POST", "/demo/text", b"end", CLOSE),
            ("PUT", "/demo/bytes", b"\0\xff", {"Content-Type": "application/octet-stream"}),
            ("PUT", "/demo/long", b"x" * 300 * KIB),
            ("PUT", "/demo/trimmed", b"[1,2,3]", {**JSON, "Stream-Retention": "max-age=7d"}),
            ("PUT", f"/demo/trimmed/snapshot/{offset(4)}", b"state"),
            ("PUT", f"/demo/trimmed/retention/{offset(2)}"),
            ("PUT", "/demo/source", b"kept"),
            ("PUT", "/demo/orphan", None, {"Stream-Forked-From": "/demo/source"}),
            ("DELETE", "/demo/source"),
            ("PUT", "/v1/stream/a/b", b"base"),
        ]:
            self.assertIn(owner.ask(*request).status, (201, 204), request[:2])
        page, other = owner.ask("GET", "/demo/json"), owner.ask("HEAD", "/demo/text")
        many = dict.fromkeys(("json", "fork", "text", "bytes", "trimmed", "source", "no"), "-1")
        many["orphan"] = {"offset": "-1", "incarnation": other["stream-incarnation"]}

        for status, request, headers, *way in [
            (200, "GET /demo/json", {"Origin": "https://page.localhost"}),
            (304, "GET /demo/json", {"If-None-Match": page["etag"]}),
            (200, "HEAD /demo/json", {}),
            (200, "GET /ds/demo/json?offset=now", {}),
            (200, "GET /demo/json?offset=-1&live=long-poll", LINES),
            (204, "GET /demo/json?offset=now&live=long-poll", {"Prefer": "wait=0"}),
            (200, "GET /demo/json?record=1&max_records=1", RECORDS),
            (200, "GET /demo/json?tail_records=2", FRAMES),
            (200, "GET /demo/json?record=1&record_view=envelope", {}),
            (204, "GET /demo/json?offset=now&live=long-poll&timeout_ms=1", {}),
            (410, "GET /demo/trimmed?record=0", {}),
            (400, "GET /demo/json?record=9", {}),
            (400, f"GET /demo/json?offset={offset(6)}", {}),
            (200, f"GET /demo/json?offset={offset(999)}", {}),
            (400, "GET /demo/json?offset=x", {}),
            (200, f"GET /demo/json?incarnation={page['stream-incarnation']}", {}),
            (409, f"GET /demo/json?incarnation={other['stream-incarnation']}", {}),
            (200, "GET /demo/json?since=0", {}, PROXIED),
            (200, "GET /demo/json?record=0&times=true", RECORDS, PROXIED),
            (200, "GET /demo/fork", RECORDS),
            (200, "HEAD /demo/fork", {}),
            (200, "GET /demo/text", {"Accept-Encoding": "gzip"}),
            (200, "GET /demo/text", {"Accept-Encoding": "gzip", "Via": "1.1 proxy"}),
            (200, "GET /demo/text", FRAMES),
            (204, "GET /demo/text?offset=now&live=long-poll", {}),
            (200, "GET /demo/text?offset=-1&live=sse", {}),
            (200, "GET /demo/text?offset=-1&live=sse", {"Last-Event-ID": offset(4995)}),
            (400, "GET /demo/text?record=0", {}),
            (200, "GET /demo/bytes", {}),
            (200, "GET /demo/long", {}, PROXIED),
            (200, "HEAD /demo/trimmed", {}),
            (200, "GET /demo/trimmed?offset=oldest", {}),
            (410, "GET /demo/trimmed?offset=-1", {}),
            (410, "GET /demo/trimmed?record=0&live=sse", {}),
            (200, f"GET /demo/trimmed/snapshot/{offset(4)}", {}, PROXIED),
            (200, "GET /demo/trimmed/bootstrap", FRAMES),
            (200, "HEAD /demo/trimmed/bootstrap", FRAMES),
            (200, "GET /demo/fork/bootstrap", FRAMES),
            (200, "GET /demo/long/bootstrap", FRAMES, PROXIED),
            (410, "GET /demo/source/bootstrap", FRAMES),
            (410, "GET /demo/source", {}),
            (200, "GET /demo/orphan", {}),
            (404, "GET /demo/none?offset=now&live=sse", {}),
            (404, "HEAD /none/none", {}),
            (200, "GET /v1/stream/a/b", {}),
            (200, "POST /-/read/demo", JSON),
            (200, "POST /-/read/demo?live=long-poll", JSON),
            (404, "POST /-/read/none", JSON),
        ]:
            with self.subTest(request, headers=headers):
                method, path = request.split()
                body = json.dumps({"streams": many}) if method == "POST" else None
                row = (method, path, body, {"Host": "public.localhost", **headers})
                answers = [owner.ask(*row), self.ask_standby(standby, way, status, *row)]
                for answer in answers:
                    answer.headers |= {"date": None, "stream-cursor": bool(answer["stream-cursor"])}
                    answer.body = without_cursors(answer.body.decode("latin-1"))
                self.assertEqual(*map(vars, answers))

    def test_appends(self):
        """The owner gets each request for the bucket `left`, and the standby for `rite`."""
        flags = (
            "--max-append-size",
            "2MiB",
            "--max-bucket-size",
            "2560KiB",
            "--producer-wait",
            "0s",
        )
        flags += ("--max-bucket-streams", "3", "--store-window", "0")
        owner, standby = self.cluster(*flags, standbys=1, put_seconds=0)
        for bucket in ("left", "rite"):
            self.expect(201, owner, "PUT", f"/{bucket}")
            self.expect(201, owner, "PUT", f"/{bucket}/json", b"", JSON)
            self.expect(201, owner, "PUT", f"/{bucket}/text", b"")

        def appends(*names, **members):
            each = [{"stream": name, "messages": [1], "create": name != "none"} for name in names]
            return json.dumps({"appends": each, **members})

        def compared(answer, bucket):
            """Without what belongs to one stream or one request."""
            answer.headers["date"] = None
            for name in {"etag", "stream-incarnation"} & answer.headers.keys():
                answer.headers[name] = None
            body = re.sub(r'"(incarnation|request_id)":"[^"]*"', "", answer.body.decode())
            return answer.status, answer.headers, body.replace(bucket, "")

        for status, path, body, headers, *way in [
            (204, "/{}/json", b"[1,2]", JSON),
            (204, "/{}/json", b"3", {**JSON, "Stream-Record-Match": 2}),
            (412, "/{}/json", b"3", {**JSON, "Stream-Record-Match": 2}),
            (400, "/{}/json", b"[]", JSON),
            (400, "/{}/json", b"{", JSON, PROXIED),
            (409, "/{}/json", b"text", {}),
            (400, "/{}/text", b"", {}),
            (404, "/{}/none", b"x", {}),
            (204, "/{}/text", b"x", {"If-Match": "current"}),
            (412, "/{}/text", b"x", {"If-Match": '"other"'}),
            (204, "/{}/text", b"x", {"Stream-Seq": "b"}),
            (409, "/{}/text", b"x", {"Stream-Seq": "a"}),
            (200, "/{}/text", b"x", producer(0, epoch=1)),
            (204, "/{}/text", b"x", producer(0, epoch=1)),
            (409, "/{}/text", b"x", producer(2, epoch=1)),
            (403, "/{}/text", b"x", producer(0)),
            (400, "/{}/text", b"x", {"Producer-Id": "p"}),
            (409, "/-/append/{}", appends("json", "text", atomic=True), JSON),
            (404, "/-/append/{}", appends("new", "none", atomic=True), JSON),
            (200, "/-/append/{}", appends("json", "new", atomic=True), JSON),
            (200, "/-/append/{}", appends("none", "above the quota", "text", "json"), JSON),
            (400, "/-/append/{}", appends("json", unknown=1), JSON),
            (204, "/{}/text", b"x" * MIB, {}),
            (204, "/{}/text", b"x" * (MIB + 1), {}, PROXIED),
            (204, "/{}/text", [b"in ", b"chunks"], {}, PROXIED),
            (200, "/{}/text", b"end", {**CLOSE, **producer(1, epoch=1)}),
            (204, "/{}/text", b"", CLOSE),
            (409, "/{}/text", b"x", {}),
            (204, "/{}/new", json.dumps("x" * 999_000), JSON),
            (507, "/{}/new", b"2", JSON),
        ]:
            with self.subTest(path, body=body[:99], headers=headers):
                left, rite = ({**headers}, {**headers})
                if headers.get("If-Match") == "current":
                    left["If-Match"] = owner.ask("HEAD", path.format("left"))["etag"]
                    rite["If-Match"] = owner.ask("HEAD", path.format("rite"))["etag"]
                one = owner.ask("POST", path.format("left"), body, left)
                other = self.ask_standby(
                    standby, way, status, "POST", path.format("rite"), body, rite
                )
                if status == 204 and other["etag"]:
                    self.assertEqual(other["etag"], owner.ask("HEAD", path.format("rite"))["etag"])
                self.assertEqual(compared(one, "left"), compared(other, "rite"))
        self.assertEqual(read_all(standby, "/rite/json"), b"[1,2,3,1,1]")
        self.assertEqual(standby.ask("HEAD", "/rite/new")["stream-record-next"], "2")
        self.assertTrue(read_all(standby, "/rite/text") == read_all(owner, "/left/text"))


class LiveReads(ClusterTest):
    def test_many_clients_share_the_uplinks_and_get_each_message_once(self):
        owner, *standbys = nodes = self.cluster("--metrics-buckets", "1")
        self.expect(201, owner, "PUT", STREAM, b"", JSON)
        uplinks = sum(map(workers, standbys))
        # Each standby also keeps a connection on which it asks about the owner's disk.
        checks = 'headwater_http_requests_total{route="ready",status="2xx"}'
        before = metric(owner, checks)
        wait_until("their questions", lambda: metric(owner, checks) > before + len(standbys))
        began = time.monotonic()
        accepted = metric(owner, "headwater_connections_accepted_total")
        readers = [self.follow(node) for node in standbys * 60]
        query = f"{STREAM}?offset={offset(0)}&live=long-poll"
        polls = [self.begin(node, "GET", query) for node in standbys * 20]
        wait_until("all wait", lambda: live_readers(*standbys) == 160)
        writes = [
            self.begin(node, "POST", STREAM, str(no), JSON) for no, node in enumerate(standbys * 50)
        ]
        self.assertEqual({finish(write).status for write in writes}, {204})
        # One connection is that of this request. A standby opens one to check an owner that has
        # not answered for a second.
        opened = metric(owner, "headwater_connections_accepted_total") - accepted
        self.assertLessEqual(opened, 1 + len(standbys) * (1 + time.monotonic() - began))
        self.assertEqual([proxied(node) for node in standbys], [0, 0])
        self.assertEqual(metric(owner, "headwater_uplinks"), uplinks)
        self.assertIn(watches(owner), range(2, uplinks + 1))

        def of_bucket(name):
            return sum(metric(node, f'headwater_bucket_{name}{{bucket="demo"}}') for node in nodes)

        wait_until("only the SSE readers", lambda: of_bucket("live_readers") == 120)

        self.expect(204, owner, "POST", STREAM, b"", CLOSE)
        stored = json.loads(read_all(owner, STREAM))
        self.assertCountEqual(stored, range(100))
        for reader in readers:
            self.assertEqual([no for page in data(reader) for no in json.loads(page)], stored)
        for poll in polls:
            page = json.loads(finish(poll).body)
            self.assertEqual(page, stored[: max(len(page), 1)])
        wait_until("no watches", lambda: watches(owner) == 0)
        self.assertGreater(of_bucket("read_bytes_total"), 120 * 100)

    def test_long_messages_and_characters_that_are_split(self):
        owner, standby = self.cluster(standbys=1)
        self.expect(201, owner, "PUT", STREAM, b"")
        readers = [self.follow(node) for node in (owner, standby)]
        # With three bytes for each character, no power of two is a boundary.
        pieces = [
            "a€".encode()[:2],
            "€".encode()[1:] + "€".encode() * MIB,
            b"\n\xf0\x9f",
            b"\x8c\x8a",
        ]
        for piece in pieces:
            poll = self.poll(standby)
            self.expect(204, standby, "POST", STREAM, piece)
            self.assertTrue(finish(poll).body == piece)
        self.expect(204, standby, "POST", STREAM, b"", CLOSE)
        for reader in [*readers, self.follow(standby, offset="-1")]:
            self.assertTrue("".join(data(reader)) == b"".join(pieces).decode())

        binary = {"Content-Type": "application/octet-stream"}
        messages = [random.randbytes(size) for size in (1, 128 * KIB + 1, 600 * KIB, 2)]
        self.expect(201, owner, "PUT", "/demo/bytes", b"", binary)
        reader = self.follow(standby, "/demo/bytes")
        for message in messages:
            self.expect(204, standby, "POST", "/demo/bytes", message, binary)
        self.expect(204, standby, "POST", "/demo/bytes", b"", CLOSE)
        self.assertTrue([base64.b64decode(it) for it in data(reader)] == messages)

    def test_a_read_has_each_write_that_another_node_has_acknowledged(self):
        nodes = self.cluster()
        for text in (b"first", b"again"):
            self.expect(404, nodes[1], "HEAD", STREAM)
            self.expect(201, nodes[2], "PUT", STREAM, text)
            # These keep the stream and its messages at each standby.
            readers = [self.follow(node, offset="-1") for node in nodes for _ in range(4)]
            for writer in nodes:
                tail = self.expect(204, writer, "POST", STREAM, text[:1])["stream-next-offset"]
                text += text[:1]
                for node in nodes:
                    self.assertEqual(node.ask("HEAD", STREAM)["stream-next-offset"], tail)
                    self.assertEqual(node.ask("GET", STREAM).body, text)
            polls = [self.poll(node) for node in nodes]
            self.expect(204, nodes[0], "DELETE", STREAM)
            self.assertEqual([finish(poll).status for poll in polls], [404] * 3)
            for reader in readers:
                self.assertEqual("".join(data(reader)), text.decode())

    def test_a_read_of_many_streams_waits_for_a_missing_one_and_for_an_atomic_append(self):
        owner, reading, writing = self.cluster()
        self.expect(201, owner, "PUT", "/demo/old", b"", JSON)
        offsets = {"old": "-1", "new": "-1"}
        pages = (json.loads(it["data"]) for it in events(self.follow_many(reading, offsets)))
        self.assertEqual([entry["status"] for entry in next(pages)["streams"]], [200, 404])
        body = json.dumps({"streams": {"new": "-1"}})
        poll = self.begin(reading, "POST", "/-/read/demo?live=long-poll", body, JSON)
        wait_until("both wait", lambda: live_readers(reading) == 2)

        for status, expected in [(409, offset(2)), (200, offset(0))]:
            appends = [{"stream": "new", "create": True}, {"stream": "old"}]
            appends[1]["expected_offset"] = expected
            appends = [{**it, "messages": [status], "close": True} for it in appends]
            body = json.dumps({"appends": appends, "atomic": True})
            self.expect(status, writing, "POST", "/-/append/demo", body, JSON)
        self.assertEqual(json.loads(finish(poll).body)["streams"][0]["messages"], [200])
        seen = [(it["stream"], it["messages"]) for page in pages for it in page["streams"]]
        self.assertCountEqual(seen, [("old", [200]), ("new", [200])])
        self.assertEqual(proxied(reading) + proxied(writing), 0)

    def test_live_readers_hold_a_ttl(self):
        owner, standby = self.cluster(standbys=1)

        def create(name):
            self.expect(201, owner, "PUT", f"/demo/{name}", b"", {"Stream-TTL": 5})
            return f"/demo/{name}"

        def exists(name):
            return owner.ask("HEAD", f"/demo/{name}").status == 200

        readers = {"sse": self.follow(standby, create("sse"))}
        readers["poll"] = self.poll(standby, create("poll"))
        create("many")
        readers["many"] = self.follow_many(standby, {"many": "-1"})
        create("read")
        create("unused")
        wait_until("the expiry", lambda: standby.ask("GET", "/demo/read") and not exists("unused"))
        self.assertEqual([exists(name) for name in [*readers, "read"]], [True] * 4)
        for reader in readers.values():
            reader.close()
        wait_until("the expiry of the others", lambda: not any(map(exists, readers)))


class Producers(ClusterTest):
    def test_appends_that_overtake_each_other_on_different_nodes_are_stored_in_order_once(self):
        nodes = self.cluster("--producer-wait", "1m")
        self.expect(201, nodes[0], "PUT", STREAM, b"", JSON)

        def send(node, seq):
            if seq % 2:
                return self.begin(node, "POST", STREAM, str(seq), {**JSON, **producer(seq)})
            stamp = {"id": "p", "epoch": 0, "seq": seq}
            body = json.dumps({"appends": [{"stream": "s", "messages": [seq], "producer": stamp}]})
            return self.begin(node, "POST", "/-/append/demo", body, JSON)

        def is_stored(answer):
            self.assertIn(answer.status, (200, 204), answer.body)
            return answer.status == 200 and b'"duplicate"' not in answer.body

        sent = [[send(nodes[(seq + no) % 3], seq) for no in (0, 1)] for seq in range(11, -1, -1)]
        stored = [sum(is_stored(finish(it)) for it in twice) for twice in sent]
        self.assertEqual(stored, [1] * 12)
        self.assertEqual(json.loads(read_all(nodes[1], STREAM)), list(range(12)))
        self.assertEqual(sum(map(proxied, nodes[1:])), 0)
