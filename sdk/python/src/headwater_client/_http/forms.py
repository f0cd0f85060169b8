"""The form of each route's success, which tells the server's response from a foreign one."""

import json
import re
from collections.abc import Callable

from .._errors import HeadwaterError, foreign
from .._messages import JSON, media_type
from . import PROBLEM, Request, Response

Form = Callable[[Response], bool]

# The writes whose JSON few callers need.
OPTIONAL_RESULT = re.compile(
    r"(PUT|PATCH) (bucket$|subscription$|/-/limits/)|POST subscription/(ack|callback)$"
)
# The result of these writes repeats the values of their JSON.
CHANGES_SETTINGS = re.compile(r"(PUT|PATCH) (subscription$|/-/limits/)")
ZERO_OFFSET = re.compile(r"[0_]{20,}")


def has_form(request: Request, response: Response) -> bool:
    """Whether a success is as the server sends it. Content is judged without its body."""
    route = _route_of(request)
    if route == "PUT stream" and _type_of(response) == PROBLEM:
        # A new stream can have the content type of refusals.
        return not response.body and "Stream-Next-Offset" in response.headers
    if not response.body and _is_json(response) and OPTIONAL_RESULT.match(route):
        # Other empty JSON has broken off, and is retried.
        return route == "PUT bucket" and _is_receipt(response)
    return any(fits(response) for fits in _forms_of(route))


def is_raw_json_of_append(request: Request, response: Response) -> bool:
    """The caller gets that JSON, and judges it."""
    return request.is_raw and _route_of(request) == "POST stream" and _is_json(response)


def shows_no_effect(request: Request, response: Response, *, is_strict: bool) -> bool:
    """Whether a success has the form of a write, but suggests that this has had no effect."""
    if response.status != 200 or request.method == "GET" or "Producer-Seq" in response.headers:
        return False
    route = _route_of(request)
    if route == "POST stream":
        offset = response.headers.get("Stream-Next-Offset", "")
        return is_strict or ZERO_OFFSET.fullmatch(offset) is not None
    if not CHANGES_SETTINGS.match(route):
        return False
    try:
        return _contradicts(json.loads(request.body or b""), response.json())
    except ValueError:
        return True


def _contradicts(sent: object, result: object) -> bool:
    """Whether a result has another value than the write has set. Lists have another form there."""
    if isinstance(sent, dict) and isinstance(result, dict):
        return any(_contradicts(sent[name], result[name]) for name in sent.keys() & result.keys())
    return not isinstance(sent, list) and sent != result


def lacks_result(request: Request, *, is_strict: bool) -> bool:
    """Whether a call needs the form. Those that return an offset check that themselves."""
    route = _route_of(request)
    forms = _forms_of(route)
    if forms == (_is_content,):
        return not request.is_raw and request.method != "HEAD"
    if forms in ((_is_receipt,), (_is_no_content,)) or OPTIONAL_RESULT.match(route):
        return False
    # These routes could act on a probe.
    return not request.is_raw or is_strict


def foreign_error(response: Response) -> HeadwaterError:
    code = response.error_code()
    return foreign(f"the server's refusal {code}" if code else _type_of(response), response.status)


def _route_of(request: Request) -> str:
    return f"{request.method} {_without_names(request.path)}"


def _forms_of(route: str) -> tuple[Form, ...]:
    return next((forms for pattern, forms in FORMS if pattern.match(route)), (_is_not_a_page,))


def _without_names(path: str) -> str:
    for pattern, resource in RESOURCES:
        if match := pattern.match(path):
            return resource + path[match.end() :]
    return path


def _type_of(response: Response) -> str:
    return media_type(response.headers.get("Content-Type", ""))


def _is_no_content(response: Response) -> bool:
    return response.status == 204


def _is_bare_201(response: Response) -> bool:
    """That is how Ursula answers the creation of a bucket."""
    return response.status == 201 and not _type_of(response)


def _is_receipt(response: Response) -> bool:
    """An offset without messages. The official server's answer to a duplicate has no offset."""
    headers = response.headers
    is_read = response.status == 200 and (bool(response.body) or "Stream-Up-To-Date" in headers)
    if is_read or _type_of(response) == PROBLEM:
        return False
    return "Stream-Next-Offset" in headers or "Producer-Seq" in headers


def _is_content(response: Response) -> bool:
    """Messages or a snapshot, which can have any content type."""
    is_page = "Stream-Next-Offset" in response.headers or "Stream-Up-To-Date" in response.headers
    return is_page or _type_of(response) == "text/event-stream"


def _is_not_a_page(response: Response) -> bool:
    return _is_content(response) or _type_of(response) != "text/html"


def _is_json(response: Response) -> bool:
    return _type_of(response) == JSON or _type_of(response).endswith("+json")


def _is_object(response: Response) -> bool:
    is_success = _is_json(response) and _type_of(response) != PROBLEM
    return is_success and isinstance(response.json(), dict)


def _is_batch(response: Response) -> bool:
    results = response.json() if _is_json(response) else None
    return isinstance(results, list) and bool(results)


def _has(member: str) -> Form:
    """JSON with this member. If it is the first one, the body need not be parsed twice."""
    beginning = f'{{"{member}":'.encode()

    def fits(response: Response) -> bool:
        if not _is_json(response):
            return False
        if response.body.startswith(beginning):
            return True
        return isinstance(value := response.json(), dict) and member in value

    return fits


def _route(pattern: str, *forms: Form) -> tuple[re.Pattern[str], tuple[Form, ...]]:
    return re.compile(pattern), forms


# The first match counts. sdk/typescript has the same routes.
FORMS = [
    _route(r"(PUT|POST) stream$", _is_receipt),
    _route(r"(GET|HEAD) stream(/bootstrap|/snapshot(/.+)?)?$", _is_content),
    _route(r"POST /-/append(/|$)", _has("results")),
    _route(r"POST stream/append-batch$", _is_no_content, _is_batch),
    _route(r"(POST /-/read|GET /-/changes)(/|$)", _is_content, _has("streams")),
    _route(r"DELETE (stream|bucket|subscription|/-/(keys|limits)/)", _is_no_content),
    _route(r"PUT (stream/(attrs|snapshot|retention)|/-/retention-rule/)", _is_no_content),
    _route(r"POST subscription/(seek|streams|release)$", _is_no_content),
    _route(r"POST subscription/claim$", _has("wake_id")),
    _route(r"POST subscription/(ack|callback)$", _has("next_wake")),
    _route(r"(GET|PUT|PATCH) subscription$", _has("lease_ttl_ms"), _has("wake_stream")),
    _route(r"GET subscriptions$", _has("subscriptions")),
    _route(r"GET stream/attrs$", _is_object),
    _route(r"GET stream/info$", _has("tail_offset")),
    # The official servers have no buckets, and create a stream.
    _route(r"PUT bucket$", _is_receipt, _is_bare_201, _has("bucket_id")),
    _route(r"GET (bucket|/-)/streams$", _has("streams")),
    _route(r"GET /-/buckets$", _has("buckets")),
    _route(r"(GET|PUT|PATCH) /-/limits/", _has("bucket_id")),
    _route(r"(GET /-/keys|POST /-/webhook-keys)$", _has("keys")),
    _route(r"POST /-/keys$", _has("key_id")),
    _route(r"POST /-/links$", _has("expires_at_ms")),
    _route(r"POST /-/purge$", lambda response: response.status == 202, _has("requested_at_ms")),
    _route(r"GET /-/purge$", _has("requested")),
    _route(r"GET /-/me$", _has("scopes")),
    _route(r"GET /-/stats$", _has("started_at_ms")),
    _route(r"GET /-/refusals$", _has("refusals")),
    _route(r"GET /-/audit-log$", _has("records")),
    _route(r"GET /-/usage/", _has("stored_bytes")),
    _route(r"GET /-/(top|purge/forks)$", _has("streams")),
    _route(r"GET stream/forks$", _has("forks")),
    _route(r"GET stream/producers$", _has("producers")),
    _route(r"GET stream/boundary$", _has("offset")),
    _route(r"(GET|HEAD) /($|-/(console|app)(/|$))", lambda _: True),
]

# The beginnings of paths that have names in them. The first match counts.
RESOURCES = [
    (re.compile(r"/(-/subscriptions/[^/]+|v1/stream/__ds/subscriptions)/[^/]+"), "subscription"),
    (re.compile(r"/(-/subscriptions/[^/]+|v1/stream/__ds/subscriptions)$"), "subscriptions"),
    (re.compile(r"/v1/stream/(?!__ds/).+?(/~(?=/)|$)"), "stream"),
    (re.compile(r"(/ds)?/[^/]{4,}(?=(/streams)?$)"), "bucket"),
    (re.compile(r"(/ds)?/[^/]{4,}/[^/]+"), "stream"),
]
