"""Each name of the previous release still exists, or is in the changelog."""

import os
import unittest

from tests.released import interface, previous
from tests.support.server import BINARY


class Names(unittest.TestCase):
    maxDiff = None

    def test_the_changelog_has_each_name_that_is_gone(self):
        old = interface.names_of(os.environ["HEADWATER_OLD_BINARY"], previous.read)
        today = interface.names_of(BINARY, lambda page: (previous.ROOT / page).read_text())
        for name in [
            ("serve", "HEADWATER_LISTEN"),
            ("key", "create", "--color", "never"),
            ("/-/readyz", "GET", "role"),
            ("error code", "STREAM_NOT_FOUND"),
            ("metric", "headwater_streams"),
        ]:
            self.assertIn(name, old & today)
        self.assertEqual(interface.unannounced(old, today, previous.changes()), [])

    def test_only_the_whole_name_in_the_changelog_counts(self):
        old = {("ls",), ("ls", "--all"), ("ls", "--long"), ("ls", "--long", "yes"), ("rm",)}
        missing = interface.unannounced(old, {("ls",)}, "`--long` and `--all-keys` are removed.")
        self.assertEqual(missing, ["ls --all", "rm"])
