"""Finds the stream that a refusal is about, so that the error can name it."""

import json
import re
from contextlib import suppress
from urllib.parse import unquote

from .._errors import HeadwaterError, naming_stream
from . import Request, Response
from .retries import is_temporary

STREAM = re.compile(r"/v1/stream(/(?!__ds/).+?)(?:/~/.*)?$|(?:/ds)?/([^/]{4,}/(?!streams$)[^/]+)")
ATOMIC_APPEND = re.compile(r"/-/append(?:/([^/]+))?$")


def name_stream(error: HeadwaterError, request: Request, response: Response) -> None:
    """A temporary failure is not about the stream, and a raw request has the caller's own path."""
    if request.is_raw or is_temporary(error):
        return
    is_about_source = (error.code or "").startswith("FORK_")
    source = request.headers.get("Stream-Forked-From") if is_about_source else None
    if match := STREAM.match(source or request.path):
        naming_stream(error, unquote(match[1] or match[2]))
    elif match := ATOMIC_APPEND.match(request.path):
        with suppress(ValueError, KeyError, TypeError):
            naming_stream(error, f"{match[1] or ''}/{json.loads(response.body)['stream']}")
