"""The URL of a server."""

import base64
import re
from urllib.parse import quote

from yarl import URL

USER_AND_PASSWORD = re.compile(r"^([^/]*//)([^/?#]*)@")


def parse_server_url(url: str) -> URL:
    if not url.startswith(("http://", "https://")):
        raise ValueError("the URL must begin with http:// or https://")
    # yarl refuses some characters in a password, with an error that can show it.
    escaped = USER_AND_PASSWORD.sub(lambda it: f"{it[1]}{quote(it[2], '%:')}@", url.strip())
    try:
        return URL(escaped)
    except ValueError:
        raise ValueError(
            "the URL has an invalid host or port, or a password with /, ? or #"
        ) from None


def basic_authorization(url: URL) -> dict[str, str]:
    """The header for the user and the password in a URL, if it has them."""
    if not (url.user or url.password):
        return {}
    pair = f"{url.user or ''}:{url.password or ''}".encode()
    return {"Authorization": f"Basic {base64.b64encode(pair).decode()}"}
