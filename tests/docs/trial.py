"""The server of the README's first command. The step `trial` builds it."""

import unittest

from tests.support.server import Server, temporary_folder


class Trial(unittest.TestCase):
    def test_one_line_names_the_optimised_build(self):
        for command in ("dev", "serve"):
            server = Server(temporary_folder(self) / "data", command=command)
            self.assertEqual(server.stop(), 0)
            (line,) = [it for it in server.log().splitlines() if "not optimised" in it]
            self.assertIn("cargo build --release", line)
