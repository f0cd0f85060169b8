"""The archives in `data/`. Each has the folder `data`, and `index.json` with what to expect."""

import json
import subprocess
import tarfile
import tempfile
from pathlib import Path
from typing import Any

FOLDER = Path(__file__).parent / "data"
#: The saved requests have it.
ROOT_KEY = "a-root-key-that-only-tests-have-0123456789"

Index = dict[str, Any]


def pack(data: Path, index: Index, archive: Path) -> None:
    archive.parent.mkdir(parents=True, exist_ok=True)
    with tarfile.open(archive, "x:gz") as tar, tempfile.NamedTemporaryFile("w") as file:
        print(json.dumps(index, indent=2), file=file, flush=True)
        tar.add(data, "data")
        tar.add(file.name, "index.json")


def unpack(archive: Path, folder: Path) -> Index:
    subprocess.run(["tar", "-xzf", archive, "-C", folder], check=True)
    return json.loads((folder / "index.json").read_text())
