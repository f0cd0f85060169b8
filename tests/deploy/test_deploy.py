"""The Dockerfile and the systemd unit as text. tests/engines runs them."""

import re
import shutil
import subprocess
import unittest

from tests.deploy.rendering import ROOT, image

DOCKERFILE = ROOT / "deploy/Dockerfile"
UNIT = ROOT / "deploy/headwater.service"
SOCKET = ROOT / "deploy/headwater.socket"
BACKUP = sorted(ROOT.glob("deploy/headwater-backup.*"))


class Dockerfile(unittest.TestCase):
    def test_the_last_stage_takes_what_both_first_stages_leave(self):
        """No engine runs the stage that compiles."""
        _, from_source, last = DOCKERFILE.read_text().split("\nFROM ")
        (folder,) = re.findall(r"^WORKDIR (.*)", from_source, re.M)
        (profile,) = re.findall(r"cargo build --profile (\w+) .*--bin headwater", from_source)
        self.assertIn(f"[profile.{profile}]", (ROOT / "Cargo.toml").read_text())
        (volume,) = re.findall(r"^RUN install -d -m 1777 (.*)/data$", from_source, re.M)
        _variables, program, _arguments = image()
        copies = dict(re.findall(r"^COPY --from=build.* (\S+) (\S+)$", last, re.M))
        self.assertEqual(copies, {f"{folder}/target/{profile}/headwater": program, volume: "/"})
        for source in copies:
            self.assertIn(f" {source}", (ROOT / "deploy/prebuilt.Dockerfile").read_text())

    def test_it_does_not_run_as_root(self):
        users = re.findall(r"^(?:FROM .*:|USER )(.*)", DOCKERFILE.read_text(), re.M)
        self.assertEqual(users[-1], "nonroot")


class Unit(unittest.TestCase):
    def values(self, name):
        return re.findall(rf"^{name}=(.*)$", UNIT.read_text(), re.M)

    def test_it_does_not_restart_what_a_restart_cannot_mend(self):
        self.assertEqual(self.values("RestartPreventExitStatus"), ["2 7"])

    @unittest.skipUnless(shutil.which("systemd-analyze"), "systemd-analyze is not here")
    def test_systemd_understands_it(self):
        result = subprocess.run(["systemd-analyze", "verify", "--man=no", UNIT, SOCKET, *BACKUP],
                                capture_output=True, text=True)
        ours = [line for line in result.stderr.splitlines() if "headwater" in line
                and "is not executable" not in line]
        self.assertEqual(ours, [])


if __name__ == "__main__":
    unittest.main()
