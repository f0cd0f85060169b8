"""Empty environments in which packages are installed: a home directory, and a Debian system."""

import contextlib
import os
import pathlib
import platform
import re
import shutil
import signal
import subprocess
import tempfile
import time

from tests.docs import terminal

ROOT = pathlib.Path(__file__).resolve().parents[2]
PAGE = "docs/install.md"
#: What the pages expect beyond a minimal Debian.
DEBIAN_PACKAGES = ("systemd", "openssl")
OFFLINE = {
    "npm_config_offline": "true",
    "npm_config_update_notifier": "false",
    "PIP_NO_INDEX": "1",
    "UV_OFFLINE": "1",
}

# systemd does not run in a chroot. This records the requests that need it, and passes on the rest.
SYSTEMCTL = """#!/bin/sh
case " $* " in
  *" is-active "*) exit 3 ;;
  *" start "* | *" restart "* | *" stop "* | *" daemon-reload "*) echo "$*" >>/run/requests ;;
  *) SYSTEMD_OFFLINE=1 exec /usr/bin/systemctl "$@" ;;
esac
"""


def debian_archive():
    """A minimal Debian with systemd, kept for later runs. None if this machine cannot make one."""
    if os.geteuid() != 0 or not shutil.which("mmdebstrap"):
        return None
    system = platform.freedesktop_os_release()
    suite = system["VERSION_CODENAME"] if system["ID"] == "debian" else "stable"
    archive = ROOT / f".cache/debian-{suite}-{'-'.join(DEBIAN_PACKAGES)}.tar"
    if not archive.exists():
        archive.parent.mkdir(exist_ok=True)
        partial = archive.with_suffix(".partial.tar")
        include = f"--include={','.join(DEBIAN_PACKAGES)}"
        bootstrap = ["mmdebstrap", "--quiet", "--variant=apt", include, suite, partial]
        subprocess.run(["unshare", "--mount", *bootstrap], check=True)
        partial.rename(archive)
    return archive


class Empty(terminal.Terminal):
    """A terminal in a folder that has only `dist`."""

    dist = None
    enter = ()

    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.home = pathlib.Path(folder.name)
        shutil.copytree(self.dist, self.home / "dist")

    def popen(self, command):
        process = subprocess.Popen(
            [*self.enter, shutil.which("bash"), "--norc", "-ec", command],
            cwd=self.home,
            env=self.environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )
        # npx and uvx have a child.
        process.kill = lambda: process.poll() is None and os.killpg(process.pid, signal.SIGKILL)
        self.addCleanup(process.kill)
        return process

    def type_block(self, first):
        """Runs the block of the page that begins so; what its last command prints."""
        return [self.type(command) for command in terminal.block(PAGE, first)][-1]

    @contextlib.contextmanager
    def timed(self, name):
        start = time.monotonic()
        yield
        print(f"{name}: {time.monotonic() - start:.1f} s from install to first read", flush=True)


class Home(Empty):
    """A user without settings and caches, who has only some of this machine's programs."""

    def setUp(self):
        super().setUp()
        (self.home / "bin").mkdir()
        self.environment = {"HOME": str(self.home), "PATH": str(self.home / "bin"), **OFFLINE}
        self.provide("curl", "dirname", "readlink", "realpath", "sh", "uname")

    def provide(self, *programs):
        for program in programs:
            path = shutil.which(program, path=f"{ROOT}/.venv/bin:{os.environ['PATH']}")
            if not path:
                self.skipTest(f"{program} is not installed")
            (self.home / "bin" / program).symlink_to(path)


class Debian(Empty):
    """Root on a new system, by chroot."""

    archive = None

    def setUp(self):
        if not self.archive:
            self.skipTest("needs root and mmdebstrap to install a new Debian system")
        super().setUp()
        subprocess.run(["tar", "-xf", self.archive, "--numeric-owner", "-C", self.home], check=True)
        self.enter = ["unshare", "--mount-proc", f"--root={self.home}"]
        self.environment = {"PATH": "/usr/local/bin:/usr/sbin:/usr/bin"}
        (self.home / "run/systemd/system").mkdir(parents=True)
        (self.home / "usr/sbin/systemctl").write_text(SYSTEMCTL)
        (self.home / "usr/sbin/systemctl").chmod(0o755)

    def requests(self):
        """What systemd was asked to do since the last call."""
        return self.type("touch /run/requests; cat /run/requests; rm /run/requests")

    def serve_as(self, user, command):
        setpriv = f"setpriv --reuid {user} --regid {user} --clear-groups"
        return self.leave_open(f"exec {setpriv} {command}", "listening on")

    def start_service(self):
        """Starts the enabled unit, if systemd was asked to."""
        self.assertRegex(self.requests(), r"start headwater\b")
        unit = self.type("cat /etc/systemd/system/multi-user.target.wants/headwater.service")
        values = dict(re.findall(r"^(\w+)=(.*)$", unit, re.M))
        self.type(f"cd /var/lib; install -d -m 700 -o {values['User']} {values['StateDirectory']}")
        return self.serve_as(values["User"], values["ExecStart"])
