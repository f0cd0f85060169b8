#!/usr/bin/env -S PYTHONPATH=. python3
"""Imports from real Ursula servers that flush to MinIO, and compares the mock with them.

The first run builds both versions into URSULA_ROOT, by default `.cache/ursula`. The servers run in
a network that has only loopback. Arguments go to `unittest`.
"""

import contextlib
import json
import os
import pathlib
import shutil
import subprocess
import tempfile
import unittest
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import test_ursula
from test_ursula import ask, succeed

from tests.stores import stores
from tests.support import network, ursula_mock
from tests.support.server import READY_SECONDS, eventually, free_port, listens
from tests.support.ursula_mock import NEW, OLD

ROOT = pathlib.Path(__file__).resolve().parents[2]
INSTALLED = pathlib.Path(os.environ.get("URSULA_ROOT", ROOT / ".cache/ursula"))
#: A flush moves at most 8 MiB.
FLUSHES_MAX = 20

CONFIG = """
[server]
listen = "127.0.0.1:{port}"
admin_listen = "127.0.0.1:{admin_port}"
[raft]
node_id = 1
group_count = 1
[storage.cold]
backend = "s3"
# Only the tests flush.
flush_interval = "1h"
[storage.cold.s3]
endpoint = "http://127.0.0.1:{store_port}"
region = "us-east-1"
bucket = "{stores.BUCKET}"
access_key_id = "{stores.ACCOUNT}"
secret_access_key = "{stores.SECRET}"
server_side_encryption = "none"
"""

#: The headers that an import reads.
HEADERS = [
    "stream-next-offset",
    "stream-up-to-date",
    "stream-retained-offset",
    "stream-snapshot-offset",
    "stream-cold-hot-start-offset",
    "stream-integrity-live-records",
]


def program(version: str) -> pathlib.Path:
    return INSTALLED / version / "bin/ursula"


def cargo(*args: str, folder: str = "/") -> None:
    environment = {**os.environ, "CARGO_PROFILE_DEV_DEBUG": "false", "CARGO_INCREMENTAL": "0"}
    subprocess.run(["cargo", *args], env=environment, cwd=folder, check=True)


def copy_source(crate: str, version: str, folder: str) -> pathlib.Path:
    cargo("info", "--quiet", f"{crate}@{version}")
    home = pathlib.Path(os.environ.get("CARGO_HOME", pathlib.Path.home() / ".cargo"))
    source = next(home.glob(f"registry/src/*/{crate}-{version}"))
    return shutil.copytree(source, pathlib.Path(folder, crate))


def source_for_stable_rust(version: str, folder: str) -> str:
    """Ursula 0.4 and 0.5 need nightly Rust for the cache of their indexer, which is no part of the
    server. Returns a copy of the crate in which that cache lacks its feature `nightly`."""
    ursula = copy_source("ursula", version, folder)
    indexer = copy_source("ursula-index", version, folder) / "Cargo.toml"
    indexer.write_text(indexer.read_text().replace('features = ["nightly"]', ""))
    with (ursula / "Cargo.toml").open("a") as manifest:
        manifest.write('[patch.crates-io]\nursula-index.path = "../ursula-index"\n')
    cargo("update", "--workspace", folder=str(ursula))
    return str(ursula)


def install(version: str) -> None:
    flags = ["--debug", "--locked", "--no-default-features"]
    flags += ["--root", str(INSTALLED / version), "--target-dir", str(INSTALLED / "target")]
    if version == NEW:
        cargo("install", f"ursula@{version}", *flags)
        return
    with tempfile.TemporaryDirectory() as folder:
        cargo("install", "--path", source_for_stable_rust(version, folder), *flags)


@dataclass(frozen=True)
class Ursula:
    url: str
    admin_url: str

    def flush(self, path: str) -> None:
        """Moves the whole stream to the store."""
        metrics = json.loads(succeed(f"{self.admin_url}/__ursula/metrics").body)
        headers = {"x-ursula-process-incarnation": str(metrics.get("process_incarnation"))}
        url = f"{self.admin_url}/__ursula/flush-cold{path}"
        flushes = (succeed(url, "POST", headers=headers) for _ in range(FLUSHES_MAX))
        assert any(flush.status == 204 for flush in flushes), path


@contextlib.contextmanager
def serve(version: str) -> Iterator[Ursula]:
    port = free_port()
    admin_port = free_port()
    with stores.minio() as store, tempfile.TemporaryDirectory() as folder:
        config = pathlib.Path(folder, "ursula.toml")
        ports = {"port": port, "admin_port": admin_port, "store_port": store.port}
        config.write_text(CONFIG.format(stores=stores, **ports))
        # Without other variables, it finds no credentials, proxy or collector of this machine.
        environment = {"HOME": folder, "TMPDIR": folder, "RUST_LOG": "error"}
        environment["AWS_EC2_METADATA_DISABLED"] = "true"
        command = [str(program(version)), "server", "--config", str(config)]
        with subprocess.Popen(command, cwd=folder, env=environment) as process:
            try:
                eventually("Ursula listens", READY_SECONDS, lambda: listens(port))
                url = f"http://127.0.0.1:{port}"
                eventually("leader", READY_SECONDS, lambda: ask(f"{url}/init", "PUT").status < 300)
                # The group of the streams elects its leader later than that of the buckets.
                stream = f"{url}/init/stream"
                eventually("streams", READY_SECONDS, lambda: ask(stream, "PUT").status < 300)
                yield Ursula(url, f"http://127.0.0.1:{admin_port}")
            finally:
                process.kill()


def observe(url: str, method: str) -> dict[str, object]:
    """What an import can see of an answer, without values that differ between two servers."""
    answer = ask(url, method)
    if answer.status >= 300:
        return {"status": answer.status}
    seen: dict[str, object] = {name: answer[name] for name in HEADERS}
    seen["has_incarnation"] = answer["stream-incarnation"] is not None
    if method == "HEAD":
        seen["stream-record-first"] = answer["stream-record-first"]
    seen["content-type"], _, boundary = answer["content-type"].partition("; boundary=")
    seen["body"] = answer.body
    if boundary:
        parts = answer.body.split(f"--{boundary}".encode())[1:-1]
        seen["body"] = [part.partition(b"\r\n\r\n")[2] for part in parts]
    return seen


def requests(stream: Any) -> Iterator[tuple[str, str]]:
    """The method and the end of the URL of each kind of request that an import can send."""
    start = stream.offsets[stream.discarded]
    yield "HEAD", ""
    for query in ("-1", start, f"{start}&max_bytes=5", f"{start}&incarnation=1"):
        yield "GET", f"?offset={query}"
    for resource in ("bootstrap", "attrs", f"snapshot/{stream.offsets[stream.covered or 0]}"):
        yield "GET", f"/{resource}"


class RealImports(test_ursula.Imports):
    serve = staticmethod(serve)

    def test_the_mock_gives_the_same_answers(self: Any) -> None:
        with ursula_mock.serve(self.version) as mock:
            real = test_ursula.streams_of_all_histories(self.ursula, "compared")
            mocked = test_ursula.streams_of_all_histories(mock, "compared")
            for (_, stream), (_, imitation) in zip(real, mocked, strict=True):
                for method, rest in requests(stream):
                    with self.subTest(f"{method} {stream.path}{rest}"):
                        expected = observe(stream.url + rest, method)
                        self.assertEqual(observe(imitation.url + rest, method), expected)


class Old(RealImports, unittest.TestCase):
    version = OLD
    maxDiff = None


class New(RealImports, unittest.TestCase):
    version = NEW
    maxDiff = None


if __name__ == "__main__":
    for version in (OLD, NEW):
        if not program(version).exists():
            install(version)
    network.leave()
    unittest.main(verbosity=2)
