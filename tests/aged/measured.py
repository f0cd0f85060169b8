"""What the tests of the aged store share."""

import os
import tempfile
import unittest
from contextlib import closing
from pathlib import Path
from unittest import mock

from bench.aged_store.meter import CountingRelay
from tests.stores import stores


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
