"""A write can get a success that does not look like Headwater's, such as `{"ok":true}`.

That may come from a proxy that has passed the write on and replaced the response. It may also come
from a fallback handler that accepts every request, and then the write is lost.

With strict writes turned on, the client tells the two apart by a probe: a request without a body to
the same URL. It is a POST that Headwater would refuse, or a HEAD if the write got 204. A refusal,
or another kind of success than the write got, shows that the route does not accept everything
alike, and the write counts as stored. The same kind of success, or a redirect, makes the write
fail. So does a probe that gets no conclusive response after a few retries.
"""

import asyncio
import re
import time
from contextlib import suppress

from .._errors import HeadwaterError
from . import Prepared, Response, Transport
from .foreign import is_problem
from .redirects import Redirects

# A busy gateway sends these, whatever is behind it.
INCONCLUSIVE = (408, 429, 503, 504)
# Without `Retry-After`, they wait 1, 2, 4 and 8 s.
MAX_RETRIES = 4
HEADER_OF_WRITE = re.compile(r"(content|if|stream|producer(?!-id))-", re.I)


async def probe_confirms(
    transport: Transport, write: Prepared, success: Response, retry_for: float
) -> bool:
    """Whether the route that has sent `success` answers an invalid request in another way."""
    is_empty = success.status == 204
    headers = {
        name: text for name, text in write.headers.items() if not HEADER_OF_WRITE.match(name)
    }
    if not is_empty:
        # The server refuses this header alone, even if a route has given the probe a body.
        headers.setdefault("Producer-Id", "hw-probe")
    probe = write._replace(method="HEAD" if is_empty else "POST", headers=headers, body=None)
    answer = await _send_with_retries(transport, probe, retry_for)
    if answer is None:
        return False
    if answer.status >= 300:
        return answer.status >= 400
    return is_problem(answer) or is_empty != (answer.status == 204)


async def _send_with_retries(
    transport: Transport, probe: Prepared, retry_for: float
) -> Response | None:
    deadline = time.monotonic() + retry_for
    for retries in range(MAX_RETRIES + 1):
        delay = 2**retries
        with suppress(HeadwaterError):
            answer = await Redirects(transport, probe).send()
            if answer.status not in INCONCLUSIVE:
                return answer
            if (asked := answer.headers.get("Retry-After", "")).isdecimal():
                delay = int(asked)
        if retries == MAX_RETRIES or delay >= deadline - time.monotonic():
            break
        await asyncio.sleep(delay)
    return None
