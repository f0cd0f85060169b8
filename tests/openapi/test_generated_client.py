"""A client that openapi-python-client generates with its default settings uses a server.

    HEADWATER_BINARY=target/release/headwater .venv/bin/pytest tests/openapi
"""

import importlib
import io
import json
import os
import pathlib
import subprocess
import sys
import tempfile
import unittest

from tests.support.server import Server

ROOT_KEY = "a-root-key-that-only-tests-have-0123456789"
TOOLS = pathlib.Path(sys.executable).parent


def generated(module):
    return importlib.import_module(f"headwater_client.{module}")


class GeneratedClient(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        folder = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        environment = {"HEADWATER_ROOT_KEY": ROOT_KEY}
        cls.server = cls.enterClassContext(Server.temporary("--auth", environment=environment))
        document = cls.server.ask("GET", "/-/openapi.json").body
        cls.paths = json.loads(document)["paths"]
        (folder / "openapi.json").write_bytes(document)
        subprocess.run(
            [TOOLS / "openapi-python-client", "generate", "--path", "openapi.json"],
            cwd=folder,
            env={**os.environ, "PATH": f"{TOOLS}{os.pathsep}{os.environ['PATH']}"},
            capture_output=True,
            check=True,
        )
        cls.package = folder / "headwater-client/headwater_client"
        sys.path.insert(0, str(cls.package.parent))
        cls.models = generated("models")

    def call(self, status, operation, *path, token=ROOT_KEY, **arguments):
        with generated("client").AuthenticatedClient(self.server.url, token) as client:
            function = generated(f"api.default.{operation}").sync_detailed
            response = function(*path, client=client, **arguments)
        self.assertEqual(response.status_code, status, response.content)
        return response

    def test_no_operation_is_skipped(self):
        modules = [path.stem for path in (self.package / "api/default").glob("[a-z]*.py")]
        self.assertEqual(len(modules), sum(map(len, self.paths.values())))

    def test_a_json_stream_is_created_appended_to_and_published(self):
        stream = ("demo", "run")
        content = self.models.JsonContent.from_dict
        self.call(201, "put_stream", *stream, content_type="application/json")
        appended = self.call(204, "post_stream", *stream, body=content({"step": 1}))
        offset = appended.headers["stream-next-offset"]
        self.call(204, "put_snapshot_at", *stream, offset, body=content({"steps": 1}))
        batch = self.models.MultiAppend([self.models.StreamAppend("run", messages=[2, 3])])
        results = self.call(200, "post_multi_append", "demo", body=batch).parsed.results
        self.assertEqual(results[0].record_next, 3)

        page = self.call(200, "get_stream", *stream).parsed
        self.assertEqual(json.load(page.payload), [{"step": 1}, 2, 3])
        snapshot = self.call(200, "get_info", *stream).parsed.snapshot
        self.assertEqual((snapshot.record, snapshot.content_type), (1, "application/json"))
        self.assertIn(b"steps", self.call(200, "get_bootstrap", *stream).parsed.payload.read())

    def test_a_stream_of_bytes_has_a_name_with_a_slash(self):
        def file(data):
            return generated("types").File(io.BytesIO(data))

        self.call(201, "put_stream_base", "runs/1", body=file(b"\xff"))
        appended = self.call(204, "post_stream_base", "runs/1", body=file(b"\x00"))
        offset = appended.headers["stream-next-offset"]
        self.call(204, "put_snapshot_at_base", "runs/1", offset, body=file(b"state"))
        snapshot = self.call(200, "get_snapshot_at_base", "runs/1", offset).parsed
        self.assertEqual(snapshot.payload.read(), b"state")
        page = self.call(200, "get_stream_base", "runs/1").parsed
        self.assertEqual(page.payload.read(), b"\xff\x00")

    def test_a_key_is_created_and_has_only_its_scopes(self):
        key = self.call(201, "post_keys", body=self.models.NewKey(["demo/*:read"])).parsed
        self.assertEqual(self.call(200, "get_me", token=key.token).parsed.key_id, key.key_id)
        problem = self.call(403, "put_stream", "demo", "other", token=key.token).parsed
        self.assertEqual(problem.code, "FORBIDDEN")
