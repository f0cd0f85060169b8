"""The proxy that `HTTP_PROXY`, `HTTPS_PROXY`, `ALL_PROXY` and `NO_PROXY` choose for a URL."""

import urllib.request
from urllib.parse import urlsplit


def proxy_of_environment(url: str) -> str | None:
    parts, proxies = urlsplit(url), urllib.request.getproxies()
    proxy = proxies.get(parts.scheme) or proxies.get("all")
    port = parts.port or (443 if parts.scheme == "https" else 80)
    if not proxy or urllib.request.proxy_bypass(f"{parts.hostname}:{port}"):
        return None
    return proxy if "://" in proxy else f"http://{proxy}"
