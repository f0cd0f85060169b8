"""The systemd files and the manual use only what systemd 249 has, as in Ubuntu 22.04.

systemd ignores a line with a directive or a specifier that it does not know, and starts the unit.
"""

import re
import unittest

from tests.deploy.rendering import ROOT

#: Add a directive only if the manual pages of systemd 249 describe it.
DIRECTIVES = set(re.findall(r"\w+", """
    After Description RequiresMountsFor StartLimitIntervalSec WantedBy Wants
    Backlog ListenStream NoDelay TriggerLimitBurst TriggerLimitIntervalSec
    ExecStart NotifyAccess Restart RestartPreventExitStatus RestartSec TimeoutStartSec
    TimeoutStopSec Type
    AmbientCapabilities CapabilityBoundingSet Environment EnvironmentFile LimitNOFILE
    LoadCredential LockPersonality MemoryDenyWriteExecute NoNewPrivileges PrivateDevices PrivateTmp
    ProtectClock ProtectControlGroups ProtectHome ProtectHostname ProtectKernelLogs
    ProtectKernelModules ProtectKernelTunables ProtectProc ProtectSystem RemoveIPC
    RestrictAddressFamilies RestrictNamespaces RestrictRealtime RestrictSUIDSGID StateDirectory
    StateDirectoryMode SystemCallArchitectures SystemCallFilter UMask User
    MemoryHigh MemoryMax
    ExecStartPre Nice OnCalendar Persistent PrivateNetwork ReadWritePaths
"""))
#: The same for the values of directives to which later versions have added some.
VALUES = {
    "Type": {"notify", "oneshot"},
    "PrivateTmp": {"yes"},
    "ProtectControlGroups": {"yes"},
    "ProtectHostname": {"yes"},
    "SystemCallFilter": {"@system-service", "~@privileged @resources"},
}
UNITS = [path for path in (ROOT / "deploy").glob("headwater*") if path.suffix != ".sysusers"]


def assignments():
    text = "".join(path.read_text() for path in UNITS)
    return re.findall(r"^(\w+)=(.*)$", text, re.M)


class OldestSystemd(unittest.TestCase):
    def test_the_units_have_only_its_directives_and_values(self):
        self.assertIn("LoadCredential", dict(assignments()))
        for name, value in assignments():
            self.assertIn(name, DIRECTIVES)
            self.assertIn(value, VALUES.get(name, {value}))

    def test_the_files_have_no_specifier(self):
        for path in (ROOT / "deploy").glob("headwater*"):
            self.assertNotIn("%", path.read_text(), path.name)

    def test_the_user_has_a_plain_line(self):
        """The type `u!` is newer."""
        lines = (ROOT / "deploy/headwater.sysusers").read_text().splitlines()
        self.assertEqual({line.split()[0] for line in lines}, {"#", "u"})

    def test_the_manual_names_only_its_directives(self):
        pages = "".join(path.read_text() for path in (ROOT / "docs").rglob("*.md"))
        names = set(re.findall(r"(?:^|`)([A-Z][a-z]+(?:[A-Z][A-Za-z]+)*)=", pages, re.M))
        self.assertIn("MemoryHigh", names)
        self.assertEqual(names - DIRECTIVES, set())


if __name__ == "__main__":
    unittest.main()
