"""Verifies the signatures of webhooks."""

import base64
import json
import math
import re
import time
from dataclasses import dataclass
from typing import NamedTuple

from .._address import BUCKET_ID
from .._errors import HeadwaterError
from .._http import Request
from .._results import Wake
from .._scheduler import Signal
from .._session import Session
from .common import parse_cursor

KEY_SET_PATH = "/v1/stream/__ds/jwks.json"
KEY_SET_SECONDS = 300.0
# Anybody can send an unknown key id, so a request for keys counts for this long after its end.
MIN_FETCH_SECONDS = 1.0
# The most requests that count, apart from those that have found their key.
MAX_FETCHES = 8
# How often a webhook waits for the end of another bucket's request.
MAX_WAITS = 32
MAX_AGE_SECONDS = 300
SIGNATURE = re.compile(r"t=([0-9]{1,12}),kid=([\w-]{1,128}),ed25519=([\w-]{86})", re.ASCII)
BUCKET_MEMBER = re.compile(f'"bucket_id":"({BUCKET_ID})"'.encode())


class Key(NamedTuple):
    public: bytes
    fetched_at: float


@dataclass
class Fetch:
    """A request for the keys of a bucket, which a webhook with `key_id` has caused."""

    bucket: str
    key_id: str
    ended_at: float = math.inf
    error: Exception | None = None

    def has_ended(self) -> bool:
        return self.ended_at < math.inf


class WebhookVerifier:
    """Each cluster behind a proxy has its own keys, so a request for keys names the bucket."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self._keys: dict[str, Key] = {}
        self._fetches: list[Fetch] = []
        self._fetch_ended = Signal()

    async def verify(self, body: bytes | str, signature: str | None) -> Wake:
        try:
            from cryptography.exceptions import InvalidSignature
            from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey
        except ImportError as error:
            raise ImportError("verify_webhook needs headwater-client[webhooks]") from error

        if not (parts := SIGNATURE.fullmatch(signature or "")):
            raise _invalid("the header Webhook-Signature is missing or malformed")
        if not isinstance(body, str | bytes | bytearray):
            raise TypeError("verify_webhook takes the raw body as bytes or a str, not a parsed one")
        seconds, key_id, signed = parts.groups()
        if abs(time.time() - int(seconds)) > MAX_AGE_SECONDS:
            raise _invalid(f"its time differs from this clock by more than {MAX_AGE_SECONDS} s")
        data = body.encode(errors="replace") if isinstance(body, str) else body
        if not (key := await self._key(key_id, data)):
            raise _invalid("the server has no key with its id")
        try:
            public_key = Ed25519PublicKey.from_public_bytes(key)
            public_key.verify(_decode(signed), f"{seconds}.".encode() + data)
        except InvalidSignature:
            raise _invalid("it does not match the body") from None
        wake = json.loads(data)
        return Wake(
            bucket_id=wake.get("bucket_id"),
            subscription_id=wake["subscription_id"],
            wake_id=wake["wake_id"],
            generation=wake["generation"],
            streams=[parse_cursor(element) for element in wake["streams"]],
            token=wake["callback_token"],
        )

    async def _key(self, key_id: str, body: bytes) -> bytes | None:
        self._forget_old()
        if key_id not in self._keys:
            member = BUCKET_MEMBER.search(body)
            await self._refresh(key_id, member[1].decode() if member else "")
        key = self._keys.get(key_id)
        return key.public if key else None

    async def _refresh(self, key_id: str, bucket: str) -> None:
        """Waits for the bucket's request. At the limit, that of another one may bring the key."""
        for _ in range(MAX_WAITS):
            own = self._join_or_start(key_id, bucket)
            awaited = [own] if own else list(self._fetches)
            running = [fetch for fetch in awaited if not fetch.has_ended()]
            if running:
                await self._first_end(running)
            if key_id in self._keys:
                return
            if own or not running:
                break
        for fetch in awaited:
            if fetch.error:
                raise fetch.error

    def _join_or_start(self, key_id: str, bucket: str) -> Fetch | None:
        for fetch in self._fetches:
            if fetch.bucket == bucket and not fetch.error:
                return fetch
        if sum(fetch.key_id not in self._keys for fetch in self._fetches) >= MAX_FETCHES:
            return None
        fetch = Fetch(bucket, key_id)
        self._session.scheduler.spawn(self._run(fetch))
        self._fetches.append(fetch)
        return fetch

    async def _first_end(self, running: list[Fetch]) -> None:
        scheduler = self._session.scheduler
        await scheduler.until(self._fetch_ended, lambda: any(map(Fetch.has_ended, running)))

    async def _run(self, fetch: Fetch) -> None:
        query = {"bucket": fetch.bucket} if fetch.bucket else {}
        try:
            key_set = await self._session.json(Request("GET", KEY_SET_PATH, query, bearer=""))
            for key in key_set["keys"]:
                self._keys[key["kid"]] = Key(_decode(key["x"]), time.monotonic())
        except Exception as error:
            fetch.error = error
        finally:
            fetch.ended_at = time.monotonic()
            self._fetch_ended.notify()

    def _forget_old(self) -> None:
        now = time.monotonic()
        for key_id, key in list(self._keys.items()):
            if now - key.fetched_at >= KEY_SET_SECONDS:
                del self._keys[key_id]
        self._fetches = [
            fetch for fetch in self._fetches if now - fetch.ended_at < MIN_FETCH_SECONDS
        ]


def _decode(text: str) -> bytes:
    return base64.urlsafe_b64decode(text + "=" * (-len(text) % 4))


def _invalid(reason: str) -> HeadwaterError:
    return HeadwaterError(f"the signature is not valid: {reason}", 401, "INVALID_SIGNATURE")
