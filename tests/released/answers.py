"""Requests as text, and the parts of their responses that follow from stored data.

Both have the form of `index.json` in `crates/cli/tests/golden`. A request is
`METHOD PATH`, then `-H Name: value` for each header, and then `-d BODY`.
"""

import json
import re
from typing import Any

from tests.support.server import Server

#: Of the headers.
COMPARED = re.compile(r"content-(type|range)|(stream|producer)-.*")
#: Texts for people, settings, and values that depend on the time of the request.
VARYING_MEMBERS = {"title", "detail", "defaults", "last_write_at_ms", "next"}

Answer = dict[str, Any]


def ask(server: Server, request: str) -> Answer:
    head, _, body = request.partition(" -d ")
    line, *fields = head.split(" -H ")
    method, path = line.split(" ")
    sent = dict(field.split(": ", 1) for field in fields)
    response = server.ask(method, path, body or None, sent)
    headers = {name: response[name] for name in response.headers if COMPARED.fullmatch(name)}
    text = response.body.decode()
    if boundary := headers.get("content-type", "").partition("boundary=")[2]:
        headers["content-type"] = headers["content-type"].replace(boundary, "BOUNDARY")
        text = text.replace(boundary, "BOUNDARY")
    answer = {"status": response.status, "headers": headers, "body": text}
    if _is_document(answer):
        answer["body"] = json.dumps(json.loads(text, object_hook=_without_varying))
    return answer


def includes(today: Answer, saved: Answer) -> bool:
    """Today's response may have further headers, and further members in the server's own JSON."""
    if _is_document(saved) and _is_document(today):
        today, saved = ({**it, "body": json.loads(it["body"])} for it in (today, saved))
    return _includes(today, saved)


def of_any_directory(answer: Answer) -> Answer:
    """The answer without the id of the directory, with which each incarnation begins."""
    return json.loads(re.sub(r'(?<=")[0-9a-f]{12,16}(?=-[0-9a-f.]+\\?")', "", json.dumps(answer)))


def _is_document(answer: Answer) -> bool:
    """Whether the body is JSON of the server, and not messages."""
    headers = answer["headers"]
    return "json" in headers.get("content-type", "") and "stream-next-offset" not in headers


def _without_varying(members: dict[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in members.items() if name not in VARYING_MEMBERS}


def _includes(today: Any, saved: Any) -> bool:
    if isinstance(today, dict) and isinstance(saved, dict):
        return all(name in today and _includes(today[name], saved[name]) for name in saved)
    if isinstance(today, list) and isinstance(saved, list):
        return len(today) == len(saved) and all(map(_includes, today, saved))
    return today == saved
