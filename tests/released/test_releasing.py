"""The tools that record a release: `scripts/begin-version`, and the files of the records."""

import re
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from tests.released import records
from tests.released.releases import RELEASES

ROOT = Path(__file__).resolve().parents[2]
VERSION = re.search(r'^version = "(.*)"', (ROOT / "Cargo.toml").read_text(), re.MULTILINE)[1]
NEXT = "99.0.0"
#: In place of the recording, which takes half a minute. The tests of the records cover its code.
RECORDER = """#!/bin/sh
mkdir -p "tests/released/records/$3"
python3 tests/released/releases.py | tail -n 1 >"tests/released/records/$3/listed"
echo "since $3" >>tests/released/interface.txt
"""
#: How a manifest, a lock file or a chart gives one of the project's packages today's version.
OWN_VERSION = re.compile(
    rf'(headwater[\w-]*"?(,|: \{{)?\s+"?version"?(:| =) "|version = "=|appVersion: ")'
    rf"{re.escape(VERSION)}"
)


class BeginVersion(unittest.TestCase):
    """Runs the script in a new repository with today's files that name the version."""

    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        search = ["git", "grep", "-lF", VERSION]
        self.names = subprocess.check_output(search, cwd=ROOT, text=True).splitlines()
        tools = ["scripts/begin-version", "tests/released/releases.py"]
        for name in [*self.names, *tools, "tests/released/interface.txt", "docs/upgrade-steps.md"]:
            (self.root / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, self.root / name)
        self.add_program("tests/stores/run", RECORDER)
        self.add_program("binary", f"#!/bin/sh\necho headwater {VERSION}\n")
        self.git("init")
        self.commit()

    def add_program(self, name, text):
        path = self.root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        path.chmod(0o755)

    def git(self, *words):
        settings = ["user.name=test", "user.email=test@example.com", "commit.gpgsign=false"]
        command = ["git", *(word for setting in settings for word in ("-c", setting)), *words]
        done = subprocess.run(command, cwd=self.root, check=True, capture_output=True, text=True)
        return done.stdout

    def commit(self):
        self.git("add", ".")
        self.git("commit", "-m", "A release")

    def read(self, name):
        return (self.root / name).read_text()

    def begin(self, version):
        command = [sys.executable, "scripts/begin-version", version, "--binary", "binary"]
        return subprocess.run(command, cwd=self.root, capture_output=True, text=True)

    def assert_refused(self, version, message):
        before = self.git("status", "--porcelain"), self.git("diff")
        done = self.begin(version)
        self.assertEqual(done.returncode, 1)
        self.assertRegex(done.stderr, f"^error: .*{message}")
        self.assertEqual((self.git("status", "--porcelain"), self.git("diff")), before)

    def test_it_records_the_last_commit_and_sets_the_version_of_each_package(self):
        done = self.begin(NEXT)
        self.assertEqual(done.returncode, 0, done.stderr)
        commit = self.git("rev-parse", "--short=8", "HEAD")
        listed = self.read(f"tests/released/records/{VERSION}/listed")
        self.assertEqual(listed, f"{VERSION} {commit}")
        self.assertEqual([name for name in self.names if OWN_VERSION.search(self.read(name))], [])
        self.assertIn(f'name = "headwater"\nversion = "{NEXT}"', self.read("Cargo.lock"))
        self.assertIn(f" {VERSION}, {NEXT} |", self.read("docs/versions.md"))
        headings = re.findall(r"^## From (.*)", self.read("docs/upgrade-steps.md"), re.MULTILINE)
        self.assertEqual(headings[:2], [VERSION, list(RELEASES)[-1]])

    def test_a_dependency_with_the_same_version_keeps_it(self):
        dependency = f'\n[[package]]\nname = "other"\nversion = "{VERSION}"\n'
        (self.root / "Cargo.lock").write_text(self.read("Cargo.lock") + dependency)
        self.commit()
        self.assertEqual(self.begin(NEXT).returncode, 0)
        self.assertTrue(self.read("Cargo.lock").endswith(dependency))

    def test_a_wrong_version_or_binary_changes_nothing(self):
        self.assert_refused("99.0", "is not a version")
        self.assert_refused(VERSION, "must be above")
        self.assert_refused("0.9.0", "must be above")
        self.add_program("binary", "#!/bin/sh\necho headwater 0.9.0\n")
        self.commit()
        self.assert_refused(NEXT, "is not Headwater")

    def test_a_changed_file_changes_nothing(self):
        (self.root / "README.md").write_text("No version.\n")
        self.assert_refused(NEXT, "commit these first")
        self.commit()
        self.assert_refused(NEXT, "README.md has no match")

    def test_a_failed_recording_changes_nothing(self):
        self.add_program("tests/stores/run", RECORDER + "exit 1\n")
        self.commit()
        self.assert_refused(NEXT, "tests/released/record")


class RecordFiles(unittest.TestCase):
    def test_a_file_has_only_the_differences_and_survives_a_new_record_of_an_earlier_release(self):
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.enterContext(mock.patch.object(records, "FOLDER", folder))
        script = Path("example.txt")
        first, second, third, *_ = RELEASES

        def record(*names):
            return [(f"> GET /{name}", {"status": "200"}) for name in names]

        records.write(first, script, record("a", "b", "a", "c"))
        for release in (second, third):
            records.write(release, script, record("a", "b", "new", "c"))
        text = (folder / second / script).read_text()
        self.assertEqual(text, "unchanged: 1-2\n\n> GET /new\nstatus: 200\n\nunchanged: 4-4\n")
        self.assertFalse((folder / third / script).exists())

        records.write(first, script, record("c"))
        self.assertEqual(records.read(first, script), record("c"))
        self.assertEqual(records.read(third, script), record("a", "b", "new", "c"))
