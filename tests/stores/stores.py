"""Object stores for tests. Each runs on loopback in a temporary folder, with one empty bucket.

with stores.moto() as store:
    subprocess.run([program, store.url], env=store.environ())
"""

import base64
import hmac
import json
import os
import re
import shutil
import subprocess
import tempfile
import threading
import uuid
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass
from email.utils import formatdate
from http.client import HTTPConnection
from pathlib import Path

from tests.stores import google_xml
from tests.support.server import eventually, free_port, listens

HERE = Path(__file__).resolve().parent
VENV = HERE.parents[1] / ".venv"
CONDA = HERE.parents[1] / ".cache/stores"
HOST = "127.0.0.1"
BUCKET = "headwater"
ACCOUNT = "test"
SECRET = "test-secret"
START_SECONDS_MAX = 180
MEMORY = "/dev/shm"
#: The tests of a cluster write about 1 GiB.
MEMORY_BYTES_MIN = 4 << 30


class NotInstalled(Exception):
    """A program of the store is missing."""


@dataclass(frozen=True)
class Store:
    """A running store. `env` has its endpoint and credentials."""

    url: str
    env: dict[str, str]
    port: int

    def environ(self) -> dict[str, str]:
        """The whole environment for a client process."""
        return {**_environ_without_clouds(), **self.env, "STORE_URL": self.url}

    def send(self, method: str, path: str, body: bytes = b"") -> None:
        """Puts or deletes the object at `/BUCKET/KEY`. Only for S3."""
        if (status := _ask_s3(self.port, method, path, body)) not in (200, 204):
            raise RuntimeError(f"{method} {path}: status {status}")

    def objects(self, prefix: str) -> Iterator[tuple[str, bytes]]:
        """The key and the bytes of each object below `prefix`. Only for S3."""
        after = ""
        while True:
            status, page = _fetch_s3(self.port, "GET", f"/{BUCKET}?prefix={prefix}&marker={after}")
            if status != 200:
                raise RuntimeError(f"cannot list {prefix}: status {status}")
            if not (keys := re.findall("<Key>(.*?)</Key>", page.decode())):
                return
            for after in keys:
                status, body = _fetch_s3(self.port, "GET", f"/{BUCKET}/{after}")
                if status != 404:
                    yield after, body


@contextmanager
def moto() -> Iterator[Store]:
    """An S3 emulator. It does not check signatures."""
    _require(VENV / "bin/moto_server")
    with _processes() as processes:
        port = free_port()
        processes.start(VENV / "bin/python", HERE / "serve_moto.py", str(port))
        processes.wait_for(port)
        yield _create_bucket(port)


@contextmanager
def azurite() -> Iterator[Store]:
    """An emulator of Azure Blob Storage."""
    program = HERE / "node_modules/.bin/azurite-blob"
    _require("node", program)
    key = base64.b64encode(SECRET.encode()).decode()
    with _processes(AZURITE_ACCOUNTS=f"{ACCOUNT}:{key}") as processes:
        port = free_port()
        flags = ["--disableTelemetry", "--inMemoryPersistence", "--silent", "--skipApiVersionCheck"]
        processes.start(program, "--blobHost", HOST, "--blobPort", str(port), *flags)
        processes.wait_for(port)
        _create_container(port)
        env = {
            "AZURE_STORAGE_ACCOUNT": ACCOUNT,
            "AZURE_STORAGE_KEY": key,
            "AZURE_STORAGE_ENDPOINT": f"http://{HOST}:{port}/{ACCOUNT}",
        }
        yield Store(f"az://{BUCKET}", env, port)


@contextmanager
def google() -> Iterator[Store]:
    """A mock of Google Cloud Storage, in this process."""
    with google_xml.Server(HOST, BUCKET) as server:
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        port = server.server_address[1]
        try:
            yield Store(f"gs://{BUCKET}", {"STORAGE_EMULATOR_HOST": f"http://{HOST}:{port}"}, port)
        finally:
            server.shutdown()


@contextmanager
def ceph() -> Iterator[Store]:
    """Ceph's S3 gateway, with one monitor and one OSD in memory."""
    _require("ceph", "ceph-mon", "ceph-osd", "monmaptool", "radosgw", "radosgw-admin")
    with _processes(CEPH_CONF="ceph.conf") as processes:
        folder, fsid, osd = processes.folder, str(uuid.uuid4()), str(uuid.uuid4())
        monitor = f"[v2:{HOST}:{free_port()}]"
        template = (HERE / "ceph.conf").read_text()
        (folder / "ceph.conf").write_text(template.format(folder=folder, fsid=fsid, mon=monitor))
        (folder / "osd").mkdir()
        processes.run("monmaptool", "--create", "--fsid", fsid, "--addv", "a", monitor, "monmap")
        processes.run("ceph-mon", "-i", "a", "--mkfs", "--monmap", "monmap")
        processes.start("ceph-mon", "-i", "a", "-d")
        processes.run("ceph", "osd", "new", osd)
        processes.run("ceph-osd", "-i", "0", "--mkfs", "--osd-uuid", osd)
        processes.start("ceph-osd", "-i", "0", "-d")
        user = [f"--{flag}={ACCOUNT}" for flag in ("uid", "display-name", "access-key")]
        processes.run("radosgw-admin", "user", "create", *user, f"--secret-key={SECRET}")
        port = free_port()
        frontend = f"beast endpoint={HOST}:{port} tcp_nodelay=1"
        processes.start("radosgw", "-d", "--rgw-frontends", frontend)
        processes.wait_for(port)
        yield _create_bucket(port)


@contextmanager
def minio(parent: str | None = None) -> Iterator[Store]:
    """MinIO with one drive, in a new folder below `parent`."""
    program = CONDA / "bin/minio"
    _require(program)
    switches = {f"MINIO_{name}": "off" for name in ("BROWSER", "CALLHOME_ENABLE", "UPDATE")}
    account = {"MINIO_ROOT_USER": ACCOUNT, "MINIO_ROOT_PASSWORD": SECRET}
    with _processes(parent or _memory_folder(), **account, **switches) as processes:
        port = free_port()
        flags = ["--quiet", "--address", f"{HOST}:{port}", "--certs-dir", "certs"]
        processes.start(program, "server", *flags, "data")
        processes.wait_for(port)
        processes.wait_until(lambda: _ask(port, "GET", "/minio/health/cluster", {}) == 200)
        yield _create_bucket(port)


@contextmanager
def seaweedfs() -> Iterator[Store]:
    """SeaweedFS: its master, volume server, filer and S3 gateway in one process."""
    program = CONDA / "bin/weed"
    _require(program)
    # A new master adds no volume for 15 s, and blocks writes while it wants more of them.
    with ExitStack() as cleanup, _processes(WEED_MASTER_VOLUME_GROWTH_COPY_1="1") as processes:
        # An administrator's PUT would create a missing bucket.
        identities = [
            {"name": name, "credentials": [{"accessKey": name, "secretKey": SECRET}], "actions": it}
            for name, it in [("admin", ["Admin"]), (ACCOUNT, ["Read", "Write", "List"])]
        ]
        (processes.folder / "s3.json").write_text(json.dumps({"identities": identities}))
        servers = ("master", "volume", "filer", "s3")
        names = [f"{server}.{port}" for server in servers for port in ("port", "port.grpc")]
        ports = {name: free_port() for name in names}
        for server in servers:
            # No flag moves these sockets.
            left = Path(f"/tmp/seaweedfs-{server}-grpc-{ports[f'{server}.port.grpc']}.sock")
            cleanup.callback(left.unlink, missing_ok=True)
        flags = {
            **ports,
            "dir": ".",
            "ip": HOST,
            "master.telemetry": "false",
            "master.volumeSizeLimitMB": 1024,
            "volume.max": 32,
            "volume.minFreeSpace": "100MiB",
            "filer.localSocket": "filer.sock",
            "s3.localSocket": "s3.sock",
            "s3.config": "s3.json",
            "s3.port.iceberg": 0,
        }
        processes.start(program, "server", "-s3", *(f"-{k}={v}" for k, v in flags.items()))
        port = ports["s3.port"]
        processes.wait_for(port)
        store = _create_bucket(port, creator="admin")
        processes.wait_until(lambda: _ask_s3(port, "PUT", f"/{BUCKET}/first", b"x") == 200)
        _ask_s3(port, "DELETE", f"/{BUCKET}/first")
        yield store


STORES: dict[str, Callable[[], AbstractContextManager[Store]]] = {
    "moto": moto,
    "azurite": azurite,
    "google": google,
    "ceph": ceph,
    "minio": minio,
    "seaweedfs": seaweedfs,
}


class _Processes:
    """The processes of one store, which share a folder and a log."""

    def __init__(self, folder: Path, env: dict[str, str]) -> None:
        self.folder = folder
        self.env = env
        self.log = folder / "log"
        self.started: list[subprocess.Popen[bytes]] = []

    def start(self, *command: str | Path) -> None:
        with self.log.open("ab") as log:
            self.started.append(
                subprocess.Popen(command, cwd=self.folder, env=self.env, stdout=log, stderr=log)
            )

    def run(self, *command: str) -> None:
        self.start(*command)
        self.wait_until(lambda: self.started[-1].poll() == 0)

    def wait_for(self, port: int) -> None:
        self.wait_until(lambda: listens(port))

    def wait_until(self, is_done: Callable[[], bool]) -> None:
        def check() -> bool:
            assert not any(process.poll() for process in self.started), "a process has failed"
            # A store can open its port, and close it again before it serves.
            with suppress(ConnectionError):
                return is_done()
            return False

        try:
            eventually("the start", START_SECONDS_MAX, check)
        except AssertionError as error:
            log = self.log.read_text(errors="replace")
            raise RuntimeError(f"the store did not start:\n{log[-4000:]}") from error


@contextmanager
def _processes(parent: str | None = None, /, **env: str) -> Iterator[_Processes]:
    with tempfile.TemporaryDirectory(prefix="store-", dir=parent) as folder:
        processes = _Processes(Path(folder), {**_environ_without_clouds(), **env})
        try:
            yield processes
        finally:
            for process in reversed(processes.started):
                process.kill()
                process.wait()


def _memory_folder() -> str | None:
    """A folder in memory, if one has room. MinIO makes and syncs several files for each object."""
    has_room = os.access(MEMORY, os.W_OK) and shutil.disk_usage(MEMORY).free >= MEMORY_BYTES_MIN
    return MEMORY if has_room else None


def _environ_without_clouds() -> dict[str, str]:
    clouds = ("AWS_", "AZURE_", "AZURITE_", "CEPH_", "IDENTITY_", "MINIO_", "MOTO_", "WEED_")
    names = (*clouds, "GOOGLE_", "STORAGE_EMULATOR_", "SSL_CERT_")
    kept = {name: value for name, value in os.environ.items() if not name.startswith(names)}
    files = {"AWS_CONFIG_FILE": os.devnull, "AWS_SHARED_CREDENTIALS_FILE": os.devnull}
    return {**kept, **files, "AWS_EC2_METADATA_DISABLED": "true", "no_proxy": "*"}


def _require(*programs: str | Path) -> None:
    for program in programs:
        if not shutil.which(program):
            raise NotInstalled(f"{program} is missing: run scripts/setup-tests.sh")


def _create_bucket(port: int, creator: str = ACCOUNT) -> Store:
    if (status := _ask_s3(port, "PUT", f"/{BUCKET}", account=creator)) != 200:
        raise RuntimeError(f"cannot create the bucket: status {status}")
    env = {
        "AWS_ACCESS_KEY_ID": ACCOUNT,
        "AWS_SECRET_ACCESS_KEY": SECRET,
        "AWS_REGION": "us-east-1",
        "AWS_ENDPOINT_URL": f"http://{HOST}:{port}",
        "AWS_EC2_METADATA_DISABLED": "true",
    }
    return Store(f"s3://{BUCKET}", env, port)


def _create_container(port: int) -> None:
    path = f"/{ACCOUNT}/{BUCKET}"
    headers = {"x-ms-date": formatdate(usegmt=True), "x-ms-version": "2023-11-03"}
    absent_headers = [""] * 11
    signed_headers = [f"{name}:{value}" for name, value in headers.items()]
    lines = ["PUT", *absent_headers, *signed_headers, f"/{ACCOUNT}{path}", "restype:container"]
    headers["Authorization"] = f"SharedKey {ACCOUNT}:" + _sign("\n".join(lines), "sha256")
    if (status := _ask(port, "PUT", f"{path}?restype=container", headers)) != 201:
        raise RuntimeError(f"cannot create the container: status {status}")


def _sign(text: str, digest: str) -> str:
    return base64.b64encode(hmac.digest(SECRET.encode(), text.encode(), digest)).decode()


def _ask_s3(port: int, method: str, path: str, body: bytes = b"", account: str = ACCOUNT) -> int:
    return _fetch_s3(port, method, path, body, account)[0]


def _fetch_s3(
    port: int, method: str, path: str, body: bytes = b"", account: str = ACCOUNT
) -> tuple[int, bytes]:
    date = formatdate(usegmt=True)
    signature = _sign(f"{method}\n\n\n{date}\n{path.partition('?')[0]}", "sha1")
    headers = {"Date": date, "Authorization": f"AWS {account}:{signature}"}
    return _fetch(port, method, path, headers, body)


def _ask(port: int, method: str, path: str, headers: dict[str, str], body: bytes = b"") -> int:
    return _fetch(port, method, path, headers, body)[0]


def _fetch(
    port: int, method: str, path: str, headers: dict[str, str], body: bytes = b""
) -> tuple[int, bytes]:
    with closing(HTTPConnection(HOST, port, timeout=START_SECONDS_MAX)) as connection:
        connection.request(method, path, body or None, headers)
        response = connection.getresponse()
        return response.status, response.read()
