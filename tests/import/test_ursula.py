"""`headwater import` from the mock of Ursula. `real_ursula.py` runs these tests on the real one."""

import http.client
import itertools
import json
import subprocess
import unittest
from concurrent.futures import ThreadPoolExecutor

from tests.support import ursula_mock
from tests.support.server import ANSWER_SECONDS, BINARY, Answer, Server
from tests.support.ursula_mock import BYTES, JSON, NEW, OLD, offset

TEXT = "text/plain"
FRAMES = "application/vnd.headwater.frames"
MIB = 1 << 20
STATE = b"the state"

#: What happens to a stream: a number appends so many messages; a word names a method of `Stream`.
HISTORIES = {
    "empty": [],
    "one": [1],
    "hot": [4],
    "flushed": [4, "flush"],
    "partly-flushed": [3, "flush", 2],
    "snapshot": [2, "publish", 3],
    "flushed-to-snapshot": [2, "publish", "flush", 3],
    "flushed-past-snapshot": [2, "publish", 3, "flush", 2],
    "trimmed": [2, "publish", "trim", 3],
    "trimmed-and-flushed": [2, "publish", "trim", 3, "flush", 2],
    "trimmed-to-tail": [2, "publish", "flush", "trim"],
}
#: The histories after which the bootstrap shows where each retained text or binary message ends.
WITH_BOUNDARIES = {
    OLD: {"empty", "one", "hot", "trimmed", "trimmed-to-tail"},
    NEW: {"empty", "trimmed-to-tail"},
}


def ask(url, method="GET", body=None, headers=None):
    _, _, host, path = url.split("/", 3)
    connection = http.client.HTTPConnection(host, timeout=ANSWER_SECONDS)
    try:
        connection.request(method, f"/{path}", body, headers or {})
        return Answer(connection.getresponse())
    finally:
        connection.close()


def succeed(url, method="GET", body=None, headers=None):
    answer = ask(url, method, body, headers)
    assert answer.status < 300, f"{method} {url}: {answer.status} {answer.body[:200]}"
    return answer


class Stream:
    """A stream on Ursula, and what was written to it."""

    def __init__(self, ursula, name, content_type):
        self.ursula = ursula
        self.path = f"/docs/{name}"
        self.url = ursula.url + self.path
        self.content_type = content_type
        self.messages = []
        #: The offset before each message, and the tail.
        self.offsets = [offset(0)]
        #: These count messages.
        self.covered = None
        self.discarded = 0
        succeed(self.url, "PUT", headers={"content-type": content_type})

    def append(self, message):
        answer = succeed(self.url, "POST", message, {"content-type": self.content_type})
        self.messages.append(message)
        self.offsets.append(answer["stream-next-offset"])

    def flush(self):
        self.ursula.flush(self.path)

    def publish(self):
        succeed(f"{self.url}/snapshot/{self.offsets[-1]}", "PUT", STATE, {"content-type": BYTES})
        self.covered = len(self.messages)

    def trim(self):
        succeed(f"{self.url}/retention/{self.offsets[self.covered]}", "PUT")
        self.discarded = self.covered

    def play(self, history):
        for step in history:
            if isinstance(step, str):
                getattr(self, step)()
            else:
                for _ in range(step):
                    self.append(b'{"update":%d}' % len(self.messages))
        return self


def streams_of_all_histories(ursula, prefix):
    """Yields the name of a history, and a stream that has it."""
    kinds = {"json": JSON, "text": TEXT, "bytes": BYTES}
    for name, kind in itertools.product(HISTORIES, kinds):
        yield name, Stream(ursula, f"{prefix}-{kind}-{name}", kinds[kind]).play(HISTORIES[name])


class Imports:
    """The tests for one version. A subclass has `version`, and `serve` to start that server."""

    @classmethod
    def setUpClass(cls):
        cls.ursula = cls.enterClassContext(cls.serve(cls.version))
        cls.headwater = cls.enterClassContext(Server.temporary())
        succeed(f"{cls.ursula.url}/docs", "PUT")

    def run_import(self, streams, code=0, target=None):
        """The differences of each copy."""
        urls = [stream.url for stream in streams]
        flags = ["--as", "docs", "--json", "--url", (target or self.headwater).url]
        done = subprocess.run([BINARY, "import", *urls, *flags], capture_output=True, text=True)
        self.assertEqual(done.returncode, code, done.stderr)
        return [json.loads(line)["differences"] for line in done.stdout.splitlines()]

    def copied(self, stream, at="oldest", target=None):
        """The messages of the copy."""
        url = (target or self.headwater).url + stream.path
        messages = []
        while True:
            page = succeed(f"{url}?offset={at}", headers={"accept": FRAMES})
            body = memoryview(page.body)
            while body:
                end = 4 + int.from_bytes(body[:4], "big")
                messages.append(bytes(body[4:end]))
                body = body[end:]
            at = page["stream-next-offset"]
            if page["stream-up-to-date"]:
                self.assertEqual(at, stream.offsets[-1])
                return messages

    def test_each_history_is_copied_whole_and_a_second_run_appends_the_rest(self):
        histories, streams = zip(*streams_of_all_histories(self.ursula, "all"), strict=True)
        rows = self.run_import(streams)
        for history, stream, differences in zip(histories, streams, rows, strict=True):
            with self.subTest(stream.path):
                self.assert_is_copied(stream)
                if stream.content_type == JSON or history in WITH_BOUNDARIES[self.version]:
                    self.assertEqual(differences, ["offsets_new"])
                    self.assertEqual(self.copied(stream), stream.messages[stream.discarded :])
                else:
                    self.assertEqual(differences, ["offsets_new", "boundaries_new"])
            stream.play([2, "flush", 1])
        self.run_import(streams)
        for stream in streams:
            with self.subTest(stream.path):
                self.assert_is_copied(stream)

    def assert_is_copied(self, stream):
        retained = b"".join(stream.messages[stream.discarded :])
        self.assertEqual(b"".join(self.copied(stream)), retained)
        if stream.covered is not None:
            at = stream.offsets[stream.covered]
            snapshot = succeed(f"{self.headwater.url}{stream.path}/snapshot/{at}")
            self.assertEqual(snapshot.body, STATE)
            later = b"".join(stream.messages[stream.covered :])
            self.assertEqual(b"".join(self.copied(stream, at)), later)

    def test_flushed_streams_of_several_pages_become_messages_of_at_most_a_mebibyte(self):
        types = {"long-json": JSON, "long-text": TEXT, "long-bytes": BYTES}
        streams = [Stream(self.ursula, name, content_type) for name, content_type in types.items()]
        for stream in streams:
            for number in range(10):
                line = b'"%d%s"' % (number, b"x" * 900_000)
                stream.append(line if stream.content_type == JSON else line + b"\n")
            stream.play(["flush", 1])
        with Server.temporary("--memory", "128MiB") as small:
            self.run_import(streams, target=small)
            for stream in streams:
                copied = self.copied(stream, target=small)
                self.assertTrue(b"".join(copied) == b"".join(stream.messages), stream.path)
                self.assertLessEqual(max(map(len, copied)), MIB)

    def test_a_long_message_stays_whole_if_the_source_knows_its_end(self):
        whole = Stream(self.ursula, "long-messages", BYTES)
        trimmed = Stream(self.ursula, "long-trimmed", BYTES).play([1, "publish", "trim"])
        for stream in (whole, trimmed):
            messages = [b"a" * 2 * MIB, b"b", b"c" * 2 * MIB]
            for message in messages:
                stream.append(message)
            (differences,) = self.run_import([stream])
            copied = self.copied(stream)
            self.assertTrue(b"".join(copied) == b"".join(messages))
            self.assertEqual(copied == messages, self.version == OLD)
            # After a trim, the old version does not show whether its first part is one message.
            is_certain = self.version == OLD and stream is whole
            self.assertEqual("boundaries_new" not in differences, is_certain)

    def test_a_stream_that_grows_during_an_import_is_complete_after_the_next_one(self):
        stream = Stream(self.ursula, "growing", BYTES).play([3])
        with ThreadPoolExecutor() as pool:
            running = pool.submit(self.run_import, [stream])
            while not running.done() and len(stream.messages) < 1000:
                stream.play([1])
            running.result()
        tail = succeed(self.headwater.url + stream.path, "HEAD")["stream-next-offset"]
        self.assertIn(tail, stream.offsets[3:])
        self.run_import([stream])
        self.assert_is_copied(stream)
        self.assertEqual(self.copied(stream) == stream.messages, self.version == OLD)

    def test_a_new_snapshot_inside_a_joined_message_is_reported(self):
        whole = Stream(self.ursula, "joined", TEXT).play([2])
        trimmed = Stream(self.ursula, "joined-trimmed", TEXT).play([1, "publish", "trim", 2])
        for stream in (whole, trimmed):
            at = stream.play([1, "flush"]).offsets[-2]
            self.run_import([stream])
            self.assertEqual(ask(f"{self.headwater.url}{stream.path}?offset={at}").status, 400)
            succeed(f"{stream.url}/snapshot/{at}", "PUT", STATE, {"content-type": BYTES})
            succeed(f"{stream.url}/retention/{at}", "PUT")
            stream.play([1])
        self.assertIn("snapshot_omitted", self.run_import([whole])[0])
        self.assertEqual(b"".join(self.copied(whole)), b"".join(whole.messages))
        self.run_import([trimmed], code=4)


class OldMock(Imports, unittest.TestCase):
    version = OLD
    serve = staticmethod(ursula_mock.serve)


class NewMock(Imports, unittest.TestCase):
    version = NEW
    serve = staticmethod(ursula_mock.serve)
