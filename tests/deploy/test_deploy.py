"""The container's steps, done one by one without a container engine, and the systemd unit.

    HEADWATER_BINARY=target/release/headwater python3 -m unittest discover -s tests/deploy

Copying goes into a directory that stands for the image; `cargo build` is held against what CI
builds, and its outcome is the binary that is tested.
"""

import json
import os
import pathlib
import re
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import unittest
from functools import partial

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tests/support"))

from server import BINARY, READY_SECONDS, Server, end_process, eventually, ready_url  # noqa: E402

DOCKERFILE = ROOT / "deploy/Dockerfile"
UNIT = ROOT / "deploy/headwater.service"
SOCKET = ROOT / "deploy/headwater.socket"


def passes_check(url):
    return subprocess.run([BINARY, "check", "--url", url], capture_output=True).returncode == 0


def steps():
    """The instructions of the file, each with its text."""
    lines = [line for line in DOCKERFILE.read_text().splitlines() if not line.startswith("#")]
    return [tuple(line.split(" ", 1)) for line in lines if line.strip()]


class Image:
    """What the steps leave: files, an environment, and what runs."""

    def __init__(self, root):
        self.root = pathlib.Path(root)
        self.environment, self.entry, self.command, self.health = {}, None, None, None
        self.writable = set()

    def at(self, path):
        return self.root / path.lstrip("/")

    def run(self, words, **more):
        """Runs a program of the image, its paths put below the image's root."""
        environment = {"PATH": os.environ["PATH"], **self.environment}
        for name, value in environment.items():
            if value.startswith("/data"):
                environment[name] = str(self.at(value))
        words = [str(self.at(words[0])), *words[1:]]
        return subprocess.Popen(words, env={**environment, **more}, stdout=subprocess.PIPE,
                                stderr=subprocess.PIPE, text=True)


def build(root):
    image, stage = Image(root), 0
    for instruction, text in steps():
        match instruction:
            case "FROM":
                stage += 1
                assert stage == 1 or "nonroot" in text, "it does not run as root"
            case "RUN":
                assert stage == 1, "the last stage has no shell"
                # What `./test build` has done, with more optimisation, and an empty folder.
                build = "cargo build --profile dist --locked --bin headwater"
                assert text in (build, "mkdir /data"), text
            case "COPY" if "--chown=nonroot:nonroot" in text:
                *_flags, source, target = text.split()
                assert source == "/data", source
                image.writable.add(target)
            case "COPY" if "--from=build" in text:
                _stage, source, target = text.split()
                assert source == "/src/target/dist/headwater", source
                image.at(target).parent.mkdir(parents=True)
                shutil.copy(BINARY, image.at(target))
            case "COPY" | "WORKDIR":
                assert stage == 1, text
            case "ARG":
                assert (stage, text) == (1, "HEADWATER_BUILD_COMMIT"), text
            case "VOLUME":
                assert text in image.writable, "whoever serves could not write there"
                image.at(text).mkdir(parents=True)
            case "ENV":
                name, value = text.split("=", 1)
                image.environment[name] = value
            case "EXPOSE":
                assert text == "4437", text
            case "HEALTHCHECK":
                image.health = json.loads(text[text.index("["):])
            case "ENTRYPOINT":
                image.entry = json.loads(text)
            case "CMD":
                image.command = json.loads(text)
            case _:
                raise AssertionError(f"a step that nobody tests: {instruction} {text}")
    return image


class Container(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.image = build(folder.name)
        self.assertEqual(self.image.environment["HEADWATER_LISTEN"], "[::]:4437")
        # The test itself stays on this machine, on a free port.
        self.image.environment["HEADWATER_LISTEN"] = "127.0.0.1:0"

    def start(self, **more):
        server = self.image.run([*self.image.entry, *self.image.command], **more)
        self.addCleanup(end_process, server)
        return server, ready_url(server, server.stderr.read)

    def test_it_serves_checks_its_health_and_ends_on_sigterm(self):
        key = "0123456789abcdef0123456789abcdef"
        server, url = self.start(HEADWATER_ROOT_KEY=key)
        self.assert_healthy(url)
        nobody = self.image.run([self.image.entry[0], "bucket", "ls"], STREAM_URL=url)
        nobody.communicate()
        self.assertEqual(nobody.returncode, 5, "credentials are asked for")
        made = self.image.run([self.image.entry[0], "bucket", "create", "demo"],
                              STREAM_URL=url, STREAM_AUTH=f"Bearer {key}")
        made.communicate()
        self.assertEqual(made.returncode, 0)
        server.send_signal(signal.SIGTERM)
        self.assertEqual(server.wait(timeout=30), 0)
        self.assertTrue(self.image.at("/data/streams/MANIFEST").exists())
        health = self.image.run(self.image.health, STREAM_URL=url)
        health.communicate()
        self.assertEqual(health.returncode, 6, "nobody answers any more")


    def assert_healthy(self, url):
        """By the health check as it stands: it knows the address from the settings."""
        address = url.partition("://")[2]
        health = self.image.run(self.image.health, HEADWATER_LISTEN=address)
        self.assertEqual(health.communicate(), ("ready\n", ""))
        self.assertEqual(health.returncode, 0)

    def test_its_health_is_seen_though_it_speaks_tls(self):
        own = self.image.at("/data/own")
        Server(own, "--tls", command="dev").stop()
        files = {f"HEADWATER_TLS_{kind.upper()}": f"{own}-tls/{kind}.pem"
                 for kind in ("cert", "key")}
        _server, url = self.start(**files)
        self.assertTrue(url.startswith("https://"), url)
        self.assert_healthy(url)


class Unit(unittest.TestCase):
    def values(self, name):
        return re.findall(rf"^{name}=(.*)$", UNIT.read_text(), re.M)

    def test_what_it_starts_is_a_command_of_the_binary(self):
        words = shlex.split(self.values("ExecStart")[0])
        self.assertEqual(words[0], "/usr/local/bin/headwater")
        with tempfile.TemporaryDirectory() as folder:
            data = words.index("--data-dir") + 1
            self.assertEqual(words[data], "/var/lib/headwater")
            words[data] = folder
            command = [os.path.abspath(BINARY), *words[1:], "--listen", "127.0.0.1:0"]
            server = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                                      text=True, cwd=folder)
            self.addCleanup(end_process, server)
            ready_url(server)
            server.terminate()
            self.assertEqual(server.wait(timeout=30), 0)

    def test_it_does_not_restart_what_a_restart_cannot_mend(self):
        self.assertEqual(self.values("RestartPreventExitStatus"), ["2 7"])

    @unittest.skipUnless(shutil.which("systemd-socket-activate"), "systemd is not here")
    def test_it_serves_the_socket_that_systemd_keeps(self):
        (address,) = re.findall(r"^ListenStream=(.*):4437$", SOCKET.read_text(), re.M)
        with socket.socket() as probe:
            probe.bind((address, 0))
            port = probe.getsockname()[1]
        with tempfile.TemporaryDirectory() as folder:
            serve = [BINARY, "serve", "--data-dir", folder]
            server = subprocess.Popen(
                ["systemd-socket-activate", "--listen", f"{address}:{port}", *serve],
                stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
            self.addCleanup(end_process, server)
            # The first client has it start the server.
            url = f"http://{address}:{port}"
            eventually("the server answers", READY_SECONDS, partial(passes_check, url))
            self.assertEqual(ready_url(server), url)
            server.terminate()
            self.assertEqual(server.wait(timeout=30), 0)

    @unittest.skipUnless(shutil.which("systemd-analyze"), "systemd-analyze is not here")
    def test_systemd_understands_it(self):
        result = subprocess.run(["systemd-analyze", "verify", "--man=no", UNIT, SOCKET],
                                capture_output=True, text=True)
        ours = [line for line in result.stderr.splitlines() if "headwater." in line
                and "is not executable" not in line]
        self.assertEqual(ours, [])


if __name__ == "__main__":
    unittest.main()
