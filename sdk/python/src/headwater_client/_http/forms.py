"""The form of each route's success, which tells the server's response from a foreign one."""

import json
import re
from collections.abc import Callable
from functools import lru_cache

from .._errors import HeadwaterError, foreign, of_write
from .._messages import JSON, media_type
from .._pin import INCARNATION
from . import PROBLEM, Request, Response

Form = Callable[[Response], bool]

READ = re.compile(r"(GET|HEAD|OPTIONS) |POST /-/read(/|$)")
# The result of these writes repeats the values of their JSON.
CHANGES_SETTINGS = re.compile(r"(PUT|PATCH) (subscription$|/-/limits/)")
# The server ignores these members of a request, or returns them in another form.
NOT_REPEATED = {"bucket_id", "defaults", "streams", "webhook"}
ZERO_OFFSET = re.compile(r"[0_]{20,}")
# Web frameworks also call an empty body or `OK` HTML.
MIN_PAGE_BYTES = 3


def require_form(request: Request, success: Response) -> None:
    """Raises if a success is foreign. A raw read and a HEAD leave the details to their caller."""
    if has_form(request, success):
        return
    route = _route_of(request)
    if not READ.match(route):
        raise of_write(foreign_error(success))
    is_lenient = request.is_raw or route.startswith("HEAD stream")
    if not is_lenient or _is_page(request, success) or _is_refusal(success):
        raise foreign_error(success)


def has_form(request: Request, response: Response) -> bool:
    """Whether a success is as the server sends it. Content is judged without its body."""
    route = _route_of(request)
    forms = _forms_of(route)
    if READ.match(route):
        return any(fits(response) for fits in forms)
    is_read = response.status == 200 and "Stream-Up-To-Date" in response.headers
    if is_read or _is_refusal(response):
        return False
    if _is_receipt in forms and not response.body:
        # Other empty JSON has broken off, and is retried.
        forms = (_is_receipt,)
    return any(fits(response) for fits in forms) and not _contradicts(route, request, response)


def is_stream_read(request: Request) -> bool:
    """Whether the package reads a stream, or one of its resources."""
    is_read = request.method in ("GET", "HEAD") and not request.is_raw
    return is_read and _without_names(request.path).startswith("stream")


def foreign_error(response: Response) -> HeadwaterError:
    code = response.error_code()
    return foreign(f"the server's refusal {code}" if code else _type_of(response), response.status)


def _is_refusal(response: Response) -> bool:
    """A route can hide the status of a refusal, and still pass on its content type or body."""
    if _type_of(response) == PROBLEM:
        # A stream can have that content type.
        return bool(response.body) or not _names_stream(response)
    # The results of an ack can have messages behind them, which can quote a refusal.
    return not response.body.startswith(b'{"results":[') and response.error_code() is not None


def _is_page(request: Request, response: Response) -> bool:
    """A web page, or a page of messages."""
    headers = response.headers
    if "Stream-Next-Offset" in headers:
        # The server sends this policy only with stored content.
        is_page = headers.get("Content-Security-Policy") == "sandbox"
    else:
        has_text = request.method == "HEAD" or len(response.body) >= MIN_PAGE_BYTES
        is_page = has_text and _type_of(response) == "text/html"
    return response.status == 200 and (is_page or "Stream-Up-To-Date" in headers)


def _contradicts(route: str, request: Request, response: Response) -> bool:
    """Whether the result of a write shows that it has had no effect."""
    headers = response.headers
    if response.status != 200 or "Producer-Seq" in headers:
        return False
    if route == "POST stream":
        is_empty = ZERO_OFFSET.fullmatch(headers.get("Stream-Next-Offset", "")) is not None
        return "Producer-Id" in request.headers or (is_empty and bool(request.body))
    if not (CHANGES_SETTINGS.match(route) and _is_json(response) and response.body):
        return False
    try:
        sent, result = json.loads(request.body or b"{}"), response.json()
    except ValueError:
        return True
    if not (isinstance(sent, dict) and isinstance(result, dict)):
        return True
    # `null` asks for a default.
    names = [name for name in result.keys() - NOT_REPEATED if sent.get(name) is not None]
    return any(_setting(sent[name]) != _setting(result[name]) for name in names)


def _setting(value: object) -> object:
    """The server removes the slashes around a pattern or a name."""
    return value.strip("/") or None if isinstance(value, str) else value


def _route_of(request: Request) -> str:
    return f"{request.method} {_without_names(request.path)}"


@lru_cache
def _forms_of(route: str) -> tuple[Form, ...]:
    """Compiles only the patterns that it tries, since all of them would delay the start."""
    fitting = (forms for pattern, forms in FORMS if re.match(pattern, route))
    return next(fitting, (_is_not_a_page,))


def _without_names(path: str) -> str:
    for pattern, resource in RESOURCES:
        if match := pattern.match(path):
            return resource + path[match.end() :]
    return path


def _type_of(response: Response) -> str:
    return media_type(response.headers.get("Content-Type", ""))


def _is_no_content(response: Response) -> bool:
    return response.status == 204


def _names_stream(response: Response) -> bool:
    return "Stream-Next-Offset" in response.headers or INCARNATION in response.headers


def _is_receipt(response: Response) -> bool:
    """The form of a write without a result. A gateway may have replaced the status and the body."""
    return _names_stream(response) or (response.status in (201, 204) and not response.body)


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
        try:
            return isinstance(value := response.json(), dict) and member in value
        except ValueError:
            # Python cannot hold one of its values. The caller may do without that one.
            return f'"{member}"'.encode() in response.body

    return fits


def _route(pattern: str, *forms: Form) -> tuple[str, tuple[Form, ...]]:
    return pattern, forms


# The first match counts. sdk/typescript has the same routes.
FORMS = [
    _route(r"(PUT|POST) stream$", _is_receipt),
    _route(r"(GET|HEAD) stream(/bootstrap|/snapshot(/.+)?)?$", _is_content),
    _route(r"POST /-/append(/|$)", _has("results")),
    _route(r"POST stream/append-batch$", _is_no_content, _is_batch),
    _route(r"(POST /-/read|GET /-/changes)(/|$)", _is_content, _has("streams")),
    _route(r"DELETE (stream|bucket|subscription|/-/(keys|limits)/)", _is_receipt),
    _route(r"PUT (stream/(attrs|snapshot|retention)|/-/retention-rule/)", _is_receipt),
    _route(r"PATCH stream/attrs$", _is_receipt),
    _route(r"POST subscription/(seek|streams)$", _is_receipt),
    _route(r"POST subscription/release$", _is_receipt, _has("results")),
    _route(r"POST subscription/claim$", _has("wakes"), _has("wake_id")),
    _route(r"POST /-/pools/", _has("wakes")),
    _route(r"POST subscription/ack$", _is_receipt, _has("results"), _has("next_wake")),
    _route(r"POST subscription/callback$", _is_receipt, _has("next_wake")),
    _route(r"GET subscription$", _has("lease_ttl_ms"), _has("wake_stream")),
    _route(r"(PUT|PATCH) subscription$", _is_receipt, _has("lease_ttl_ms"), _has("wake_stream")),
    _route(r"GET subscriptions$", _has("subscriptions")),
    _route(r"GET stream/attrs$", _is_object),
    _route(r"GET stream/info$", _has("tail_offset")),
    _route(r"PUT bucket$", _is_receipt, _has("bucket_id")),
    _route(r"GET (bucket|/-)/streams$", _has("streams")),
    _route(r"GET /-/buckets$", _has("buckets")),
    _route(r"GET /-/limits/", _has("bucket_id")),
    _route(r"(PUT|PATCH) /-/limits/", _is_receipt, _has("bucket_id")),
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
