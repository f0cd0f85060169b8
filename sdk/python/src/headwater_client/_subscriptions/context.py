"""Keeps the context variables that a handler sets from reaching the next one."""

import types
from collections.abc import Callable, Coroutine, Generator
from contextvars import Context
from typing import Any


@types.coroutine
def in_context(context: Context, work: Coroutine[Any, Any, object]) -> Generator[Any, Any, object]:
    """Awaits `work` in another context. A task would cost more than a batch of short messages."""
    step: Callable[[Any], Any] = work.send
    value = None
    while True:
        try:
            awaited = context.run(step, value)
        except StopIteration as end:
            return end.value
        try:
            step, value = work.send, (yield awaited)
        except BaseException as error:
            step, value = work.throw, error
