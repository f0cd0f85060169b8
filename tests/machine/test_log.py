"""The binary when its log cannot be written: who reads it is gone or has stopped, or its disk is full.

A line of the log is never worth a request: all of them are answered, and the end is a clean one.
"""

import os
import pathlib
import subprocess
import tempfile
import unittest

from tests.support.measurements import Metrics
from tests.support.server import Server, eventually

#: More lines than a pipe takes (64 KiB).
APPENDS = 1000
#: A path that makes a line of the access log long.
LONG = "/demo/a?offset=now&pad=" + "x" * 30_000
#: More than may wait for the log (1 MiB).
LONG_READS = 60
MIB = 1 << 20
SOON_SECONDS = 30
#: Nobody has to write there yet.
READ = os.O_RDONLY | os.O_NONBLOCK
DROPPED = "headwater_log_lines_dropped_total"


class Log(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory(prefix="headwater-log-")
        self.addCleanup(folder.cleanup)
        self.folder = folder.name
        self.pipe = f"{folder.name}/pipe"
        os.mkfifo(self.pipe)

    def reader(self):
        """Whoever is to read the log, and does not yet."""
        reader = open(self.pipe, "rb", buffering=0, opener=lambda path, _: os.open(path, READ))
        self.addCleanup(reader.close)
        return reader

    def serve(self, *flags, log):
        server = Server(f"{self.folder}/data", *flags, log=log)
        self.addCleanup(lambda: server.is_running() and server.kill())
        return server

    def check_appends(self, server, stream):
        """Every append is answered, and is there once."""
        connection = server.connect()
        self.assertEqual(server.ask("PUT", f"/demo/{stream}", b"").status, 201)
        for _ in range(APPENDS):
            answer = server.ask("POST", f"/demo/{stream}", b".", connection=connection)
            self.assertEqual(answer.status, 204)
        connection.close()
        self.assertEqual(server.ask("GET", f"/demo/{stream}").body, b"." * APPENDS)
        self.assertEqual(server.ask("GET", "/-/healthz").status, 200)

    def dropped(self, server):
        return int(Metrics(server.ask("GET", "/-/metrics").body)[DROPPED])

    def test_a_reader_that_is_gone(self):
        for number, flags in enumerate([[], ["--access-log"]]):
            with self.subTest(flags=flags):
                reader = self.reader()
                server = self.serve(*flags, log=self.pipe)
                reader.close()
                self.check_appends(server, f"gone{number}")
                self.assertEqual(server.stop(), 0)

    def test_a_reader_that_has_stopped_gets_the_rest_later_and_is_told_what_is_missing(self):
        reader = self.reader()
        server = self.serve("--access-log", log=self.pipe)
        self.check_appends(server, "a")
        for _ in range(LONG_READS):
            self.assertEqual(server.ask("GET", LONG).status, 200)
        missing = self.dropped(server)
        self.assertTrue(0 < missing <= LONG_READS, missing)
        seen = bytearray()

        def is_told():
            server.ask("GET", "/-/healthz")
            seen.extend(reader.read(MIB) or b"")
            return b"dropped log lines" in seen

        eventually("the log says what is missing", SOON_SECONDS, is_told)
        self.assertIn(f"lines={missing}", seen.decode())
        self.assertEqual(server.stop(), 0)

    def test_a_reader_that_never_reads_does_not_hold_up_the_end_nor_the_next_start(self):
        reader = self.reader()
        server = self.serve("--access-log", log=self.pipe)
        self.check_appends(server, "a")
        self.assertEqual(server.stop(), 0)
        # The pipe is still full.
        server.start()
        self.assertEqual(server.ask("GET", "/demo/a").status, 200)
        self.assertEqual(server.stop(), 0)
        reader.close()

    def test_a_device_that_takes_nothing(self):
        server = self.serve("--access-log", log="/dev/full")
        self.check_appends(server, "a")
        self.assertGreaterEqual(self.dropped(server), APPENDS)
        self.assertEqual(server.stop(), 0)

    def test_a_full_disk_that_has_the_log_and_the_data(self):
        disk = pathlib.Path(self.folder, "disk")
        disk.mkdir()
        mount = ["mount", "-t", "tmpfs", "-o", f"size={32 * MIB}", "tmpfs", str(disk)]
        if subprocess.run(mount, stderr=subprocess.DEVNULL, check=False).returncode != 0:
            self.skipTest("needs root to mount a disk")
        self.addCleanup(lambda: subprocess.run(["umount", "--lazy", str(disk)], check=False))
        flags = ["--access-log", "--log-file-size", "1MiB", "--disk-reserve", "0"]
        server = Server(str(disk / "data"), *flags, log=str(disk / "log"))
        self.addCleanup(lambda: server.is_running() and server.kill())
        self.assertEqual(server.ask("PUT", "/demo/a", b"text").status, 201)
        hog = disk / "hog"
        with open(hog, "wb", buffering=0) as file:
            for size in [64 * 1024, 1]:
                try:
                    while True:
                        file.write(bytes(size))
                except OSError:
                    pass
        refused = lambda: server.ask("POST", "/demo/a", bytes(200_000)).status == 507
        eventually("the disk is full", SOON_SECONDS, refused)
        for _ in range(100):
            self.assertEqual(server.ask("GET", "/demo/a?offset=now").status, 200)
        self.assertGreater(self.dropped(server), 0)
        hog.unlink()
        accepted = lambda: server.ask("POST", "/demo/a", b"more").status == 204
        eventually("writes resume", SOON_SECONDS, accepted)
        eventually("the log goes on", SOON_SECONDS, lambda: "dropped log lines" in server.log())
        self.assertEqual(server.stop(), 0)


if __name__ == "__main__":
    unittest.main()
