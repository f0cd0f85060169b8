"""Delays the exit of the program while writers have messages."""

import math
import sys
import threading
import time
from contextlib import suppress

from .._errors import log
from .._write.losses import report_losses
from .patching import green_library, start_thread

IDLE_SECONDS = 10.0
CHECK_SECONDS = 0.02
MAX_EXIT_SECONDS = 60.0
WARN_AFTER_SECONDS = 2.0
THREAD_NAME = "headwater-exit"


class ExitGuard:
    """Waits in a thread that is no daemon: a process of `multiprocessing` skips `atexit`.

    It has no lock, which the loop could wait for while a signal handler waits for the loop. So two
    such threads can run at once.
    """

    def __init__(self) -> None:
        self.is_exiting = False
        self._writers: set[object] = set()
        self._used_at = 0.0
        self._is_guarding = False
        self._exit_began_at = math.inf
        self._has_warned = False

    def add(self, writer: object) -> None:
        self._writers.add(writer)
        if not self._is_guarding:
            with suppress(RuntimeError):
                self._guard()

    def remove(self, writer: object) -> None:
        self._used_at = time.monotonic()
        self._writers.discard(writer)

    def wait(self) -> None:
        """For the end of a process in which the thread cannot start or has ended."""
        self.is_exiting = True
        while self._writers and self._has_time():
            time.sleep(CHECK_SECONDS)
        report_losses()

    def _guard(self) -> None:
        # Under gevent the thread would be a greenlet, which `gevent.wait()` would wait for. The
        # workers of uWSGI would wait at their end for the thread of their parent.
        if not (green_library() or "uwsgi" in sys.modules):
            try:
                self._is_guarding = True
                start_thread(THREAD_NAME, self._watch, daemon=False)
            except BaseException:
                self._is_guarding = False
                raise
        elif multiprocessing := sys.modules.get("multiprocessing.util"):
            multiprocessing.Finalize(None, self.wait, exitpriority=0)
            self._is_guarding = True

    def _watch(self) -> None:
        main = threading.main_thread()
        while True:
            if main.is_alive():
                main.join(IDLE_SECONDS)
            else:
                time.sleep(CHECK_SECONDS)
            if green_library():
                # After a late patch, `threading` no longer shows when the main thread ends.
                self._is_guarding = False
                return
            is_idle = time.monotonic() - self._used_at >= IDLE_SECONDS
            if not self._writers and (is_idle or not main.is_alive()):
                self._is_guarding = False
                if not self._writers:
                    return
                self._is_guarding = True
            if _have_others_ended() and not self._has_time():
                return

    def _has_time(self) -> bool:
        """The time begins at the first call. When it is over, the writers are given up."""
        self._exit_began_at = min(self._exit_began_at, time.monotonic())
        waited = time.monotonic() - self._exit_began_at
        if waited > MAX_EXIT_SECONDS:
            log.error("the program exits, and %d writers have messages", len(self._writers))
            self._writers.clear()
            return False
        if waited > WARN_AFTER_SECONDS and not self._has_warned:
            log.warning("the program waits up to %d s for its writers", MAX_EXIT_SECONDS)
            self._has_warned = True
        return True


def _have_others_ended() -> bool:
    waited_for = (each for each in threading.enumerate() if each.is_alive() and not each.daemon)
    return all(each.name == THREAD_NAME for each in waited_for)
