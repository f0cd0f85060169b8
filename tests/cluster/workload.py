"""A client that makes random changes in its own bucket, and records each state with its times."""

import dataclasses
import http.client
import json
import math
import random
import time

ROOT_KEY = "k" * 32
AUTH = ("--auth", "--root-key", ROOT_KEY, "--public-metrics")
STREAMS = "abcde"


def now_ms():
    return time.time_ns() // 1_000_000


def ask(node, method, path, body=None, headers=None, token=ROOT_KEY):
    return node.ask(method, path, body, {"Authorization": f"Bearer {token}", **(headers or {})})


@dataclasses.dataclass(frozen=True)
class Stream:
    """`data` begins at the retained offset `start`. `snapshot` is an offset and a body."""

    data: bytes = dataclasses.field(repr=False)
    start: int
    end: int
    snapshot: tuple[int, bytes] | None = None


@dataclasses.dataclass
class Change:
    """`state` has the streams by path, and `True` for the label of each valid API key."""

    request: str
    state: dict
    sent_ms: float
    acknowledged_ms: float = math.inf


class Writer:
    def __init__(self, node, bucket, seed):
        self.bucket, self.random = bucket, random.Random(f"{seed} {bucket}")
        self.paths = [f"/{bucket}/{name}" for name in STREAMS]
        self.tokens, self.key_ids = {}, {}
        assert ask(node, "PUT", f"/{bucket}").status == 201
        self.changes = [Change("", {}, -math.inf, -math.inf)]

    def write(self, node, stopped):
        """Makes changes until `stopped` is set, or one has an unknown outcome."""
        while not stopped.wait(self.random.choice([0, 0, 0.003, 0.03])):
            state = dict(self.changes[-1].state)
            method, path, body, headers = self.choose(state)
            change = Change(f"{method} {path} {headers}", state, now_ms())
            self.changes.append(change)
            try:
                answer = ask(node, method, path, body, headers)
            except (ConnectionError, http.client.HTTPException):
                return
            if answer.status == 503:
                return
            if answer.status == 409 and b"STREAM_HELD" in answer.body:
                self.changes.pop()
                continue
            assert answer.status in (201, 204), (change.request, answer.status, answer.body)
            change.acknowledged_ms = now_ms() + 1
            if path == "/-/keys":
                key, label = json.loads(answer.body), json.loads(body)["label"]
                self.tokens[label], self.key_ids[label] = key["token"], key["key_id"]

    def choose(self, state):
        """A random request. Applies its effect to `state`."""
        path, draw = self.random.choice(self.paths), self.random.random()
        data = self.random.randbytes(self.random.choice([1, 200, 5_000, 40_000, 60_000]))
        stream, sources = state.get(path), [it for it in self.paths if it in state]
        if draw < 0.1:
            return self.choose_for_keys(state)
        if not stream and sources and draw < 0.4:
            source = self.random.choice(sources)
            state[path] = state[source]
            return "PUT", path, None, {"Stream-Forked-From": source}
        if not stream:
            state[path] = Stream(data, 0, len(data))
            return "PUT", path, data, {}
        covered = stream.snapshot[0] if stream.snapshot else 0
        if draw < 0.22:
            del state[path]
            return "DELETE", path, None, {}
        if draw < 0.35 and covered < stream.end:
            state[path] = dataclasses.replace(stream, snapshot=(stream.end, data[:20]))
            return "PUT", f"{path}/snapshot/{stream.end:020}", data[:20], {}
        if draw < 0.5 and covered > stream.start:
            kept = stream.data[covered - stream.start :]
            state[path] = dataclasses.replace(stream, data=kept, start=covered)
            return "PUT", f"{path}/retention/{covered:020}", None, {}
        state[path] = dataclasses.replace(
            stream, data=stream.data + data, end=stream.end + len(data)
        )
        return "POST", path, data, {}

    def choose_for_keys(self, state):
        valid = [label for label in self.key_ids if label in state]
        if valid and self.random.random() < 0.5:
            label = self.random.choice(valid)
            del state[label]
            return "DELETE", f"/-/keys/{self.key_ids[label]}", None, {}
        label = f"{self.bucket} {len(self.changes)}"
        state[label] = True
        body = json.dumps({"scopes": ["*:read"], "label": label})
        return "POST", "/-/keys", body, {"Content-Type": "application/json"}

    def settle(self, node):
        """Checks the present state, and finds out whether the last change was applied."""
        state, last = self.read(node), self.changes[-1]
        if last.acknowledged_ms == math.inf and state != last.state:
            self.changes.pop()
        else:
            last.acknowledged_ms = min(last.acknowledged_ms, now_ms() + 1)
        assert state == self.changes[-1].state, (state, self.changes[-1])

    def possible_at(self, at_ms):
        """From the last change that was acknowledged by then, to the last that was sent."""
        sent = [change for change in self.changes if change.sent_ms <= at_ms]
        return sent[max(no for no, it in enumerate(sent) if it.acknowledged_ms <= at_ms) :]

    def read(self, node):
        """The state of this writer's streams and keys on `node`."""
        labels = [key["label"] for key in json.loads(ask(node, "GET", "/-/keys").body)["keys"]]
        state = {label: True for label in labels if label.startswith(self.bucket)}
        for label, token in self.tokens.items():
            status = ask(node, "GET", "/demo/streams", token=token).status
            assert status == (200 if label in state else 401), (label, status)
        for path in self.paths:
            head = ask(node, "HEAD", path)
            assert head.status in (200, 404, 410), (path, head.status)
            if head.status == 200:
                state[path] = read_stream(node, path, head)
        return state


def read_stream(node, path, head):
    def get(suffix):
        answer = ask(node, "GET", path + suffix)
        assert answer.status == 200, (path + suffix, answer.status, answer.body)
        return answer.body

    start, end = int(head["stream-retained-offset"] or 0), int(head["stream-next-offset"])
    covered = head["stream-snapshot-offset"]
    snapshot = covered and (int(covered), get(f"/snapshot/{covered}"))
    return Stream(get(f"?offset={start:020}"), start, end, snapshot)
