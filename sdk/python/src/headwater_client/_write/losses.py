"""Logs that a writer has lost messages, unless a call raises its error first."""

import sys
import weakref
from contextlib import suppress

from .._errors import log
from .._process import process_id


class Loss:
    """It is logged once, when the writer or the program ends."""

    def __init__(self, writer: object, text: str) -> None:
        self._text, self._process = text, process_id()
        _unreported.add(self)
        weakref.finalize(writer, self.report)
        if multiprocessing := sys.modules.get("multiprocessing.util"):
            # Its processes end without `atexit`.
            multiprocessing.Finalize(writer, self.report, exitpriority=0)

    def dismiss(self) -> None:
        _unreported.discard(self)

    def report(self) -> None:
        with suppress(KeyError):
            _unreported.remove(self)
            if self._process == process_id():
                log.error("%s", self._text)


_unreported: set[Loss] = set()


def report_losses() -> None:
    """A writer can still fail after the exit handler of `weakref` has run."""
    for loss in _unreported.copy():
        loss.report()
