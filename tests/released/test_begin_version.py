"""`scripts/begin-version`, and the record of `scripts/test-release` that it asks for."""

import re
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
VERSION = re.search(r'^version = "(.*)"', (ROOT / "Cargo.toml").read_text(), re.MULTILINE)[1]
NEXT = "99.0.0"
SCRIPTS = ["scripts/begin-version", "scripts/test-release"]
#: Stands in for `./test`. It passes only in a clone without builds, unless the commit is broken.
TEST = """#!/bin/sh
cd "$(dirname "$0")" && [ "$CI $*" = "1 --release release" ] && [ ! -e target ] && [ ! -e broken ]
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
        for name in [*self.names, *SCRIPTS, "tests/released/previous.txt"]:
            (self.root / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, self.root / name)
        (self.root / "CHANGELOG.md").write_text(f"# Changelog\n\n## {VERSION}\n\nA change.\n")
        (self.root / "test").write_text(TEST)
        (self.root / "test").chmod(0o755)
        (self.root / ".gitignore").write_text("target\n")
        (self.root / "target").mkdir()
        self.git("init")
        self.commit()

    def git(self, *words):
        settings = ["user.name=test", "user.email=test@example.com", "commit.gpgsign=false"]
        command = ["git", *(word for setting in settings for word in ("-c", setting)), *words]
        done = subprocess.run(command, cwd=self.root, check=True, capture_output=True, text=True)
        return done.stdout

    def commit(self, is_tested=True):
        self.git("add", ".")
        self.git("commit", "--allow-empty", "-m", "A release")
        if is_tested:
            self.assertEqual(self.run_release_tests(), 0)

    def run_release_tests(self):
        return subprocess.run([self.root / "scripts/test-release"], check=False).returncode

    def read(self, name):
        return (self.root / name).read_text()

    def begin(self, *words):
        command = [sys.executable, "scripts/begin-version", *words]
        return subprocess.run(command, cwd=self.root, capture_output=True, text=True)

    def assert_refused(self, version, message):
        before = self.git("status", "--porcelain"), self.git("diff")
        done = self.begin(version)
        self.assertEqual(done.returncode, 1)
        self.assertRegex(done.stderr, f"^error: .*{message}")
        self.assertEqual((self.git("status", "--porcelain"), self.git("diff")), before)

    def test_it_names_the_last_commit_and_sets_the_version_of_each_package(self):
        done = self.begin(NEXT)
        self.assertEqual(done.returncode, 0, done.stderr)
        commit = self.git("rev-parse", "--short=8", "HEAD")
        self.assertEqual(self.read("tests/released/previous.txt"), f"{VERSION} {commit}")
        self.assertEqual([name for name in self.names if OWN_VERSION.search(self.read(name))], [])
        self.assertIn(f'name = "headwater"\nversion = "{NEXT}"', self.read("Cargo.lock"))
        self.assertIn(f" {VERSION}, {NEXT} |", self.read("docs/versions.md"))
        headings = re.findall(r"^## (.*)", self.read("CHANGELOG.md"), re.MULTILINE)
        self.assertEqual(headings, [NEXT, VERSION])
        self.assertNotIn("without its", self.read("CHANGELOG.md"))

    def test_the_release_tests_must_have_passed_for_the_last_commit(self):
        self.commit(is_tested=False)
        self.assert_refused(NEXT, "test-release has not passed")
        (self.root / "broken").touch()
        self.assertEqual(self.run_release_tests(), 1)
        self.commit(is_tested=False)
        self.assertEqual(self.run_release_tests(), 1)
        self.assert_refused(NEXT, "test-release has not passed")

    def test_the_changelog_names_a_release_without_those_tests(self):
        self.commit(is_tested=False)
        self.assertEqual(self.begin(NEXT, "--untested").returncode, 0)
        self.assertIn(f"## {VERSION}\n\nThis version was released", self.read("CHANGELOG.md"))

    def test_a_dependency_with_the_same_version_keeps_it(self):
        dependency = f'\n[[package]]\nname = "other"\nversion = "{VERSION}"\n'
        (self.root / "Cargo.lock").write_text(self.read("Cargo.lock") + dependency)
        self.commit()
        self.assertEqual(self.begin(NEXT).returncode, 0)
        self.assertTrue(self.read("Cargo.lock").endswith(dependency))

    def test_a_wrong_version_changes_nothing(self):
        self.assert_refused("99.0", "is not a version")
        self.assert_refused(VERSION, "must be above")
        self.assert_refused("0.9.0", "must be above")

    def test_a_changed_file_changes_nothing(self):
        (self.root / "README.md").write_text("No version.\n")
        self.assert_refused(NEXT, "commit these first")
        self.commit()
        self.assert_refused(NEXT, "README.md has no match")
