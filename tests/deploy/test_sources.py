"""What builds from source get: the packed crates, and the context of deploy/Dockerfile."""

import json
import pathlib
import re
import subprocess
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[2]


def cargo(*arguments):
    return subprocess.check_output(["cargo", "--quiet", "--locked", *arguments], cwd=ROOT)


def crates():
    packages = json.loads(cargo("metadata", "--no-deps", "--format-version=1"))["packages"]
    return [pathlib.Path(package["manifest_path"]).parent for package in packages]


class Sources(unittest.TestCase):
    def test_the_docker_context_has_every_crate(self):
        kept = re.findall(r"^!(.*)$", (ROOT / ".dockerignore").read_text(), re.M)
        for path in [ROOT / "Cargo.toml", ROOT / "Cargo.lock", *crates()]:
            self.assertTrue(any(path.is_relative_to(ROOT / name) for name in kept), path)

    def test_no_crate_includes_a_file_from_outside(self):
        for crate in crates():
            for source in crate.glob("src/**/*.rs"):
                for name in re.findall(r'include_\w+!\(\s*"(.*?)"', source.read_text()):
                    self.assertTrue((source.parent / name).resolve().is_relative_to(crate), source)
