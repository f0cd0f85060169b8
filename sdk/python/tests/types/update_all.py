"""The types of `update_all`. `mypy --strict` checks this file, and reports a needless `ignore`."""

from typing import Any

from headwater_client import AsyncStateHandle, StateHandle, update_all
from typing_extensions import assert_type


def blocking(cents: StateHandle[int], name: StateHandle[str], many: list[StateHandle[Any]]) -> None:
    def decide(states: tuple[int, str]) -> list[list[object]]:
        return [[states[0]], [states[1]]]

    async def decide_later(states: tuple[int, str]) -> list[list[object]]:
        return decide(states)

    assert_type(update_all((cents, name), decide).results[1].state, str)
    assert_type(update_all((name, name, cents), lambda _: []).results[2].state, int)
    assert_type(update_all((cents, cents, cents, name), lambda _: []).results[3].state, str)
    assert_type(update_all([cents, cents], lambda _: []).results[1].state, int)
    assert_type(update_all(many, lambda _: []).results[9].state, Any)
    assert_type(update_all((cents, cents), lambda _: []).results[1].state, int)
    update_all((cents, name), lambda states: [[-1], [states[1].upper()]] if states[0] > 0 else [])
    update_all([cents, cents], lambda states: [[-1], [{"a": 1}]] if states[0] > 0 else [])

    update_all((name, cents), decide)  # type: ignore[arg-type]
    update_all((cents, name), decide_later)  # type: ignore[arg-type]
    update_all((cents, name), lambda states: [[states[0].upper()], [1]])  # type: ignore[attr-defined]
    update_all([cents, cents], lambda states: [[states[0].upper()], [1]])  # type: ignore[attr-defined]


async def asynchronous(cents: AsyncStateHandle[int], name: AsyncStateHandle[str]) -> None:
    async def decide(states: tuple[int, str]) -> list[list[object]]:
        return [[states[0]], [states[1]]]

    pair = await update_all((cents, name), decide)
    assert_type(pair.results[1].state, str)
    three = await update_all((name, name, cents), lambda _: [])
    assert_type(three.results[2].state, int)
    four = await update_all((cents, cents, cents, name), lambda _: [])
    assert_type(four.results[3].state, str)
    alike = await update_all([cents, cents], lambda states: [[-1], [1]] if states[0] > 0 else [])
    assert_type(alike.results[1].state, int)
    twins = await update_all((cents, cents), lambda _: [])
    assert_type(twins.results[1].state, int)

    update_all((name, cents), decide)  # type: ignore[arg-type]
