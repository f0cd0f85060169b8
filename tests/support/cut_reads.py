"""Whole reads in a bucket that a server cuts off, as curl sees them through a proxy."""

import json
import random
import subprocess
import unittest
from collections.abc import Callable, Sequence

from tests.support.server import Server

#: A server with these flags stops without finishing its responses.
FLAGS = ("--drain-timeout=1ms", "--slow-reader-timeout=1h")
#: It hardly shrinks.
MESSAGE = random.Random(0).randbytes(1 << 19).hex()
#: More than the buffers between the server and a client take.
MESSAGES = 48
GUARD_SECONDS = 120


def fill(server: Server) -> None:
    """Creates `/demo/long-text` and `/demo/long-json`."""
    for name, content_type in [("text", "text/plain"), ("json", "application/json")]:
        path, headers = f"/demo/long-{name}", {"Content-Type": content_type}
        assert server.ask("PUT", path, None, headers).status == 201
        for _ in range(MESSAGES):
            assert server.ask("POST", path, json.dumps(MESSAGE), headers).status == 204


def assert_all_fail(
    test: unittest.TestCase,
    origins: Sequence[str],
    curl_flags: Sequence[str],
    end_server: Callable[[], object],
) -> None:
    """Begins to read both streams at each origin, and continues after `end_server`."""
    curl = ["curl", "--silent", "--fail", "--insecure", "--compressed", "--noproxy", "*"]
    urls = [f"{origin}/demo/long-{name}" for origin in origins for name in ("text", "json")]
    reads = []
    for url in urls:
        for version in ("--http1.1", "--http2"):
            command = [*curl, *curl_flags, version, url]
            process = test.enterContext(subprocess.Popen(command, stdout=subprocess.PIPE))
            test.addCleanup(process.kill)
            assert process.stdout
            test.assertTrue(process.stdout.peek(1), command)
            reads.append((url, version, process, process.stdout))
    end_server()
    for url, version, process, output in reads:
        with test.subTest(url=url, version=version):
            body = output.read()
            test.assertLess(len(body), MESSAGES * len(MESSAGE))
            # Caddy ends a compressed response regularly. Only JSON is compressed.
            if process.wait(GUARD_SECONDS) == 0:
                test.assertTrue(url.endswith("json"))
                test.assertRaises(ValueError, json.loads, body)
