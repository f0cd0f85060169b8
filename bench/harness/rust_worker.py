"""Builds a program of a benchmark that calls the Rust package."""

import os
import shutil
import subprocess
from functools import cache
from pathlib import Path

from .servers import ROOT

BUILDS = ROOT / "bench/.cache/interfaces"


@cache
def build_rust_worker(
    source: Path, checkout: Path, name: str, program: str, profile: str = "release"
) -> Path:
    """Builds a copy of `source` with the package and the library versions of `checkout`."""
    project = BUILDS / name
    shutil.copytree(source / "src", project / "src", dirs_exist_ok=True)
    manifest = (source / "Cargo.toml").read_text().replace("../../..", str(checkout))
    (project / "Cargo.toml").write_text(manifest)
    shutil.copy(checkout / "Cargo.lock", project)
    target = Path(os.environ.get("CARGO_TARGET_DIR", BUILDS / "target")).resolve()
    build = ["cargo", "build", "--quiet", "--profile", profile, "--target-dir", str(target)]
    subprocess.check_call(build, cwd=project)
    folder = "debug" if profile == "dev" else profile
    return Path(shutil.copy(target / folder / program, project))
