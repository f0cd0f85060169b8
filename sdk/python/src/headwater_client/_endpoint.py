"""A stream as the package's own modules use it."""

from collections.abc import Sequence
from typing import NamedTuple

from ._address import Address
from ._http.retries import Retries
from ._messages import encode
from ._pin import Pin
from ._read.reader import Reader
from ._session import Session
from ._write.append import Append


class Endpoint(NamedTuple):
    session: Session
    address: Address
    content_type: str
    pin: Pin | None

    @property
    def incarnation(self) -> str | None:
        return self.pin.incarnation if self.pin else None

    def operation_pin(self) -> Pin:
        return self.pin or Pin()

    def pinned(self, incarnation: str | None = None) -> "Endpoint":
        return self._replace(pin=Pin(incarnation) if incarnation else self.operation_pin())

    def new_append(self, messages: Sequence[object]) -> Append:
        encoded = encode(messages, self.content_type)
        return Append(self.address, self.content_type, encoded, self.operation_pin())

    def gapless_reader(self, start: dict[str, str], retries: Retries) -> Reader:
        pin = self.operation_pin()
        return Reader(self.session, self.address, pin, start, retries, skip_gaps=False)
