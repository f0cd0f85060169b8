"""The default of an option whose effect depends on whether the application has chosen a value."""

from typing import Any


class _Unset:
    """It counts as true, which None would not."""

    def __repr__(self) -> str:
        return "..."


UNSET: Any = _Unset()
