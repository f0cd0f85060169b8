"""The result of a step as lines `name: value`, without what differs between two runs."""

import json
import re
from collections.abc import Iterator
from typing import Any

Result = dict[str, str]
MASK = "…"

#: They say nothing about the request, or only how the body travels.
OMITTED_HEADERS = re.compile(
    r"connection|content-length|date|transfer-encoding|server|x-request-id"
)
#: They are recorded only for a request with an `Origin`, since all responses have them.
BROWSER_HEADERS = re.compile(r"access-control-.*|cross-origin-.*|x-content-type-options")
#: Headers and members with times, progress, random values, versions, or texts for people.
MASKED = re.compile(
    r"etag|stream-cursor|streamCursor|retry-after|content-security-policy"
    r"|.*_at(_ms)?|time(_ms)?|ts|.*token|.*incarnation|next|key_id|wake_id|request_id|kid|x|version|commit"
    r"|title|detail|error|message|last_error|pending_since|prepared"
)
#: The same inside of texts: incarnations, ports, boundaries of multipart bodies, and ids.
MASKED_TEXT = re.compile(
    r"\b[0-9a-f]{12,16}-[0-9a-f]+\b|(?<=127\.0\.0\.1:)\d+|(?<=token=)[\w.%-]+|(?<=keys/)[\w-]{16}"
    r"|(?<=s3://headwater/)[0-9a-f]{32}"
)


def of_response(status: int, headers: dict[str, str], body: bytes, has_origin: bool) -> Result:
    result = {"status": str(status)}
    media_type = headers.get("content-type", "")
    text = body.decode("latin-1")
    if boundary := re.search(r"boundary=(\S+)", media_type):
        headers = headers | {"content-type": media_type.replace(boundary[1], MASK)}
        text = text.replace(boundary[1], MASK)
    for name, value in sorted(headers.items()):
        if not OMITTED_HEADERS.fullmatch(name) and (has_origin or not BROWSER_HEADERS.match(name)):
            result[name] = masked(value, name)
    if media_type == "text/event-stream":
        return result | {"json": _line(masked(list(_events(text))))}
    result |= of_output(text, is_json="json" in media_type)
    if media_type == "application/problem+json" and text:
        result["status"] += " " + json.loads(text)["code"]
    return result


def of_output(text: str, is_json: bool) -> Result:
    if not text:
        return {}
    if not is_json:
        return {"text": _line(masked(text))}
    values = json_values(text)
    return {"json": _line(masked(values[0] if len(values) == 1 else values))}


def of_metrics(text: str) -> Result:
    """The type of each metric, and the names of its labels."""
    families: dict[str, set[str]] = {}
    for line in text.splitlines():
        if declared := re.fullmatch(r"# TYPE (\w+) (\w+)", line):
            words = families.setdefault(declared[1].removesuffix("_total"), {declared[2]})
        elif not line.startswith("#"):
            words.update(re.findall(r'[{,](\w+)="', line))
    return {f"metric {name}": ", ".join(sorted(words)) for name, words in sorted(families.items())}


def without_values(result: Result) -> Result:
    kept = {name: value for name, value in result.items() if name in ("status", "exit", "HEAD")}
    names = sorted(set(_names(json.loads(result.get("json", "null")))))
    return kept | ({"members": ", ".join(names)} if names else {})


def json_values(text: str) -> list[Any]:
    """One value, or one in each line."""
    try:
        return [json.loads(text)]
    except ValueError:
        return [json.loads(line) for line in text.splitlines()]


def masked(value: Any, name: str = "") -> Any:
    if isinstance(value, dict):
        return {member: masked(item, member) for member, item in value.items()}
    if isinstance(value, list):
        return [masked(item, name) for item in value]
    if value is not None and MASKED.fullmatch(name):
        return MASK
    return MASKED_TEXT.sub(MASK, value) if isinstance(value, str) else value


def _line(value: Any) -> str:
    return json.dumps(value, ensure_ascii=False, separators=(",", ":"))


def _events(text: str) -> Iterator[dict[str, Any]]:
    """The events of SSE up to the first `control`. How many follow depends on the time."""
    for block in text.split("\n\n"):
        fields = re.findall(r"^(event|id|data): ?(.*)$", block, re.MULTILINE)
        event = dict(fields)
        if "event" not in event:
            continue
        data = "\n".join(value for name, value in fields if name == "data")
        yield event | {"data": json.loads(data) if data.startswith(("[", "{")) else data}
        if event["event"] == "control":
            return


def _names(value: Any, above: str = "") -> Iterator[str]:
    if isinstance(value, list):
        for item in value:
            yield from _names(item, above)
    elif isinstance(value, dict):
        # An output with several kinds of lines names the kind in each.
        kind = value.get("what", value.get("part"))
        above += f"{kind}." if isinstance(kind, str) else ""
        for name, item in value.items():
            yield above + name
            yield from _names(item, f"{above}{name}.")
