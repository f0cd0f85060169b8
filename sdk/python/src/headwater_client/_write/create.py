"""The request that creates a stream or a fork."""

import json
from collections.abc import Mapping
from typing import TypedDict

from .._endpoint import Endpoint
from .._errors import ignoring
from .._http import Request
from .._http.retries import Retries
from .._models import json_value_of


class CreateOptions(TypedDict, total=False):
    """The configuration with which a state handle creates its stream, as in `Stream.create`."""

    attrs: Mapping[str, object] | None
    """The attributes of the stream."""
    ttl_seconds: int | None
    """The stream expires after so many seconds without a read or a write."""
    retention_rule: str | None
    """A rule such as `max-age=7d, max-bytes=1GiB`."""
    inherit_rule: bool
    """With `False`, the stream does not get the retention rule of its bucket."""


async def create_if_missing(
    endpoint: Endpoint, options: CreateOptions, retries: Retries | None = None
) -> None:
    if _declines_rule(options):
        options = {**options, "retention_rule": "none"}
    with ignoring("STREAM_EXISTS"):
        await create_stream(endpoint, {"Content-Type": endpoint.content_type}, options, retries)


async def create_stream(
    endpoint: Endpoint,
    headers: dict[str, str],
    options: CreateOptions,
    retries: Retries | None = None,
) -> None:
    async def put(further: dict[str, str]) -> None:
        all_headers = endpoint.address.write_headers(headers | _headers_of(options) | further)
        request = Request("PUT", endpoint.address.path, {}, all_headers)
        await endpoint.session.request(request, retries, endpoint.pin)

    if not _declines_rule(options):
        return await put({})
    with ignoring("STREAM_EXISTS"):
        return await put({"Stream-Retention": "none"})
    # Compares the configuration without the rule, and never creates.
    await put({"If-Match": "*"})


def _declines_rule(options: CreateOptions) -> bool:
    return not options.get("inherit_rule", True) and options.get("retention_rule") is None


def _headers_of(options: CreateOptions) -> dict[str, str]:
    headers = {}
    if (ttl_seconds := options.get("ttl_seconds")) is not None:
        headers["Stream-TTL"] = str(ttl_seconds)
    if (attrs := options.get("attrs")) is not None:
        headers["Stream-Attrs"] = json.dumps(
            dict(attrs), separators=(",", ":"), default=json_value_of
        )
    if (rule := options.get("retention_rule")) is not None:
        headers["Stream-Retention"] = rule
    return headers
