"""The console's types are those that openapi-typescript generates from the document.

UPDATE=1 ./test openapi     rewrites them
"""

import json
import os
import pathlib
import subprocess
import unittest

from tests.support.server import Server

HERE = pathlib.Path(__file__).resolve().parent
TYPES = HERE.parents[1] / "console/src/api/types.ts"
GENERATOR = [
    HERE / "node_modules/.bin/openapi-typescript",
    "--root-types",
    "--root-types-no-schema-prefix",
]


class ConsoleTypes(unittest.TestCase):
    def test_the_types_are_current(self):
        with Server.temporary() as server:
            document = json.loads(server.ask("GET", "/-/openapi.json").body)
        bodies = json.dumps({**document, "paths": {}})
        types = subprocess.check_output(GENERATOR, input=bodies, text=True)
        if os.environ.get("UPDATE"):
            TYPES.write_text(types)
        self.assertEqual(TYPES.read_text(), types, "run `UPDATE=1 ./test openapi`")
