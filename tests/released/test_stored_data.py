"""Today's binary opens what each release has stored. There is one test for each fixture."""

import re
import unittest

from tests.released import fixtures, previous
from tests.released.opening import FixtureTest


class StoredData(FixtureTest):
    @classmethod
    def add(cls, archive):
        kind = archive.name.removesuffix(".tar.gz")
        name = re.sub(r"\W", "_", f"test_{kind}_of_{archive.parent.name}")
        setattr(cls, name, lambda self: self.open(archive))


for archive in fixtures.FOLDER.glob("*/*.tar.gz"):
    StoredData.add(archive)


class Completeness(unittest.TestCase):
    def test_the_previous_release_has_each_kind_of_fixture(self):
        def kinds(release):
            return {archive.name for archive in fixtures.FOLDER.glob(f"{release}/*.tar.gz")}

        self.assertTrue(kinds("*"))
        self.assertEqual(kinds(previous.VERSION), kinds("*"))
