"""Finds out whether gevent or eventlet has patched the standard library, and gets around it.

The answer can change at any time: gunicorn patches a worker after it has imported the application.
"""

import gc
import importlib
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Literal

Library = Literal["gevent", "eventlet"]

_PATCH_CHECKS: dict[Library, tuple[str, str]] = {
    "gevent": ("gevent.monkey", "is_module_patched"),
    "eventlet": ("eventlet.patcher", "is_monkey_patched"),
}


def green_library() -> Library | None:
    """The library whose greenlets take the place of threads in the application."""
    for library, (module, function) in _PATCH_CHECKS.items():
        is_patched = module in sys.modules and getattr(sys.modules[module], function, None)
        if is_patched and any(map(is_patched, ("socket", "threading", "thread"))):
            return library
    return None


def original(module: str, name: str) -> Any:
    """A member of a module as it was before any patch."""
    match green_library():
        case "gevent":
            return sys.modules["gevent.monkey"].get_original(module, name)
        case "eventlet":
            return getattr(sys.modules["eventlet.patcher"].original(module), name)
    return getattr(importlib.import_module(module), name)


def start_native_thread(name: str, function: Callable[[], object]) -> None:
    """Starts a thread of the operating system that does not delay the exit."""
    if green_library():
        original("_thread", "start_new_thread")(function, ())
    else:
        start_thread(name, function, daemon=True)


def start_thread(name: str, function: Callable[[], object], *, daemon: bool) -> None:
    """Starts a thread that can end after a later patch."""

    def run() -> None:
        function()
        # A patch changes the thread's id. `threading` raises KeyError unless it knows the new one.
        getattr(threading, "_active", {}).setdefault(threading.get_ident(), thread)

    thread = threading.Thread(target=run, name=name, daemon=daemon)
    with without_finalizers():
        thread.start()


@contextmanager
def without_finalizers() -> Iterator[None]:
    """Pauses the collector, since a finalizer in a starting thread could wait for its starter."""
    was_enabled = gc.isenabled()
    try:
        gc.disable()
        yield
    finally:
        if was_enabled:
            gc.enable()
