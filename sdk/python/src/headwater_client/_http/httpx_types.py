"""The clients of httpx, and of httpx2, which has its interface."""

from typing import TYPE_CHECKING

import httpx

if TYPE_CHECKING:
    import httpx2

    HttpxClient = httpx.Client | httpx2.Client
    AsyncHttpxClient = httpx.AsyncClient | httpx2.AsyncClient
else:
    HttpxClient = httpx.Client
    AsyncHttpxClient = httpx.AsyncClient
