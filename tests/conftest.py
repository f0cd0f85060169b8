"""Settings for all Python tests in this folder."""

import unittest

import pytest


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items):
    """With `--dist loadgroup`, the tests of a class with `setUpClass` stay in one process."""
    for item in items:
        bases = item.cls.__mro__ if item.cls else ()
        if any("setUpClass" in vars(base) for base in bases if base is not unittest.TestCase):
            item.add_marker(pytest.mark.xdist_group(f"{item.path.stem}.{item.cls.__name__}"))
