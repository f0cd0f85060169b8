"""Stock HTTP clients read a real editing history, directly and through each documented proxy.

    HEADWATER_BINARY=target/release/headwater .venv/bin/pytest tests/stock

Each reader is a small program with the default settings of its library. It gets the URL of a
stream, loads a bootstrap, catches up by pages, and follows by SSE until the stream is closed. It
prints `snapshot JSON` and `messages JSON_ARRAY`, which can have several lines. Between these phases
it prints `paused`, and waits for a line of input. It fails if the server refuses a request.
All run in a network of their own. Behind a proxy a client is remote, and the server compresses its
responses.
"""

import contextlib
import gzip
import json
import os
import pathlib
import signal
import ssl
import subprocess
import threading
import time
import unittest
import urllib.request

from tests.support import cut_reads, network
from tests.support.proxy import UPSTREAM, Proxy, install_certificate, is_installed
from tests.support.server import Server, eventually, temporary_folder

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parents[1]
PROXY_PORTS = {"nginx": 8441, "caddy": 8442, "traefik": 8443, "haproxy": 8444}
STREAM = "/demo/history"
DIRECT = f"http://127.0.0.1:{UPSTREAM}{STREAM}"
JSON = {"Content-Type": "application/json"}
GUARD_SECONDS = 300
#: The number of edits in the snapshot, and at the start of each phase. The backlog of SSE has more
#: than the 64 KiB of Go's line scanner.
IN_SNAPSHOT, AT_BOOTSTRAP, AT_CATCH_UP, AT_FOLLOW = 9_000, 10_000, 12_000, 18_000
LIVE_EDITS = 10
#: Apache HttpClient, as Debian installs it.
APACHE_JARS = ["httpclient5", "httpcore5", "httpcore5-h2", "slf4j-api", "slf4j-nop"]
APACHE = [pathlib.Path(f"/usr/share/java/{name}.jar") for name in APACHE_JARS]
#: These proxies need the host's name in the handshake. Java's sockets send none without a dot.
NOT_FOR_LOCALHOST = [("Apache", "caddy"), ("Apache", "traefik")]


def setUpModule():
    for program in ["go", "javac", "node", "ruby", "curl", *PROXY_PORTS]:
        if not is_installed(program):
            raise unittest.SkipTest(f"{program} is not installed")
    if not all(jar.exists() for jar in APACHE):
        raise unittest.SkipTest("Apache HttpClient is not installed")
    network.leave()


def apply(text, edits):
    for edit in edits:
        for position, deleted, inserted in edit["patches"]:
            text = text[:position] + inserted + text[position + deleted :]
    return text


class Reader:
    """The process of one client on one route, and the document that its output gives."""

    def __init__(self, name, command, environment, folder):
        self.name = name
        self.text = ""
        self.edits = 0
        self.pauses = 0
        self.failure = None
        self.log_path = folder / f"{name}.log"
        with open(self.log_path, "wb") as log:
            self.process = subprocess.Popen(
                command,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                env=environment,
                start_new_session=True,
            )
        self.output = threading.Thread(target=self.read_output)
        self.output.start()

    def read_output(self):
        for line in self.process.stdout:
            kind, _, value = line.strip().partition(b" ")
            if kind == b"paused":
                self.pauses += 1
            elif kind == b"snapshot":
                self.text = json.loads(value)
                self.edits = IN_SNAPSHOT
            else:
                edits = self.read_array(value)
                self.text = apply(self.text, edits)
                self.edits += len(edits)

    def read_array(self, text):
        """Reads further lines until the array that begins with `text` is complete."""
        while True:
            try:
                return json.loads(text)
            except ValueError:
                line = self.process.stdout.readline()
                if not line or line.startswith(b"messages"):
                    raise
                text += line

    def proceed(self):
        with contextlib.suppress(BrokenPipeError):
            os.write(self.process.stdin.fileno(), b"\n")

    def fail(self, why):
        log = self.log_path.read_text(errors="replace")[-500:]
        self.failure = self.failure or f"{why}\n{log}"

    def stop(self):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.output.join()
        self.process.communicate()


class StockClients(unittest.TestCase):
    def setUp(self):
        self.folder = temporary_folder(self)
        self.folder.chmod(0o755)
        self.history = json.loads(
            gzip.decompress((ROOT / "tests/data/sveltecomponent.json.gz").read_bytes())
        )
        self.edits = [{"patches": edit["patches"]} for edit in self.history["txns"]]
        self.written = 0
        self.readers = []
        install_certificate(self.folder, "localhost")
        # The end of a response would release the events that a client or a proxy holds back.
        flags = ["--sse-max-duration", "1h", "--shutdown-delay", "1ms"]
        self.server = Server(str(self.folder / "data"), *flags, port=UPSTREAM)
        self.addCleanup(self.server.kill)
        self.assertEqual(self.server.ask("PUT", STREAM, headers=JSON).status, 201)

    def build_clients(self):
        """The command of each client."""
        folder = self.folder
        store = ["-keystore", folder / "trust.p12", "-storepass", "changeit"]
        classes = ["-cp", os.pathsep.join(map(str, [folder, *APACHE]))]
        for command in [
            ["go", "build", "-o", folder / "reader", HERE / "reader.go"],
            ["javac", *classes, "-d", folder, *HERE.glob("*.java")],
            ["keytool", "-importcert", "-noprompt", "-file", folder / "cert.pem", *store],
        ]:
            subprocess.run(command, check=True, env={**os.environ, "GOCACHE": f"{ROOT}/.cache/go"})
        trust = [f"-Djavax.net.ssl.trustStore={folder}/trust.p12"]
        trust += ["-Djavax.net.ssl.trustStorePassword=changeit"]
        java = ["java", "-XX:TieredStopAtLevel=1", *trust, *classes]
        return {
            "Go": [folder / "reader"],
            "Java": [*java, "Reader"],
            "Apache": [*java, "ApacheReader"],
            "Ruby": ["ruby", HERE / "reader.rb"],
            "fetch": ["node", HERE / "reader.mjs"],
            "requests": [ROOT / ".venv/bin/python", "-u", HERE / "reader.py"],
            "polyfill": ["node", HERE / "polyfill.mjs"],
            "curl": [HERE / "reader.sh"],
        }

    def start_proxies(self):
        """The URL of the stream on each route."""
        urls = {"direct": DIRECT}
        for name, port in PROXY_PORTS.items():
            self.addCleanup(Proxy(name, self.folder, "localhost", port).stop)
            urls[name] = f"https://localhost:{port}{STREAM}"
            # Traefik listens before it has loaded its routes and its certificate.
            eventually(f"{name} answers", GUARD_SECONDS, lambda url=urls[name]: self.answers(url))
        return urls

    def answers(self, url):
        context = ssl.create_default_context(cafile=self.folder / "cert.pem")
        opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context)
        )
        with contextlib.suppress(OSError), opener.open(url, timeout=GUARD_SECONDS):
            return True
        return False

    def start_readers(self, clients, urls):
        trust = ["SSL_CERT_FILE", "NODE_EXTRA_CA_CERTS", "REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE"]
        environment = dict.fromkeys(trust, str(self.folder / "cert.pem"))
        environment["PATH"] = os.environ["PATH"]
        for route, url in urls.items():
            for client, command in clients.items():
                if (client, route) in NOT_FOR_LOCALHOST:
                    continue
                reader = Reader(f"{client}, {route}", [*command, url], environment, self.folder)
                self.addCleanup(reader.stop)
                self.readers.append(reader)

    def write_until(self, count, indent=None):
        """Appends the next edits. Returns the offset behind them."""
        body = json.dumps(self.edits[self.written : count], separators=(",", ":"), indent=indent)
        answer = self.server.ask("POST", STREAM, body, JSON)
        self.assertEqual(answer.status, 204)
        self.written = count
        return answer["stream-next-offset"]

    def write_snapshot(self, count):
        """Appends the next edits, and publishes their text. Returns the offset behind them."""
        snapshot, offset = json.dumps(apply("", self.edits[:count])), self.write_until(count)
        published = self.server.ask("PUT", f"{STREAM}/snapshot/{offset}", snapshot, JSON)
        self.assertEqual(published.status, 204)
        return offset

    def await_readers(self, what, pauses=0):
        """Waits until each reader has all edits, and notes the failure of those that do not."""

        def is_done(reader):
            has_paused = reader.pauses >= pauses or reader.name.startswith("polyfill")
            return reader.edits >= self.written and has_paused

        deadline = time.monotonic() + GUARD_SECONDS
        for reader in [reader for reader in self.readers if not reader.failure]:
            while not is_done(reader) and reader.output.is_alive() and time.monotonic() < deadline:
                reader.output.join(0.01)
            if not is_done(reader) or reader.edits != self.written:
                reader.fail(f"{what}: it has {reader.edits} edits of {self.written}")

    def write_live_edits(self, what):
        for _ in range(LIVE_EDITS):
            self.write_until(self.written + 1)
            self.await_readers(what)

    def test_a_whole_read_that_a_crash_cuts_is_an_error_on_each_route(self):
        cut_reads.fill(self.server)
        origins = [url.removesuffix(STREAM) for url in self.start_proxies().values()]
        cut_reads.assert_all_fail(self, origins, [], self.server.kill)

    def test_each_client_reads_messages_of_several_lines(self):
        self.write_snapshot(IN_SNAPSHOT)
        self.write_until(self.written + 2, indent=2)
        self.start_readers(self.build_clients(), {"direct": DIRECT})
        self.await_readers("bootstrap", pauses=1)
        for what in ["catch-up", "SSE"]:
            self.write_until(self.written + 2, indent=2)
            for reader in self.readers:
                reader.proceed()
            self.await_readers(what, pauses=2)
        for reader in self.readers:
            with self.subTest(reader.name):
                self.assertIsNone(reader.failure)
                self.assertEqual(reader.text, apply("", self.edits[: self.written]))

    def test_each_client_fails_if_its_next_messages_are_discarded(self):
        self.write_snapshot(IN_SNAPSHOT)
        clients = self.build_clients()
        # This one never pauses, so it starts when the messages are gone.
        polyfill = {"polyfill": clients.pop("polyfill")}
        self.start_readers(clients, {"by SSE": DIRECT})
        for reader in self.readers:
            reader.proceed()
        self.await_readers("catch-up", pauses=2)
        self.start_readers(clients, {"by pages": DIRECT})
        self.await_readers("bootstrap", pauses=1)
        retention = f"{STREAM}/retention/{self.write_snapshot(AT_BOOTSTRAP)}"
        self.assertEqual(self.server.ask("PUT", retention).status, 204)
        self.start_readers(polyfill, {"by SSE": DIRECT})
        for reader in self.readers:
            with self.subTest(reader.name):
                reader.proceed()
                self.assertNotEqual(reader.process.wait(GUARD_SECONDS), 0)
                self.assertIn("410", reader.log_path.read_text())

    def test_each_client_ends_with_the_recorded_text_on_each_route(self):
        self.write_snapshot(IN_SNAPSHOT)
        self.write_until(AT_BOOTSTRAP)
        self.start_readers(self.build_clients(), self.start_proxies())
        self.await_readers("bootstrap", pauses=1)

        for what, count in [("catch-up", AT_CATCH_UP), ("backlog of SSE", AT_FOLLOW)]:
            self.write_until(count)
            for reader in self.readers:
                reader.proceed()
            self.await_readers(what, pauses=2)
        self.write_live_edits("live edit")

        for how, end_server in [("stop", self.server.stop), ("kill", self.server.kill)]:
            end_server()
            self.server.start()
            # More than 1 KiB, so that the backlog of the next response can be compressed.
            self.write_until(self.written + 100)
            self.await_readers(f"reconnect after a {how}")
            self.write_live_edits(f"live edit after a {how}")

        self.write_until(len(self.edits))
        self.await_readers("last edits")
        self.server.ask("POST", STREAM, headers={"Stream-Closed": "true"})
        for reader in self.readers:
            with self.subTest(reader.name):
                self.assertIsNone(reader.failure)
                self.assertEqual(reader.process.wait(GUARD_SECONDS), 0)
                reader.output.join()
                self.assertEqual(reader.text, self.history["endContent"])


if __name__ == "__main__":
    unittest.main()
