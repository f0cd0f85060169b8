"""What the tests of the aged store share. Importing it makes the benchmark importable."""

import os
import sys
import tempfile
import unittest
from contextlib import closing
from pathlib import Path
from unittest import mock

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / folder) for folder in ("bench", "tests/support", "tests/stores")]

import stores  # noqa: E402
from aged_store.meter import CountingRelay  # noqa: E402


class Measured(unittest.TestCase):
    """A class runs its part of the benchmark once, and its tests look at the `costs`."""

    @classmethod
    def setUpClass(cls):
        cls.costs = {}
        folder = tempfile.TemporaryDirectory(prefix="headwater-aged-")
        cls.folder = Path(cls.enterClassContext(folder))

    @classmethod
    def start_minio(cls):
        """Returns an empty URL, and the relay that leads to it."""
        store = cls.enterClassContext(stores.minio())
        cls.enterClassContext(mock.patch.dict(os.environ, store.environ(), clear=True))
        return f"{store.url}/aged", cls.enterClassContext(closing(CountingRelay(store.port)))

    @classmethod
    def report(cls, place, name, cost):
        cls.costs[place, name] = cost

    def requests(self, operation, kind):
        return self.costs["store", operation].requests[kind]
