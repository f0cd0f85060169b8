"""Verifies the signatures of webhooks."""

import asyncio
import base64
import json
import math
import re
import time

from ._errors import HeadwaterError
from ._http import Request
from ._results import Wake
from ._session import Session
from ._wakes import parse_cursor

KEY_SET_PATH = "/v1/stream/__ds/jwks.json"
KEY_SET_SECONDS = 300.0
# Anybody can send an unknown key id, so it causes at most one request in this time.
MIN_FETCH_SECONDS = 1.0
MAX_AGE_SECONDS = 300
SIGNATURE = re.compile(r"t=([0-9]{1,12}),kid=([\w-]{1,128}),ed25519=([\w-]{86})", re.ASCII)


class WebhookVerifier:
    def __init__(self, session: Session) -> None:
        self._session = session
        self._keys: dict[str, bytes] = {}
        self._fetched_at = self._tried_at = -math.inf
        self._fetching: asyncio.Task[None] | None = None

    async def verify(self, body: bytes | str, signature: str | None) -> Wake:
        try:
            from cryptography.exceptions import InvalidSignature
            from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey
        except ImportError as error:
            raise ImportError("verify_webhook needs headwater-client[webhooks]") from error

        if not (parts := SIGNATURE.fullmatch(signature or "")):
            raise _invalid("the header Webhook-Signature is missing or malformed")
        seconds, key_id, signed = parts.groups()
        if abs(time.time() - int(seconds)) > MAX_AGE_SECONDS:
            raise _invalid(f"its time differs from this clock by more than {MAX_AGE_SECONDS} s")
        if not (key := await self._key(key_id)):
            raise _invalid("the server has no key with its id")
        data = body.encode(errors="replace") if isinstance(body, str) else body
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

    async def _key(self, key_id: str) -> bytes | None:
        now, scheduler = time.monotonic(), self._session.scheduler
        if key_id in self._keys and now - self._fetched_at < KEY_SET_SECONDS:
            return self._keys[key_id]
        fetching = self._fetching
        if not fetching or (fetching.done() and now - self._tried_at >= MIN_FETCH_SECONDS):
            fetching = self._fetching = scheduler.spawn(self._fetch())
        await scheduler.join(fetching)
        fetching.result()
        return self._keys.get(key_id)

    async def _fetch(self) -> None:
        try:
            key_set = await self._session.json(Request("GET", KEY_SET_PATH, bearer=""))
        finally:
            self._tried_at = time.monotonic()
        self._keys = {key["kid"]: _decode(key["x"]) for key in key_set["keys"]}
        self._fetched_at = self._tried_at


def _decode(text: str) -> bytes:
    return base64.urlsafe_b64decode(text + "=" * (-len(text) % 4))


def _invalid(reason: str) -> HeadwaterError:
    return HeadwaterError(f"the signature is not valid: {reason}", 401, "INVALID_SIGNATURE")
