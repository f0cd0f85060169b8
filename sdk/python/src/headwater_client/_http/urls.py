"""The parts of a server's URL, and the proxy that the environment chooses for it."""

import re
import urllib.request
from urllib.parse import SplitResult, quote, urlsplit

USER_AND_PASSWORD = re.compile(r"^([^/]*//)([^/?#]*)@")


def split_url(url: str) -> SplitResult:
    """`urlsplit` refuses some characters in a password, with an error that shows it."""
    return urlsplit(USER_AND_PASSWORD.sub(lambda it: f"{it[1]}{quote(it[2], '%:')}@", url.strip()))


def port_of(url: SplitResult) -> int:
    try:
        return (443 if url.scheme == "https" else 80) if url.port is None else url.port
    except ValueError:
        # Its text could show a part of the password.
        raise ValueError("the URL has an invalid port, or a password with /, ? or #") from None


def proxy_of_environment(url: str) -> str | None:
    parts, proxies = split_url(url), urllib.request.getproxies()
    proxy = proxies.get(parts.scheme) or proxies.get("all")
    if not proxy or urllib.request.proxy_bypass(f"{parts.hostname}:{port_of(parts)}"):
        return None
    return proxy if "://" in proxy else f"http://{proxy}"
