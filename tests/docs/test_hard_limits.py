"""The table of hard limits: the server accepts each figure, and refuses the next larger one."""

import json
import re
import subprocess
import unittest
from itertools import count

import tomllib

from tests.docs.terminal import BINARY, ROOT
from tests.support.server import BUCKET, Server

LIMITS = (ROOT / "docs/limits.md").read_text()
PAGE = LIMITS.split("\n## Hard limits\n")[1].split("\n## ")[0]
ROW = re.compile(r"^\| (.*?) \| (.*?) \|(.*)\| (\d+) \|$", re.M)
JSON = {"Content-Type": "application/json"}
NAMES = (f"/{BUCKET}/s{number}" for number in count())
POOL = f"/-/subscriptions/{BUCKET}/pool"


def amount(text):
    """The first number of a cell or of a setting, in bytes if it is a size."""
    digits, unit = re.match(r"([\d,]+) ?([KM]iB)?", text).groups()
    return int(digits.replace(",", "")) << {None: 0, "KiB": 10, "MiB": 20}[unit]


#: The limit, the setting and the status of each row.
ROWS = {
    what: (most, setting.strip("` -"), int(status))
    for what, most, setting, status in ROW.findall(PAGE)
}


def put(path, body=None, headers=None):
    return "PUT", path, body, headers


def send(method, path, members):
    return method, path, json.dumps(members), JSON


def producer(name):
    return {"Producer-Id": name, "Producer-Epoch": "0", "Producer-Seq": "0"}


def subscribe(**members):
    name = next(NAMES).rpartition("/")[2]
    return send("PUT", f"/-/subscriptions/{BUCKET}/{name}", {"pattern": "a"} | members)


#: For each row, requests of the size `n`. The streams `json` and `text` and the pool exist.
REQUESTS = {
    "name of a bucket": lambda n: [put("/" + "b" * n)],
    "`{bucket}/{stream}` together": lambda n: [put("/" + f"{BUCKET}/".ljust(n, "s"))],
    "path of a stream under `/v1/stream/`": lambda n: [put("/v1/stream/" + "s" * n)],
    "message, or all messages of one request": lambda n: [put(next(NAMES), bytes(n))],
    "attributes of a stream": lambda n: [
        ("PUT", f"/{BUCKET}/json/attrs", '{"a":"'.ljust(n - 2, "x") + '"}', JSON)
    ],
    "content type": lambda n: [put(next(NAMES), None, {"Content-Type": "a/".ljust(n, "b")})],
    "nesting of JSON": lambda n: [put(next(NAMES), "[" * n + "1" + "]" * n, JSON)],
    "JSON messages in one request": lambda n: [send("PUT", next(NAMES), [1] * n)],
    "messages in one `append-batch`": lambda n: [
        ("POST", f"/{BUCKET}/text/append-batch", b"\0\0\0\1x" * n, None)
    ],
    "streams in one `/-/append` or `/-/read`": lambda n: [
        send("POST", f"/-/append/{BUCKET}", {"appends": [{"stream": "json", "messages": [1]}] * n}),
        send("POST", f"/-/read/{BUCKET}", {"streams": {f"r{it}": "-1" for it in range(n)}}),
    ],
    "named streams of a change feed": lambda n: [
        ("GET", f"/-/changes/{BUCKET}?" + "&".join(f"stream=r{it}" for it in range(n)), None, None)
    ],
    "entries in one page of a listing": lambda n: [
        ("GET", f"/{BUCKET}/streams?limit={n}", None, None)
    ],
    "idempotency key or producer id": lambda n: [
        ("POST", f"/{BUCKET}/text", "x", producer("k" * n))
    ],
    "id or pattern of a subscription": lambda n: [
        send("PUT", f"/-/subscriptions/{BUCKET}/{'i' * n}", {"type": "pool", "pattern": "a"}),
        subscribe(type="pool", pattern="p" * n),
    ],
    "streams that one claim of a pool asks for": lambda n: [
        send("POST", f"{POOL}/claim", {"worker": "a", "limit": n})
    ],
    # No stream matches the pattern, so the server sends no webhook.
    "URL of a webhook": lambda n: [
        subscribe(type="webhook", webhook={"url": "http://127.0.0.1:9/".ljust(n, "u")})
    ],
    "scopes of an API key": lambda n: [
        send("POST", "/-/keys", {"scopes": [f"{BUCKET}/{it}:read" for it in range(n)]})
    ],
}
KEYS = "[idempotency keys of a stream](#keys-of-a-stream) in 7 days"
#: The file, the constant and the error code of each limit that takes long to reach.
CONSTANTS = {
    "streams in a chain of forks": ("values.rs", "FORK_DEPTH_MAX", "FORK_TOO_DEEP"),
    "leases of a pool": ("subscription/pool.rs", "LEASES_MAX", "LEASE_LIMIT"),
    "redacted ranges of a stream": ("stream/redact.rs", "RANGES_MAX", "REDACTION_BLOCKED"),
    "streams that one redaction changes, with all forks": (
        "stream/redact/family.rs",
        "STREAMS_MAX",
        "REDACTION_BLOCKED",
    ),
}


def headwater(*arguments):
    environment = {"HEADWATER_CONFIG": "/dev/null"}
    command = [BINARY, *arguments]
    return subprocess.run(command, capture_output=True, text=True, env=environment, check=False)


class Table(unittest.TestCase):
    def start(self, *flags):
        self.server = self.enterContext(Server.temporary(*flags))
        self.expect(201, send("PUT", f"/{BUCKET}/json", [1]), put(f"/{BUCKET}/text", "x"))

    def expect(self, status, *requests):
        for request in requests:
            self.assertEqual(self.server.ask(*request).status, status, request[1])

    def test_each_row_is_checked(self):
        with_setting = {what for what, (_, setting, _) in ROWS.items() if setting}
        self.assertEqual(set(ROWS), {*REQUESTS, *with_setting, *CONSTANTS})
        self.assertEqual(len(ROWS), PAGE.count("\n| ") - 2)

    def test_a_request_at_a_limit_succeeds_and_a_larger_one_is_refused(self):
        self.start()
        self.expect(201, send("PUT", POOL, {"type": "pool", "pattern": "json"}))
        for what, requests in REQUESTS.items():
            most, _, status = ROWS[what]
            with self.subTest(what):
                self.expect(status, *requests(amount(most) + 1))
                for request in requests(amount(most)):
                    self.assertLess(self.server.ask(*request).status, 300)

    def test_each_setting_has_the_default_and_the_status_of_its_row(self):
        defaults = tomllib.loads(headwater("config", "show").stdout)
        settings = (ROOT / "docs/configuration.md").read_text()
        for what, (most, setting, status) in ROWS.items():
            if setting:
                self.assertRegex(settings, rf"\n\| `--{setting}` .*\(else {status}\b")
            if setting and what != KEYS:
                self.assertEqual(amount(str(defaults[setting])), amount(most), what)

    def test_a_small_server_takes_the_fewest_keys_and_none_takes_more_than_the_most(self):
        limits, setting, status = ROWS[KEYS]
        fewest, most = map(amount, limits.split(" to "))
        checks = (headwater("config", "check", f"--{setting}={it}") for it in (most, most + 1))
        self.assertEqual([check.returncode for check in checks], [0, 2])
        self.start("--memory", "96MiB")
        for first in range(0, fewest, 1000):
            keys = ({"id": str(key), "epoch": 0, "seq": 0} for key in range(first, first + 1000))
            appends = [{"stream": "json", "messages": [1], "producer": key} for key in keys]
            response = self.server.ask(*send("POST", f"/-/append/{BUCKET}", {"appends": appends}))
            self.assertEqual({it["status"] for it in json.loads(response.body)["results"]}, {200})
        self.expect(status, ("POST", f"/{BUCKET}/json", "1", JSON | producer("one more")))

    def test_the_limits_that_take_long_to_reach_are_those_of_the_source(self):
        errors = (ROOT / "docs/errors.md").read_text()
        for what, (file, constant, code) in CONSTANTS.items():
            most, _, status = ROWS[what]
            source = (ROOT / "crates/core/src" / file).read_text()
            (value,) = re.findall(rf"const {constant}: usize = ([\d_]+);", source)
            self.assertEqual(int(value), amount(most), what)
            self.assertIn(f"| `{code}` | {status} |", errors)

    def test_names_follow_the_rules_below_the_table(self):
        shortest = int(re.search(r"at least (\d+) characters", PAGE)[1])
        self.start()
        self.expect(201, *map(put, ["/" + "b" * shortest, "/a-_0", "/v1/stream/chats/42"]))
        self.expect(201, put(f"/{BUCKET}/%F0%9F%8D%B5%20%3F"))
        self.expect(400, put("/Demo"), *(put(f"/{BUCKET}/{it}") for it in ("a%2Fb", "a..b", "%00")))
        self.expect(404, put(f"/{BUCKET}/chats/42"))
        for refused in ("/" + "b" * (shortest - 1), f"/{BUCKET}/streams"):
            self.assertGreaterEqual(self.server.ask(*put(refused)).status, 400)


if __name__ == "__main__":
    unittest.main()
