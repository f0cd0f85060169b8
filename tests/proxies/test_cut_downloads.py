"""A long response that is cut is an error behind Caddy, and wget leaves no hole in it."""

import os
import subprocess
import unittest

from tests.cache.test_cut_responses import TEXT, Behind
from tests.support.server import Server, eventually, free_port, listens, missing, temporary_folder


class Caddy:
    """Caddy with its default settings in front of `server`."""

    def __init__(self, folder, server):
        self.port = free_port()
        site = f"bind 127.0.0.1\nreverse_proxy 127.0.0.1:{server.port}"
        text = f"{{\nadmin off\n}}\nhttp://:{self.port} {{\n{site}\n}}\n"
        (folder / "Caddyfile").write_text(text)
        self.process = subprocess.Popen(
            ["caddy", "run"],
            cwd=folder,
            env={"PATH": os.environ["PATH"], "HOME": str(folder)},
            stderr=subprocess.DEVNULL,
        )
        eventually("Caddy listens", 60, lambda: listens(self.port))

    def stop(self):
        self.process.kill()
        self.process.wait()

    host, connect = Server.host, Server.connect


@unittest.skipIf(missing("caddy"), "Caddy is not installed")
class BehindCaddy(Behind, unittest.TestCase):
    """Version 2.6 sends the last chunk even if the server has not."""

    page_size = "1MiB"
    reads = (
        ("/v1/stream/bytes", "*/*"),
        ("/demo/bytes", "*/*"),
        ("/v1/stream/bytes/~/download", "*/*"),
        ("/demo/json/download", "*/*"),
    )

    def start_proxy(self, folder):
        return Caddy(folder, self.server)


@unittest.skipIf(missing("wget"), "wget is not installed")
class Wget(unittest.TestCase):
    def test_it_resumes_a_download_until_the_beginning_is_discarded(self):
        server = self.enterContext(Server.temporary())
        first = server.ask("PUT", "/demo/log", b"one\n", TEXT)
        server.ask("POST", "/demo/log", b"two\nthree\n", TEXT)
        saved = temporary_folder(self) / "download"

        def resume():
            saved.write_text("one\n")
            url = f"{server.url}/demo/log/download"
            command = ["wget", "--no-config", "--no-proxy", "--quiet", "--continue", url]
            ended = subprocess.run(command, cwd=saved.parent, check=False)
            return ended.returncode == 0, saved.read_text()

        self.assertEqual(resume(), (True, "one\ntwo\nthree\n"))
        snapshot = f"/ds/demo/log/snapshot/{first.headers['stream-next-offset']}"
        self.assertEqual(server.ask("PUT", snapshot, b"a state", TEXT).status, 204)
        self.assertEqual(resume(), (False, "one\n"))
