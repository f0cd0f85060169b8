"""The checked options of a state handle."""

from collections.abc import Callable, Mapping
from typing import NamedTuple

from .._unset import UNSET
from .._write.create import CreateOptions


class Options(NamedTuple):
    snapshots: bool
    snapshot_every: int | None
    create: CreateOptions | None
    on_error: Callable[[Exception], object] | None


def checked_options(
    snapshots: bool,
    snapshot_every: int | None,
    create: bool | CreateOptions,
    on_error: Callable[[Exception], object] | None,
) -> Options:
    if snapshot_every is not None and (type(snapshot_every) is not int or snapshot_every < 1):
        raise ValueError("snapshot_every is a number of events from 1")
    if snapshots is UNSET:
        snapshots = snapshot_every is not None
    return Options(snapshots, snapshot_every, _create_options(create), on_error)


def _create_options(create: bool | CreateOptions) -> CreateOptions | None:
    if isinstance(create, bool):
        return {} if create else None
    names = list(CreateOptions.__annotations__)
    if not isinstance(create, Mapping) or create.keys() - {*names, "if_missing"}:
        raise TypeError(f"create is True, or a dict with any of {', '.join(names)}")
    return {**create}
