"""The scheduler of a blocking client, which also serves operations that are no tasks."""

import math
from collections.abc import Coroutine, Generator
from contextvars import Context
from typing import Any, TypeVar

from .._errors import ClientClosed
from .._scheduler import Scheduler, Waiter
from .callers import DirectCaller, direct_caller
from .loop import SharedLoop

T = TypeVar("T")


class BlockingScheduler(Scheduler):
    loop: SharedLoop

    def __init__(self, loop: SharedLoop) -> None:
        super().__init__(loop)
        # Those that are inside `run`.
        self._callers: list[DirectCaller[Any]] = []

    def current_operation(self) -> object:
        return direct_caller(self.loop) or super().current_operation()

    async def run(
        self,
        work: Coroutine[Any, Any, T],
        seconds: float = math.inf,
        context: Context | None = None,
    ) -> T:
        caller = direct_caller(self.loop)
        if not caller or self.is_closed or seconds < math.inf or context is not None:
            return await super().run(work, seconds, context)
        self._callers.append(caller)
        try:
            return await work
        finally:
            self._callers.remove(caller)

    def _new_waiter(self) -> Waiter:
        caller = direct_caller(self.loop)
        return _ThreadWaiter(caller) if caller else super()._new_waiter()

    def _end_waits(self) -> None:
        super()._end_waits()
        for caller in self._callers:
            caller.cancel(ClientClosed)


class _ThreadWaiter:
    """Wakes a thread at once. The callback of a future would wait for the event loop."""

    __slots__ = ("_caller", "_is_done")

    def __init__(self, caller: DirectCaller[Any]) -> None:
        self._caller = caller
        self._is_done = False

    def done(self) -> bool:
        return self._is_done

    def set_result(self, _: None, /) -> None:
        self._is_done = True
        self._caller.wake()

    def __await__(self) -> Generator[Any, None, None]:
        yield self._caller.take_job
