"""Tells a forked process from its ancestors, whose threads and queues it must not use."""

import os

_forks = 0


def process_id() -> int:
    """uWSGI forks without Python's hooks, and a dead ancestor's process id can be used again."""
    return os.getpid() + (_forks << 32)


def _count_fork() -> None:
    global _forks
    _forks += 1


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_count_fork)
