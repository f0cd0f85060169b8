"""One command on the states of several streams. With asynchronous handles, it is awaited."""

from collections.abc import Coroutine, Sequence
from functools import partial
from typing import Any, TypeVar, overload

from ._blocking.calls import run
from ._blocking.state import StateHandle, updating
from ._state.decisions import BlockingDecideAll, DecideAll, decided_for_all
from ._state.definition import Updated, UpdatedAll
from ._state.handle import AsyncStateHandle, run_command

# The server's limit for one request.
MAX_STREAMS = 1000

A = TypeVar("A")
B = TypeVar("B")
C = TypeVar("C")
D = TypeVar("D")


# With `Sequence` for `list`, a tuple would match two overloads, and mypy would infer `Any`.
@overload
def update_all(
    handles: tuple[StateHandle[A], StateHandle[B]],
    decide: BlockingDecideAll[tuple[A, B]],
    *,
    key: str | None = None,
) -> UpdatedAll[tuple[Updated[A], Updated[B]]]: ...
@overload
def update_all(
    handles: tuple[StateHandle[A], StateHandle[B], StateHandle[C]],
    decide: BlockingDecideAll[tuple[A, B, C]],
    *,
    key: str | None = None,
) -> UpdatedAll[tuple[Updated[A], Updated[B], Updated[C]]]: ...
@overload
def update_all(
    handles: tuple[StateHandle[A], StateHandle[B], StateHandle[C], StateHandle[D]],
    decide: BlockingDecideAll[tuple[A, B, C, D]],
    *,
    key: str | None = None,
) -> UpdatedAll[tuple[Updated[A], Updated[B], Updated[C], Updated[D]]]: ...
@overload
def update_all(
    handles: list[StateHandle[A]],
    decide: BlockingDecideAll[tuple[A, ...]],
    *,
    key: str | None = None,
) -> UpdatedAll[tuple[Updated[A], ...]]: ...
@overload
def update_all(
    handles: tuple[AsyncStateHandle[A], AsyncStateHandle[B]],
    decide: DecideAll[tuple[A, B]],
    *,
    key: str | None = None,
) -> Coroutine[Any, Any, UpdatedAll[tuple[Updated[A], Updated[B]]]]: ...
@overload
def update_all(
    handles: tuple[AsyncStateHandle[A], AsyncStateHandle[B], AsyncStateHandle[C]],
    decide: DecideAll[tuple[A, B, C]],
    *,
    key: str | None = None,
) -> Coroutine[Any, Any, UpdatedAll[tuple[Updated[A], Updated[B], Updated[C]]]]: ...
@overload
def update_all(
    handles: tuple[
        AsyncStateHandle[A], AsyncStateHandle[B], AsyncStateHandle[C], AsyncStateHandle[D]
    ],
    decide: DecideAll[tuple[A, B, C, D]],
    *,
    key: str | None = None,
) -> Coroutine[Any, Any, UpdatedAll[tuple[Updated[A], Updated[B], Updated[C], Updated[D]]]]: ...
@overload
def update_all(
    handles: list[AsyncStateHandle[A]],
    decide: DecideAll[tuple[A, ...]],
    *,
    key: str | None = None,
) -> Coroutine[Any, Any, UpdatedAll[tuple[Updated[A], ...]]]: ...
def update_all(
    handles: Sequence[StateHandle[Any]] | Sequence[AsyncStateHandle[Any]],
    decide: DecideAll[Any],
    *,
    key: str | None = None,
) -> UpdatedAll[Any] | Coroutine[Any, Any, UpdatedAll[Any]]:
    """Like `StateHandle.update`, for several streams of one bucket.

    It stores the events for all of them or for none, and only if each state that `decide` saw is
    still current. With asynchronous handles, await the result.

    ```python
    from headwater_client import update_all


    def pay(balances):
        if balances[0] < 80:
            raise ValueError("no funds")
        return [[-80], [80]]


    balance = StateDefinition(name="balance", version=1, initial=0, fold=lambda a, b: a + b)
    account = bucket.states(balance)
    bucket.stream("ada").create(inherit_rule=False)
    bucket.stream("shop").create(inherit_rule=False)
    account("ada").update(lambda _: [100])
    updated = update_all((account("ada"), account("shop")), pay, key="invoice-7")
    print([each.state for each in updated.results])  # [20, 80]
    ```

    Args:
        handles: The handles of different streams, from one client, and with one lease or none.
            Their definitions can differ.
            In a tuple of two to four handles, each state has its own type. The states of a list
            have one type, which you can declare as `Any`.
        decide: Gets a tuple of the states, and returns a list with at least one event for each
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
    handles: list[AsyncStateHandle[Any]], decide: DecideAll[Any], key: str | None
) -> UpdatedAll[Any]:
    endpoints = [handle._endpoint for handle in handles]
    results = await run_command(handles, partial(decided_for_all, endpoints, decide), key)
    return UpdatedAll(tuple(results), results[0].duplicate)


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
        if address.lease != first.address.lease:
            raise ValueError("the handles of update_all must all have the same lease, or none")
        if address.name in names:
            raise ValueError(f"update_all has got {address.path} twice")
        names.add(address.name)
    return handles
