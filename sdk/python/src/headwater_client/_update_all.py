"""One command on the states of several streams. With asynchronous handles, it is awaited."""

from collections.abc import Callable, Coroutine, Sequence
from functools import partial
from typing import Any, overload

from ._blocking.calls import run
from ._blocking.state import StateHandle, updating
from ._state.decisions import DecideAll, decided_for_all
from ._state.definition import UpdatedAll
from ._state.handle import AsyncStateHandle, run_command

# The server's limit for one request.
MAX_STREAMS = 1000


@overload
def update_all(
    handles: Sequence[StateHandle[Any]],
    decide: Callable[[list[Any]], Sequence[Sequence[object]]],
    *,
    key: str | None = None,
) -> UpdatedAll: ...
@overload
def update_all(
    handles: Sequence[AsyncStateHandle[Any]], decide: DecideAll, *, key: str | None = None
) -> Coroutine[Any, Any, UpdatedAll]: ...
def update_all(
    handles: Sequence[StateHandle[Any]] | Sequence[AsyncStateHandle[Any]],
    decide: DecideAll,
    *,
    key: str | None = None,
) -> UpdatedAll | Coroutine[Any, Any, UpdatedAll]:
    """Like `StateHandle.update`, for several streams of one bucket.

    It stores the events for all of them or for none, and only if each state that `decide` saw is
    still current. With asynchronous handles, await the result.

    ```python
    from headwater_client import update_all

    balance = StateDefinition(name="balance", version=1, initial=0, fold=lambda a, b: a + b)
    account = bucket.states(balance, create=True)
    account("ada").update(lambda _: [100])
    updated = update_all(
        [account("ada"), account("shop")],
        lambda balances: [[-80], [80]] if balances[0] >= 80 else [],
        key="invoice-7",
    )
    print([each.state for each in updated.results])  # [20, 80]
    ```

    Args:
        handles: Those of different streams, from one client. Their definitions can differ.
        decide: Gets the list of the states, and returns a list with at least one event for each
            handle. It refuses the command by returning `[]` or by raising.
        key: An idempotency key, which the stream of the first handle keeps.

    Raises:
        ValueError: The handles do not fit together, or `decide` has returned events for only some.
    """
    blocking = [handle for handle in handles if isinstance(handle, StateHandle)]
    asynchronous = [handle for handle in handles if isinstance(handle, AsyncStateHandle)]
    if len(handles) not in (len(blocking), len(asynchronous)):
        raise TypeError(
            "update_all takes a list of state handles, all blocking or all asynchronous"
        )
    if asynchronous:
        return _update_all(_checked(asynchronous), decide, key)
    wrapped = _checked([handle._handle for handle in blocking])
    with updating(blocking):
        return run(_update_all(wrapped, decide, key))


async def _update_all(
    handles: list[AsyncStateHandle[Any]], decide: DecideAll, key: str | None
) -> UpdatedAll:
    endpoints = [handle._endpoint for handle in handles]
    results = await run_command(handles, partial(decided_for_all, endpoints, decide), key)
    return UpdatedAll(results, results[0].duplicate)


def _checked(handles: list[AsyncStateHandle[Any]]) -> list[AsyncStateHandle[Any]]:
    if not 1 <= len(handles) <= MAX_STREAMS:
        raise ValueError(f"update_all takes 1 to {MAX_STREAMS} state handles")
    first = handles[0]._endpoint
    names = set()
    for handle in handles:
        address = handle._endpoint.address
        if handle._endpoint.session is not first.session:
            raise ValueError("the handles of update_all must come from one client")
        if address.bucket != first.address.bucket:
            raise ValueError(f"{first.address.path} and {address.path} are not in one bucket")
        if address.name in names:
            raise ValueError(f"update_all has got {address.path} twice")
        names.add(address.name)
    return handles
