"""A request of a script, and what generic clients add to each write."""

import dataclasses
import json
import re
from collections.abc import Callable

METHOD = re.compile(r"(GET|HEAD|OPTIONS|PUT|POST|PATCH|DELETE) /")
CONTENT_TYPES = {"--text": "text/plain", "--json": "application/json"}

#: The headers of a create, with other values than any stream of the scripts has.
SETTINGS = {
    "Stream-TTL": "77777",
    "Stream-Retention": "max-age=777d",
    "Stream-Attrs": '{"client":"generic"}',
    "Stream-Forked-From": "/demo/source",
    "Stream-Fork-Offset": "0" * 20,
}
#: The headers of an append, without its conditions.
OF_APPENDS = {
    "Producer-Id": "generic",
    "Producer-Epoch": "0",
    "Producer-Seq": "0",
    "Stream-Seq": "1",
    "Stream-Closed": "true",
}
#: What serializers write for the members of a subscription's requests that were never set.
EMPTY_MEMBERS = {
    "webhook": {"url": ""},
    "wake_stream": "",
    "pattern": "",
    "streams": [],
    "acks": [],
    "description": None,
    "paused": False,
}


@dataclasses.dataclass(frozen=True)
class Request:
    method: str
    path: str
    headers: dict[str, str]
    body: str

    @classmethod
    def parse(cls, text: str) -> "Request":
        head, *rest = re.split(r" (-d|--text|--json) ", text, maxsplit=1)
        flag, body = rest or ("-d", "")
        line, *fields = head.split(" -H ")
        headers = dict(field.split(": ", 1) for field in fields)
        if flag in CONTENT_TYPES:
            headers["Content-Type"] = CONTENT_TYPES[flag]
        method, path = line.split(" ")
        return cls(method, path, headers, body.encode().decode("unicode_escape"))

    @property
    def is_write(self) -> bool:
        return self.method in ("PUT", "POST", "PATCH", "DELETE")

    @property
    def is_create(self) -> bool:
        """Whether it creates a stream."""
        stream = r"/(v1/stream/(?!__ds)[^~]+|ds/[^/]+/[^/]+|(?!-/|ds/)[^/]+/[^/]+)((/~)?/restore)?"
        return self.method == "PUT" and re.fullmatch(stream, self.path) is not None

    @property
    def is_append(self) -> bool:
        return self.method == "POST" and not re.match("/-/|/v1/stream/__ds/", self.path)

    @property
    def members(self) -> dict[str, object]:
        """The body of a request on a subscription."""
        return json.loads(self.body) if self.body and "/subscriptions/" in self.path else {}

    def adding(self, headers: dict[str, str], members: dict[str, object]) -> "Request":
        """The request's own values stay."""
        body = json.dumps(members | self.members) if self.members else self.body
        return Request(self.method, self.path, headers | self.headers, body)


def unused_headers(request: Request) -> dict[str, str]:
    """The protocol's headers that have no meaning for the route of `request`."""
    if request.is_create:
        return {}
    headers = SETTINGS if request.is_append else SETTINGS | OF_APPENDS
    is_bucket = re.fullmatch(r"(/ds)?/[^/]+", request.path)
    uses_rule = request.method == "PUT" and (is_bucket or "/retention-rule" in request.path)
    used = ["Stream-Retention"] if uses_rule else []
    return {name: value for name, value in headers.items() if name not in used}


def with_other_headers(request: Request, _earlier: list[Request]) -> Request:
    return request.adding(unused_headers(request), {})


def with_repeated_values(request: Request, earlier: list[Request]) -> Request:
    """Repeats the create of its stream, or the stored members and the acks of its subscription."""
    headers: dict[str, str] = {}
    members: dict[str, object] = {}
    for write in earlier:
        if write.path == request.path.removesuffix("/release") + "/ack":
            members |= write.members
        if not f"{request.path}/".startswith(f"{write.path}/"):
            continue
        if write.is_create and not request.is_create:
            headers = {name: value for name, value in write.headers.items() if name in SETTINGS}
        if write.method in ("PUT", "PATCH"):
            members |= write.members
    return request.adding(headers, members)


def with_empty_members(request: Request, _earlier: list[Request]) -> Request:
    members = EMPTY_MEMBERS | ({"lease_ttl_ms": 0} if request.method == "POST" else {})
    request = request.adding(dict.fromkeys(unused_headers(request), ""), members)
    if request.body or request.is_create or request.is_append:
        return request
    headers = {"Content-Type": "application/json"} | request.headers
    return Request(request.method, request.path, headers, "{}")


#: Gets a write, and the earlier writes that have succeeded.
Client = Callable[[Request, list[Request]], Request]
CLIENTS: dict[str, Client] = {
    "with other headers": with_other_headers,
    "with repeated values": with_repeated_values,
    "with empty members": with_empty_members,
}
