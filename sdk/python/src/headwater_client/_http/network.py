"""The proxy and the trusted certificates of a client that has no HTTP client of the application."""

import os
import ssl
import urllib.request
from functools import lru_cache

from yarl import URL

from .urls import parse_server_url

# Redirects can lead to further origins.
MAX_KNOWN_ORIGINS = 16
MAX_TLS_CONTEXTS = 4


class Network:
    def __init__(self, url: str, tls: ssl.SSLContext | None) -> None:
        self._own_tls = tls
        self._default_tls: ssl.SSLContext | None = None
        self._proxy_for = lru_cache(MAX_KNOWN_ORIGINS)(_proxy_of_environment)
        # Loading certificates would block an event loop. It also takes a lock of OpenSSL, which a
        # child never gets if another thread forks meanwhile. So the client's constructor does it.
        self.route_to(parse_server_url(url))

    def route_to(self, url: URL) -> tuple[URL | None, ssl.SSLContext | bool]:
        """The arguments `proxy` and `ssl` of aiohttp."""
        proxy = self._proxy_for(url.scheme, url.raw_host, url.port)
        needs_tls = url.scheme == "https" or (proxy and proxy.scheme == "https")
        return proxy, self._tls() if needs_tls else True

    def _tls(self) -> ssl.SSLContext:
        # gevent and eventlet replace the class `SSLContext`. With a context of the former class,
        # aiohttp would silently accept any certificate.
        if self._own_tls:
            if not isinstance(self._own_tls, ssl.SSLContext):
                raise TypeError("tls must be an ssl.SSLContext, created after any monkey patching")
            return self._own_tls
        if not isinstance(self._default_tls, ssl.SSLContext):
            # The import takes long, and plain HTTP does not need it.
            import certifi

            variables = os.environ.get("SSL_CERT_FILE"), os.environ.get("SSL_CERT_DIR")
            self._default_tls = _default_tls(certifi.where(), variables, ssl.SSLContext)
        return self._default_tls


@lru_cache(MAX_TLS_CONTEXTS)
def _default_tls(certifi_file: str, *_cache_key: object) -> ssl.SSLContext:
    """Trusts the system's store, and certifi's list, because some Pythons have no store."""
    tls = ssl.create_default_context()
    tls.load_verify_locations(certifi_file)
    tls.set_alpn_protocols(["http/1.1"])
    return tls


def _proxy_of_environment(scheme: str, host: str | None, port: int | None) -> URL | None:
    """aiohttp's `trust_env` would read the environment in a thread, for each request."""
    proxies = urllib.request.getproxies()
    named = proxies.get(scheme) or proxies.get("all")
    if not named or urllib.request.proxy_bypass(f"{host}:{port}"):
        return None
    proxy = URL(named if "://" in named else f"http://{named}")
    if proxy.scheme not in ("http", "https"):
        advice = "exempt the server in NO_PROXY, or pass your own HTTP client as http"
        raise ValueError(f"the environment names a {proxy.scheme} proxy: {advice}")
    return proxy
