"""The server accepts a JSON request if and only if it fits its schema.

Each operation has an example. The test changes one member at a time: it leaves it out, sets it to
null, to a wrong type or beyond its bounds, or adds an unknown one.
"""

import json
import unittest

import jsonschema_rs

from tests.support.server import Server

ROOT_KEY = "a-root-key-that-only-tests-have-0123456789"
SUBSCRIPTION = "/-/subscriptions/{bucket}/{id}"
START = "0" * 20

LIMITED = ["streams", "bytes", "request_rate", "request_burst", "live_readers", "subscriptions"]
LIMITS = {f"max_{name}": 1_000_000 for name in LIMITED}
PULL = {"type": "pull-wake", "pattern": "s*", "streams": ["s"], "wake_stream": "wakes"}
SETTINGS = {**PULL, "lease_ttl_ms": 60_000, "description": "d"}
CURSOR = {"stream": "s", "offset": START, "incarnation": None}
SEEK_CURSOR = {**CURSOR, "record": None, "expected_offset": None, "alarm_at_ms": None}
POOL_CURSOR = {**CURSOR, "alarm_at_ms": 0}
NO_FAILURE = {"error": None, "retry_after_ms": None}
LEASE_ACK = {"lease": "", "acks": [POOL_CURSOR], "done": False, **NO_FAILURE}
ACK_CLAIM = {"worker": "w", "limit": 1}
WAKE = {"wake_id": "w", "generation": 1}
ACK = {**WAKE, "acks": [CURSOR], "done": False}
APPEND = {
    "stream": "s",
    "messages": [1],
    "frames": None,
    "content_type": "application/json",
    "producer": {"id": "p", "epoch": 0, "seq": 0, "retry_age_ms": 0},
    "expected_offset": START,
    "incarnation": None,
    "close": False,
    "attrs": None,
    "create": {"ttl_seconds": 60, "expires_at": None, "retention_rule": None, "attrs": {}},
}

#: The example of each schema of a request, with all of its members that can occur together.
EXAMPLES = {
    "Ack": ACK,
    "Claim": {"worker": "w", "limit": 1},
    "LimitChanges": LIMITS,
    "MultiAppend": {"appends": [APPEND], "atomic": False},
    "MultiRead": {"streams": {"s": {"offset": "-1", "incarnation": None}, "t": "now"}},
    "NewKey": {
        "scopes": ["demo/*:read"],
        "label": "l",
        "expires_in_seconds": 60,
        "token": f"hw_{1:016}_{'A' * 43}",
    },
    "NewLinks": {"streams": ["s"]},
    "NewSignedLink": {"path": "/demo/s", "expires_in_seconds": 60},
    "NewSplit": {
        "target": "s3://store/b",
        "buckets": ["demo"],
        "duplicate_keys": False,
        "allow_weaker_access": False,
    },
    "NewSubscription": {**SETTINGS, "start": "now"},
    "PoolsClaim": {"worker": "w", "limit": 1},
    "Release": WAKE,
    "Seek": {"cursors": [SEEK_CURSOR]},
    "SubscriptionUpdate": {**SETTINGS, "webhook": None, "paused": False, "retry_now": False},
}

#: The same for the wakes of a pool, by the last part of their path. The test fills in the lease.
POOL_EXAMPLES = {
    "ack": ("LeaseAck", LEASE_ACK),
    "release": ("LeaseRelease", {"lease": ""}),
}

#: The changes that a schema cannot judge. A type needs its destination, and a burst its rate.
#: Only a pool reads the limit of a claim. A cursor without a record needs its offset.
#: Limits refuse unknown members, but ignore those of their response.
BEYOND_THE_SCHEMA = {
    ("Claim", "limit"),
    ("NewSubscription", "wake_stream"),
    ("Seek", "offset"),
    ("LimitChanges", "max_request_rate"),
    ("LimitChanges", "unknown"),
}


def variants(value):
    """Each change of one member within `value`: the member's name, and the changed value."""
    if isinstance(value, list):
        for name, changed in variants(value[0]):
            yield name, [changed]
    elif isinstance(value, dict) and value:
        yield "unknown", {**value, "unknown": 0.5}
        for name, member in value.items():
            yield name, {other: value[other] for other in value if other != name}
            numbers = [-1, 2**53] if name.startswith(("max_", "lease_")) else []
            for changed in [None, 0.5, *numbers]:
                yield name, {**value, name: changed}
            for inner, changed in variants(member):
                yield inner, {**value, name: changed}


def schema_of(operation):
    content = operation.get("requestBody", {}).get("content", {})
    return content.get("application/json", {}).get("schema", {})


class Requests(unittest.TestCase):
    def setUp(self):
        environment = {"HEADWATER_ROOT_KEY": ROOT_KEY}
        self.server = self.enterContext(Server.temporary("--auth", environment=environment))
        self.document = self.ask("GET", "/-/openapi.json")[1]
        for stream in ["s", "wakes"]:
            self.assertEqual(self.ask("PUT", f"/demo/{stream}", [])[0], 201)

    def ask(self, method, template, body=None, token=ROOT_KEY):
        headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
        path = template.replace("{name}/claim", "main/claim?timeout_ms=1")
        path = path.format(bucket="demo", id="main")
        answer = self.server.ask(method, path, None if body is None else json.dumps(body), headers)
        return answer.status, json.loads(answer.body or "null")

    def operations(self):
        """Method, path and name of the schema of each operation on a bucket or the server."""
        for path, item in self.document["paths"].items():
            for method, operation in item.items():
                schema = schema_of(operation)
                # The other choices are those of a pool.
                name = schema.get("anyOf", [schema])[0].get("$ref", "").rpartition("/")[2]
                if name not in ("", "JsonContent") and path.startswith("/-/"):
                    yield method.upper(), path, name

    def token_of_a_wake(self):
        self.assertEqual(self.ask("PUT", SUBSCRIPTION, SETTINGS)[0], 201)
        self.assertEqual(self.ask("POST", "/demo/s", 1)[0], 204)
        return self.ask("POST", f"{SUBSCRIPTION}/claim", {"worker": "w"})[1]["token"]

    def test_the_server_refuses_exactly_the_bodies_that_do_not_fit_their_schema(self):
        wake_token = self.token_of_a_wake()
        operations = list(self.operations())
        self.assertEqual({name for _, _, name in operations}, set(EXAMPLES))
        for method, path, name in operations:
            schema = {"$ref": f"#/components/schemas/{name}"}
            token = wake_token if name in ("Ack", "Release") else ROOT_KEY
            for member, body in [("", EXAMPLES[name]), *variants(EXAMPLES[name])]:
                if (name, member) not in BEYOND_THE_SCHEMA:
                    self.compare(schema, method, path, body, token)

    def test_the_same_holds_for_one_or_more_wakes_of_a_pool(self):
        self.assertEqual(self.ask("PUT", SUBSCRIPTION, {"type": "pool", "pattern": "s"})[0], 201)
        self.assertEqual(self.ask("POST", "/demo/s", 1)[0], 204)
        [wake] = self.ask("POST", f"{SUBSCRIPTION}/claim", EXAMPLES["Claim"])[1]["wakes"]
        for verb, (_, example) in POOL_EXAMPLES.items():
            path, one = f"{SUBSCRIPTION}/{verb}", {**example, "lease": wake["lease"]}
            schema = schema_of(self.document["paths"][path]["post"])
            claims = [{"wakes": [one], "claim": ACK_CLAIM}] * (verb == "ack")
            for valid in (one, {"wakes": [one]}, *claims):
                for _, body in [("", valid), *variants(valid)]:
                    self.compare(schema, "POST", path, body)

    def compare(self, schema, method, path, body, token=ROOT_KEY):
        validator = jsonschema_rs.Draft202012Validator({**schema, **self.document})
        with self.subTest(f"{method} {path}", body=body):
            status, response = self.ask(method, path, body, token)
            # A conflict with the state, such as an old wake, is found after the parsing.
            self.assertIn(status, (200, 201, 204, 400, 409), response)
            self.assertEqual(status != 400, validator.is_valid(body), response)

    def test_the_examples_have_each_member_of_their_schemas(self):
        schemas = self.document["components"]["schemas"]
        nested = {"StreamAppend": APPEND, "Cursor": CURSOR, "SeekCursor": SEEK_CURSOR}
        nested |= {"ProducerStamp": APPEND["producer"], "NewStream": APPEND["create"]}
        nested |= {"AckClaim": ACK_CLAIM, "PoolCursor": POOL_CURSOR, **dict(POOL_EXAMPLES.values())}
        for name, example in (EXAMPLES | nested).items():
            left_out = {"webhook"} if name == "NewSubscription" else set()
            self.assertEqual(set(schemas[name]["properties"]) - left_out, set(example), name)
