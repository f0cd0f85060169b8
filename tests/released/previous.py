"""The previous release, and what the changelog says about the changes since."""

import re
import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
#: `scripts/begin-version` writes this file.
VERSION, COMMIT = (ROOT / "tests/released/previous.txt").read_text().split()


def read(path: str) -> str:
    return subprocess.check_output(["git", "show", f"{COMMIT}:{path}"], cwd=ROOT, text=True)


def extract(folder: Path | str, *paths: str) -> None:
    """Writes these paths of the release into the folder, or else all of its files."""
    files = subprocess.check_output(["git", "archive", COMMIT, *paths], cwd=ROOT)
    subprocess.run(["tar", "-xC", folder], input=files, check=True)


def changes() -> str:
    """The part of the changelog above the previous release."""
    changelog = (ROOT / "CHANGELOG.md").read_text()
    return re.split(rf"^## {re.escape(VERSION)}\b", changelog, flags=re.MULTILINE)[0]
