"""The start under systemd, and in a container with another user id."""

import os
import shutil
import subprocess
import sys
import unittest
import uuid

from tests.support.server import (
    BINARY,
    END_SECONDS,
    Server,
    end_process,
    ready_url,
    temporary_folder,
)
from tests.support.service_manager import NotifySocket

USER = 12345
SERVE = ("serve", "--listen", "127.0.0.1:0")


class Start(unittest.TestCase):
    def setUp(self):
        self.folder = temporary_folder(self)
        self.program = os.path.abspath(BINARY)
        self.options = {"cwd": self.folder, "env": {}, "text": True}

    def start(self, *arguments):
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        server = subprocess.Popen([self.program, *arguments], **pipes, **self.options)
        self.addCleanup(end_process, server)
        return ready_url(server)

    def error_of(self, *arguments):
        command = [self.program, *arguments]
        ended = subprocess.run(
            command, capture_output=True, timeout=END_SECONDS, check=False, **self.options
        )
        self.assertIn(ended.returncode, (1, 2), ended.stderr)
        return ended.stderr

    def test_systemd_is_told_of_the_start_and_the_stop(self):
        abstract = [f"@{uuid.uuid4()}"] if sys.platform == "linux" else []
        for name in [str(self.folder / "notify"), *abstract]:
            systemd = self.enterContext(NotifySocket(name))
            with Server.temporary(environment=systemd.environment) as server:
                self.assertNotIn("STOPPING", systemd.until("READY"))
                server.terminate()
                systemd.until("STOPPING")

    def test_a_start_that_fails_is_never_ready(self):
        systemd = self.enterContext(NotifySocket(str(self.folder / "notify")))
        self.options["env"] = systemd.environment
        self.error_of(*SERVE, "--tls-cert", "missing", "--tls-key", "missing")
        with Server.temporary() as other:
            self.error_of("serve", "--listen", f"127.0.0.1:{other.port}")
        systemd.setblocking(False)
        self.assertRaises(BlockingIOError, systemd.until, "READY")

    def test_dev_accepts_the_flag_that_it_advises(self):
        exposed = ("dev", "--listen", "[::]:0", "--data-dir", os.devnull)
        advice = self.error_of(*exposed)
        self.assertIn("--insecure", advice)
        self.assertNotIn("--auth", advice)
        # This fails later, but before it listens beyond loopback.
        self.assertIn("data directory", self.error_of(*exposed, "--insecure"))

    @unittest.skipUnless(os.getuid() == 0, "needs root to change the user")
    def test_another_user_needs_only_the_volume(self):
        self.folder.chmod(0o755)
        if not all(parent.stat().st_mode & 0o001 for parent in self.folder.parents):
            self.skipTest("other users cannot reach the temporary folder")
        self.program = shutil.copy(BINARY, self.folder)
        home = self.folder / "home"
        home.mkdir(0o700)
        volume = self.folder / "volume"
        volume.mkdir(0o755)
        self.options |= {"cwd": home, "user": USER, "group": USER}
        data = ("--data-dir", volume / "streams")
        for command in [SERVE, ("dev", "--tls")]:
            error = self.error_of(*command, *data)
            self.assertIn(f"user id {USER}, and {volume} belongs to user id 0", error)

        os.chown(volume, USER, USER)
        self.start(*SERVE, *data)
        self.assertIn("headwater.toml", self.error_of(*SERVE, "--config", "headwater.toml"))
        home.chmod(0o755)
        (home / "headwater.toml").touch(0o600)
        self.assertIn("headwater.toml", self.error_of(*SERVE))
