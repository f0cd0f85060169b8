"""The revocation of an API key, which reaches only one cluster."""

import re

from ._address import segment
from ._errors import HeadwaterError
from ._http import Request, Response
from ._session import Session

DUPLICATE = re.compile(r'<([^<>]+)>; rel="duplicate"')


async def revoke(session: Session, key_id: str) -> list[str]:
    """Returns the stores of the other clusters that may have a copy of the key."""
    request = Request("DELETE", f"/-/keys/{segment(key_id)}")

    async def attempt() -> Response | HeadwaterError:
        try:
            return await session.send(request)
        except HeadwaterError as error:
            # The request names no bucket, so no change of a route can help.
            if error.code in ("BUCKET_MOVED", "KEY_NOT_FOUND"):
                return error
            raise

    result = await session.retry(attempt)
    if isinstance(result, Response):
        links = [value for name, value in result.headers.items() if name.lower() == "link"]
        return DUPLICATE.findall(",".join(links))
    if result.code == "KEY_NOT_FOUND":
        return []
    raise result
