"""Behind the proxies that docs/proxies.md has a block for; each runs as it stands there.

    HEADWATER_BINARY=target/release/headwater .venv/bin/pytest tests/proxies

All of it is in a network of its own, where the ports of the blocks are free. Only the folder of the
certificates is another one.
"""

import concurrent.futures
import http.client
import json
import os
import pathlib
import socket
import ssl
import subprocess
import tempfile
import threading
import time
import unittest
import zlib

from tests.support import cut_reads, network
from tests.support.proxy import HOST, UPSTREAM, Proxy, install_certificate
from tests.support.server import Answer, Server, eventually, missing

ROOT = pathlib.Path(__file__).resolve().parents[2]
TAILS = 50
WRITERS = 4
APPENDS = 500
#: More than the server takes, and more than it reads on for a client that has been refused.
TOO_LARGE = 40 << 20
UPLOAD = 30 << 20
#: What Go's HTTP server reads at most of a body that is not needed. If just so much is left, it
#: closes the connection without `Connection: close`.
GO_DISCARDS = 256 << 10
PATIENCE_SECONDS = 60
TEXT = {"Content-Type": "text/plain"}


def setUpModule():
    network.leave()


def refused_connections():
    """The kernel's count for the network of these tests."""
    lines = pathlib.Path("/proc/self/net/snmp").read_text().splitlines()
    names, values = (line.split() for line in lines if line.startswith("Tcp:"))
    return int(values[names.index("AttemptFails")])


class Connection(http.client.HTTPSConnection):
    """One to the proxy, whoever vouches for it."""

    def __init__(self):
        trusting = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        trusting.check_hostname, trusting.verify_mode = False, ssl.CERT_NONE
        super().__init__(HOST, context=trusting, timeout=PATIENCE_SECONDS)

    def connect(self):
        plain = socket.create_connection(("127.0.0.1", 443), self.timeout)
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.sock = self._context.wrap_socket(plain, server_hostname=HOST)

    def ask(self, method, path, body=None, headers=None):
        try:
            self.request(method, path, body, headers or TEXT)
        except OSError:
            # The answer may have come before all of the body was taken.
            if len(body or b"") < TOO_LARGE:
                raise
        return Answer(self.getresponse())


def ask(method, path, body=None, headers=None):
    connection = Connection()
    try:
        return connection.ask(method, path, body, headers)
    finally:
        connection.close()


class Tail(threading.Thread):
    """Follows a stream as an `EventSource` does, until it is closed."""

    def __init__(self, path):
        super().__init__(daemon=True)
        self.path, self.offset, self.text, self.visits = path, "-1", "", 0
        self.is_closed, self.failures = False, []
        self.start()

    def run(self):
        while not self.is_closed:
            self.visits += 1
            connection = Connection()
            try:
                self.visit(connection)
            except (OSError, http.client.HTTPException) as broken:
                self.failures.append(repr(broken))
            finally:
                connection.close()
            time.sleep(0.05)

    def visit(self, connection):
        connection.request("GET", f"{self.path}?offset={self.offset}&live=sse")
        answer = connection.getresponse()
        if answer.status != 200:
            self.failures.append(answer.status)
            return
        event, data = "", []
        for line in answer:
            line = line.decode().rstrip("\n")
            if line.startswith("event:"):
                event = line[6:].strip()
            elif line.startswith("data:"):
                data.append(line[5:])
            elif not line:
                self.take(event, "\n".join(data))
                event, data = "", []

    def take(self, event, data):
        if event == "data":
            self.text += data
        elif event == "control":
            control = json.loads(data)
            self.offset = control["streamNextOffset"]
            self.is_closed |= control.get("streamClosed", False)


class Behind:
    """What holds behind each of them."""

    name = None

    @classmethod
    def setUpClass(cls):
        if missing(cls.name):
            print(f"\n*** SKIPPED: {cls.name} is not installed ***\n", flush=True)
            raise unittest.SkipTest(f"{cls.name} is not installed")
        folder = tempfile.TemporaryDirectory(prefix="headwater-proxies-")
        cls.addClassCleanup(folder.cleanup)
        cls.folder = pathlib.Path(folder.name)
        cls.folder.chmod(0o755)
        install_certificate(cls.folder)
        cls.proxy = Proxy(cls.name, cls.folder)
        cls.addClassCleanup(cls.proxy.stop)

    def serve(self, *flags, is_kept=False):
        """A server behind the proxy, on a socket that is kept over a restart, or on its own."""
        listener = None
        if is_kept:
            listener = socket.create_server(("127.0.0.1", UPSTREAM), backlog=4096)
            self.addCleanup(listener.close)
        folder = tempfile.mkdtemp(dir=self.folder)
        flags = ["--trusted-proxies", "127.0.0.1/32", "--allowed-hosts", f"localhost,{HOST}", *flags]
        # A busy machine needs longer than a moment to let go of its connections.
        flags += ["--shutdown-delay", "3s"]
        server = Server(f"{folder}/data", *flags, port=UPSTREAM, listener=listener)
        self.addCleanup(server.kill)
        return server

    def test_a_change_arrives_at_once_after_the_compressed_listing_of_the_feed(self):
        # A later event, or the end of the response, would release what a proxy holds back.
        self.serve("--sse-keep-alive", "1h", "--sse-max-duration", "1h")
        appends = [{"stream": f"note-{n}", "messages": [n], "create": True} for n in range(500)]
        body, headers = json.dumps({"appends": appends}), {"Content-Type": "application/json"}
        self.assertEqual(ask("POST", "/-/append/demo", body, headers).status, 200)

        connection = Connection()
        self.addCleanup(connection.close)
        browser = {"Accept-Encoding": "gzip", "Sec-Fetch-Mode": "cors"}
        connection.request("GET", "/-/changes/demo?live=sse", None, browser)
        response = connection.getresponse()
        self.assertEqual(response.getheader("Content-Encoding"), "gzip")
        decoder = zlib.decompressobj(wbits=31)

        def next_event():
            text = b""
            while b"\nid:" not in text or not text.endswith(b"\n\n"):
                piece = response.read1()
                self.assertTrue(piece, "the response has ended")
                text += decoder.decompress(piece)
            return text

        self.assertEqual(next_event().count(b"stream_id"), len(appends))
        for name in ["first", "second"]:
            self.assertEqual(ask("PUT", f"/demo/{name}").status, 201)
            self.assertIn(f'"stream_id":"{name}"'.encode(), next_event())

    def test_a_restart_under_load_is_noticed_by_nobody(self):
        """Tails, appends, uploads, and refusals beside them, while the server is restarted."""
        server = self.serve(is_kept=True)
        self.assertEqual(ask("PUT", "/demo/live").status, 201)
        tails = [Tail("/demo/live") for _ in range(TAILS)]
        for path in ["/demo/large", *(f"/demo/good-{writer}" for writer in range(WRITERS))]:
            self.assertEqual(ask("PUT", path).status, 201)
        done, restarted = threading.Event(), threading.Event()

        def write(writer):
            connection, path, number = Connection(), f"/demo/good-{writer}", 0
            while number < APPENDS or not restarted.is_set():
                status = connection.ask("POST", path, f"{number};".encode()).status
                self.assertEqual(status, 204, number)
                number += 1
            connection.close()
            return number

        def speak():
            connection, spoken = Connection(), 0
            while not done.is_set():
                status = connection.ask("POST", "/demo/live", f"{spoken};".encode()).status
                self.assertEqual(status, 204, spoken)
                spoken += 1
                time.sleep(0.02)
            connection.close()
            self.assertEqual(ask("POST", "/demo/live", None, {"Stream-Closed": "true"}).status, 204)
            return spoken

        def upload():
            count = 0
            while not done.is_set():
                self.assertEqual(ask("POST", "/demo/large", b"x" * (8 << 20)).status, 204)
                count += 1
            return count

        def be_refused(count):
            """With bodies that the server does not read; then the connection is used again."""
            connection = Connection()
            while not done.is_set():
                body = b"x" * (1 << (10 + count % 12))
                self.assertEqual(connection.ask("POST", "/demo/nobody", body).status, 404)
                self.assertEqual(connection.ask("POST", "/demo/large", b"x").status, 204)
                count += 1
            connection.close()
            return count

        def has_load():
            paths = ["/demo/live", "/demo/large", *(f"/demo/good-{no}" for no in range(WRITERS))]
            return all(int(ask("HEAD", path)["stream-next-offset"]) > 0 for path in paths)

        with concurrent.futures.ThreadPoolExecutor(WRITERS + 4) as pool:
            written = [pool.submit(write, writer) for writer in range(WRITERS)]
            spoken = pool.submit(speak)
            refused = [pool.submit(be_refused, count) for count in [0, 0]]
            uploaded = pool.submit(upload)
            try:
                eventually("appends of each writer", 60, has_load)
                self.assertEqual(server.stop(), 0)
                server.start()
                restarted.set()
                written = [writer.result() for writer in written]
            finally:
                restarted.set()
                done.set()
            spoken, uploaded = spoken.result(), uploaded.result()
            refused = sum(count.result() for count in refused)
        for tail in tails:
            tail.join(PATIENCE_SECONDS)
            self.assertTrue(tail.is_closed, (tail.visits, tail.failures[:3]))
            self.assertEqual(tail.text, "".join(f"{number};" for number in range(spoken)))
            self.assertEqual(tail.failures, [])
        for writer, count in enumerate(written):
            everything = "".join(f"{number};" for number in range(count)).encode()
            self.assertEqual(ask("GET", f"/demo/good-{writer}").body, everything)
        print(f"{self.name}: {sum(written) + spoken} appends and {uploaded} uploads beside "
              f"{refused} refusals, {TAILS} tails on {max(tail.visits for tail in tails)} "
              "connections each")

    def test_the_official_producer_goes_on_where_a_restart_refuses_connections(self):
        server = self.serve()
        script = [ROOT / "tests/editing/restart.mjs", f"https://{HOST}/demo/producer", "400"]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        with subprocess.Popen(["node", *script], text=True, **pipes) as producer:
            self.assertEqual(producer.stdout.readline(), "half\n")
            before = refused_connections()
            server.kill()
            producer.stdin.close()
            eventually("a refusal", PATIENCE_SECONDS, lambda: refused_connections() > before)
            server.start()
            self.assertEqual(producer.stdout.read(), "all\n")

    def test_a_whole_read_that_a_deploy_cuts_is_an_error(self):
        server = self.serve(*cut_reads.FLAGS)
        cut_reads.fill(server)
        here = ["--resolve", f"{HOST}:443:127.0.0.1"]
        cut_reads.assert_all_fail(self, [f"https://{HOST}"], here, server.stop)

    def test_the_official_live_client_skips_nothing_of_a_backlog_that_a_deploy_cuts(self):
        server = self.serve(*cut_reads.FLAGS, is_kept=True)
        cut_reads.fill(server)
        script = [ROOT / "tests/editing/backlog.mjs", f"https://{HOST}/demo/long-json"]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        reader = self.enterContext(subprocess.Popen(["node", *script], text=True, **pipes))
        self.addCleanup(reader.kill)
        self.assertEqual(reader.stdout.readline(), "begun\n")
        self.assertEqual(server.stop(), 0)
        server.start()
        reader.stdin.close()
        self.assertEqual(reader.stdout.readline(), "failed with 0\n")
        self.assertEqual(reader.stdout.readline(), f"has {cut_reads.MESSAGES}\n")
        last = {"Content-Type": "application/json", "Stream-Closed": "true"}
        self.assertEqual(server.ask("POST", "/demo/long-json", b"1", last).status, 204)
        self.assertEqual(reader.stdout.read(), f"has {cut_reads.MESSAGES + 1}\n")
        self.assertEqual(reader.wait(PATIENCE_SECONDS), 0)

    def test_an_upload_arrives_whole_and_one_too_large_gets_its_answer(self):
        self.serve()
        self.assertEqual(ask("PUT", "/demo/uploads").status, 201)
        upload = os.urandom(UPLOAD)
        self.assertEqual(ask("POST", "/demo/uploads", upload).status, 204)
        self.assertEqual(ask("PUT", f"/demo/uploads/snapshot/{UPLOAD:020}", upload).status, 204)
        redirect = ask("GET", "/demo/uploads/snapshot")
        self.assertEqual((redirect.status, redirect["location"]), (307, f"snapshot/{UPLOAD:020}"))
        self.assertEqual(ask("GET", f"/demo/uploads/snapshot/{UPLOAD:020}").body, upload)
        refused = ask("POST", "/demo/uploads", b"x" * TOO_LARGE)
        self.assertEqual((refused.status, json.loads(refused.body)["limit"]), (413, 32 << 20))

    def test_the_request_after_a_refused_upload_is_answered(self):
        """The server knows its answer while the proxy still waits for more of the body."""
        self.serve()
        self.assertEqual(ask("PUT", "/demo/next").status, 201)
        sizes = [8192, 8192, GO_DISCARDS]
        headers = {**TEXT, "Content-Length": sum(sizes)}

        def slowly():
            for size in sizes:
                yield b"x" * size
                time.sleep(0.02)

        connection = Connection()
        self.addCleanup(connection.close)
        for _ in range(10):
            connection.request("POST", "/demo/nobody", slowly(), headers)
            self.assertEqual(Answer(connection.getresponse()).status, 404)
            self.assertEqual(connection.ask("POST", "/demo/next", b"x").status, 204)

    def test_a_name_goes_through_as_it_is_and_the_client_is_known(self):
        self.serve()
        made = ask("PUT", "/demo/50%25%20of%20a%3Fb")
        place = f"https://{HOST}/demo/50%25%20of%20a%3Fb"
        self.assertEqual((made.status, made["location"]), (201, place))
        # A slash in a stream's name is refused by the server, and not made another path on the way.
        self.assertEqual(ask("PUT", "/demo/a%2Fb").status, 400)

    def test_a_token_as_long_as_those_of_entra_id_arrives(self):
        self.serve()
        for version in ["1.1", "2"]:
            command = ["curl", "-sk", f"--http{version}", "--resolve", f"{HOST}:443:127.0.0.1"]
            command += ["-o", os.devnull, "-w", "%{http_version} %{http_code}"]
            command += ["-H", f"Authorization: Bearer {'Z' * 12_000}", f"https://{HOST}/demo"]
            done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_SECONDS)
            self.assertEqual(done.stdout, f"{version} 200", done.stderr)

    def test_a_browser_speaks_HTTP_2_to_it(self):
        """Its refusal of an upload, too, comes through."""
        self.serve()
        self.assertEqual(ask("PUT", "/demo/browser").status, 201)
        (self.folder / "upload").write_bytes(b"x" * TOO_LARGE)
        told = subprocess.run(
            ["curl", "-sk", "--http2", "--resolve", f"{HOST}:443:127.0.0.1", "-o", os.devnull,
             "-w", "%{http_version} %{http_code}", "-H", "Content-Type: text/plain",
             "--data-binary", f"@{self.folder}/upload", f"https://{HOST}/demo/browser"],
            capture_output=True, text=True, timeout=PATIENCE_SECONDS)
        self.assertEqual(told.stdout, "2 413", told.stderr)


class BehindNginx(Behind, unittest.TestCase):
    name = "nginx"


class BehindHaproxy(Behind, unittest.TestCase):
    name = "haproxy"


class BehindCaddy(Behind, unittest.TestCase):
    name = "caddy"


class BehindApache(Behind, unittest.TestCase):
    name = "apache2"


if __name__ == "__main__":
    unittest.main()
