"""Snapshots on a disk that has room for their bodies and none to make them visible."""

import unittest

from tests.machine import test_disk
from tests.machine.test_disk import MIB, SOON_SECONDS, Server, eventually

SNAPSHOTS = 6
BODY_BYTES = 20_000
#: A file of the log takes a share of what is free. With this reserve that is more than may be
#: taken, when a few small bodies still may.
RESERVE = 6 * MIB


class Refused(test_disk.Disk):
    def serve_full(self):
        """A server whose log has no room left, and the tail of its stream `a`."""
        log = f"{self.folder}/server.log"
        server = Server(str(self.disk / "data"), "--disk-reserve", str(RESERVE), log=log)
        self.servers.append(server)
        self.create(server, "a")
        self.create(server, "probe")
        for size in [64_000, 4_000, 100, 1]:
            connection = server.connect()
            while server.ask("POST", "/demo/a", b"x" * size, connection=connection).status == 204:
                pass
            connection.close()
        return server, server.ask("HEAD", "/demo/a")["stream-next-offset"]

    def test_snapshots_that_are_refused_leave_no_body(self):
        self.mount()
        server, tail = self.serve_full()
        # A full log may still have room for one snapshot. That one keeps its body.
        probe = server.ask("PUT", f"/demo/probe/snapshot/{0:020}", bytes(BODY_BYTES))
        self.assertIn(probe.status, [204, 507], probe.body)
        for number in range(SNAPSHOTS):
            answer = server.ask("PUT", f"/demo/a/snapshot/{tail}", bytes(BODY_BYTES + number))
            self.assertEqual(answer.status, 507, answer.body)
        bodies = self.disk / "data" / "blob"
        gone = lambda: len(list(bodies.iterdir())) == int(probe.status == 204)
        eventually("what was refused is gone from the disk", SOON_SECONDS, gone)


if __name__ == "__main__":
    unittest.main()
