"""The systemd unit, started step by step as systemd.exec(5) describes it: its user, its directory
on a disk of its own, its credentials and its capabilities.

    HEADWATER_BINARY=target/release/headwater .venv/bin/pytest tests/deploy
"""

import os
import pathlib
import re
import shutil
import subprocess
import tempfile
import unittest

from tests.support import network
from tests.support.server import BINARY, Server, end_process, ready_url

ROOT = pathlib.Path(__file__).resolve().parents[2]
UNIT, DROP_IN = ROOT / "deploy/headwater.service", ROOT / "deploy/headwater-tls.conf"
SYSUSERS = ROOT / "deploy/headwater.sysusers"
USER = 61_234

# Runs in a mount namespace of its own, where /var/lib is empty but for the disk with the data,
# and /run but for the credentials.
START = """
set -e
mount -t tmpfs tmpfs /run
mkdir /run/credentials
cp -a $CREDENTIALS /run/credentials/$UNIT
mount -t tmpfs tmpfs /var/lib
for name in $STATE; do mkdir -m 700 /var/lib/$name; done
mount -t tmpfs -o mode=700 tmpfs /var/lib/headwater
for name in $STATE; do chown $OWNER:$OWNER /var/lib/$name; done
exec setpriv --reuid $OWNER --regid $OWNER --clear-groups --no-new-privs \\
  --inh-caps=-all,$CAPS --ambient-caps=-all,$CAPS --bounding-set=-all,$CAPS "$@"
"""


def setUpModule():
    """The unit listens on port 443."""
    network.leave()


def values(path, name):
    return re.findall(rf"^{name}=(.*)$", path.read_text(), re.M)


@unittest.skipUnless(os.getuid() == 0 and shutil.which("setpriv"), "needs root and setpriv")
class Steps(unittest.TestCase):
    def test_it_starts_on_a_disk_of_its_own_with_a_certificate_of_root_at_port_443(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        home = pathlib.Path(folder.name)
        home.chmod(0o755)
        Server(home / "own", "--tls", command="dev").stop()
        # What LoadCredential= does: the service can read the copies, and nobody else can.
        credentials = home / "credentials"
        credentials.mkdir(mode=0o700)
        own = {"fullchain.pem": "cert.pem", "privkey.pem": "key.pem"}
        for credential in values(DROP_IN, "LoadCredential"):
            name, source = credential.split(":")
            shutil.copy(home / "own-tls" / own[pathlib.Path(source).name], credentials / name)
            (credentials / name).chmod(0o400)
            os.chown(credentials / name, USER, USER)
        os.chown(credentials, USER, USER)

        settings = dict(value.split("=", 1) for value in values(DROP_IN, "Environment"))
        (capability,) = values(UNIT, "AmbientCapabilities")
        self.assertEqual(values(UNIT, "CapabilityBoundingSet"), [capability])
        # In a namespace of users it would be good for nothing.
        self.assertEqual(values(UNIT, "PrivateUsers"), [])
        self.assertEqual(values(UNIT, "User"), ["headwater"])
        program = home / "headwater"
        shutil.copy(BINARY, program)
        start = values(UNIT, "ExecStart")[0].split()
        environment = {
            "PATH": os.environ["PATH"], "OWNER": str(USER), **settings,
            "CREDENTIALS": str(credentials), "UNIT": UNIT.name,
            "STATE": values(UNIT, "StateDirectory")[0],
            "CAPS": "+" + capability.removeprefix("CAP_").lower(),
        }
        server = subprocess.Popen(
            ["unshare", "--mount", "--propagation", "private", "bash", "-c", START, "bash",
             program, *start[1:]],
            stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, cwd="/", env=environment)
        self.addCleanup(end_process, server)
        self.assertEqual(ready_url(server, server.stderr.read), "https://0.0.0.0:443")
        # The health check of a container, too, which knows the settings and no certificate.
        check = subprocess.run([BINARY, "check"], env={"HEADWATER_LISTEN": "0.0.0.0:443"},
                               capture_output=True, text=True)
        self.assertEqual(check.stdout, "ready\n", check.stderr)
        server.terminate()
        self.assertEqual(server.wait(timeout=30), 0)

    @unittest.skipUnless(shutil.which("systemd-sysusers"), "systemd is not here")
    def test_its_user_is_made(self):
        with tempfile.TemporaryDirectory() as root:
            (pathlib.Path(root) / "etc").mkdir()
            subprocess.run(["systemd-sysusers", f"--root={root}", SYSUSERS], check=True,
                           capture_output=True)
            self.assertIn("headwater:", (pathlib.Path(root) / "etc/passwd").read_text())


if __name__ == "__main__":
    unittest.main()
