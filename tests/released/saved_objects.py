"""Copies the objects below a URL of the tests' store to a folder, and back."""

from pathlib import Path

from tests.cluster.nodes import store


def download(url: str, folder: Path) -> None:
    prefix = _prefix(url)
    for key, body in store().objects(prefix):
        file = folder / key.removeprefix(prefix)
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(body)


def upload(folder: Path, url: str) -> None:
    """Replaces what an earlier run has left there."""
    bucket = store().url.removeprefix("s3:/")
    prefix = _prefix(url)
    for key, _ in store().objects(prefix):
        store().send("DELETE", f"{bucket}/{key}")
    for file in filter(Path.is_file, folder.rglob("*")):
        store().send("PUT", f"{bucket}/{prefix}{file.relative_to(folder)}", file.read_bytes())


def _prefix(url: str) -> str:
    return url.removeprefix(f"{store().url}/") + "/"
