"""The blocking Python client in the workers of uWSGI and gunicorn, which fork after the import."""

import http.client
import json
import os
import signal
import socket
import subprocess
import sys
import tempfile
import unittest
from contextlib import closing, suppress
from pathlib import Path

from tests.support.server import BUCKET, Server, eventually

HERE = Path(__file__).resolve().parent
PROGRAMS = Path(sys.executable).parent
PATIENCE_SECONDS = 120
#: The last workers are forked after the parent's idle connection has timed out.
REQUESTS = 10

#: Each worker ends after one request, and is not killed if that takes long.
UWSGI = "uwsgi --master --processes 2 --max-requests 1 --min-worker-lifetime 0"
UWSGI += " --worker-reload-mercy 3600 --wsgi-file app.py --http-socket fd://{}"
GUNICORN = "gunicorn --preload --workers 2 --max-requests 1 --timeout 3600 --bind fd://{} app"


class Workers(unittest.TestCase):
    def setUp(self):
        self.server = self.enterContext(Server.temporary())
        self.server.ask("PUT", f"/{BUCKET}/orders", headers={"Content-Type": "application/json"})
        self.listener = self.enterContext(socket.create_server(("127.0.0.1", 0)))

    def start(self, command, writes_at_import):
        environment = {
            "HOME": self.enterContext(tempfile.TemporaryDirectory()),
            "PATH": os.pathsep.join([str(PROGRAMS), os.environ["PATH"]]),
            "PYTHONPATH": str(HERE.parents[1] / "sdk/python/src"),
            "STREAM_URL": self.server.url,
            "WRITES_AT_IMPORT": "yes" * writes_at_import,
        }
        master = subprocess.Popen(
            command.format(self.listener.fileno()).split(),
            cwd=HERE,
            env=environment,
            pass_fds=[self.listener.fileno()],
            start_new_session=True,
        )
        self.addCleanup(self.kill, master)

    def kill(self, master):
        with suppress(ProcessLookupError):
            os.killpg(master.pid, signal.SIGKILL)
        master.wait()

    def get(self, path):
        address = self.listener.getsockname()
        with closing(http.client.HTTPConnection(*address, timeout=PATIENCE_SECONDS)) as connection:
            connection.request("GET", path)
            return connection.getresponse().read()

    def stored(self):
        return sorted(json.loads(self.server.ask("GET", f"/{BUCKET}/orders").body))

    def check(self, command, writes_at_import):
        self.start(command, writes_at_import)
        workers = {self.get(f"/{number}") for number in range(REQUESTS)}
        self.assertEqual(len(workers), REQUESTS)
        kinds = "appended", "logged", "queued"
        expected = [f"{kind} {number}" for kind in kinds for number in range(REQUESTS)]
        expected += ["appended at the import", "queued at the import"] * writes_at_import
        eventually("all messages", PATIENCE_SECONDS, lambda: len(self.stored()) >= len(expected))
        self.assertEqual(self.stored(), sorted(expected))

    def test_uwsgi_with_a_client_of_the_import(self):
        self.check(UWSGI, writes_at_import=False)

    def test_uwsgi_with_a_client_that_has_written_at_the_import(self):
        self.check(UWSGI, writes_at_import=True)

    def test_gunicorn_with_a_client_that_has_written_at_the_import(self):
        self.check(GUNICORN, writes_at_import=True)


if __name__ == "__main__":
    unittest.main()
