"""Each package, installed without a network and used as docs/install.md says.

    HEADWATER_BINARY=target/release/headwater .venv/bin/pytest tests/packages
    HEADWATER_DIST=dist .venv/bin/pytest tests/packages

The first packs that binary, the second tests finished packages.
"""

import json
import os
import pathlib
import platform
import re
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import unittest

from tests.packages import production
from tests.packages.environments import PAGE, ROOT, Debian, Empty, Home, debian_archive, terminal

PACKAGE = ROOT / "scripts/package"
TARBALL_BYTES_MAX = 16_000_000


def setUpModule():
    if "HEADWATER_DIST" in os.environ:
        Empty.dist = pathlib.Path(os.environ["HEADWATER_DIST"])
    else:
        folder = tempfile.TemporaryDirectory()
        unittest.addModuleCleanup(folder.cleanup)
        Empty.dist = pathlib.Path(folder.name)
        Empty.dist.chmod(0o755)
        # The page's patterns would match this one too, if it stayed.
        (Empty.dist / "headwater-0.0.1.tgz").touch()
        subprocess.run([PACKAGE, "--binary", terminal.BINARY, "--out", Empty.dist], check=True)
    Debian.archive = debian_archive()
    terminal.set_up()


class Development(Home):
    def assert_serves_a_stream(self):
        create, _follow = terminal.block("README.md", "curl -X PUT")
        self.type(create)
        self.assertEqual(self.type("curl http://127.0.0.1:4437/demo/greetings"), "hello")

    def first_read(self, name, first):
        *install, serve = terminal.block(PAGE, first)
        with self.timed(name):
            for command in install:
                self.type(command)
            server = self.leave_open(serve, "listening on")
            self.assert_serves_a_stream()
        # Ctrl-C. The pipes end only when no process is left.
        os.killpg(server.pid, signal.SIGINT)
        server.communicate(timeout=terminal.PATIENCE_SECONDS)
        self.assertTrue((self.home / "headwater-data/MANIFEST").is_file())

    def test_cargo(self):
        """The binary under test stands in for a second build."""
        install, serve = terminal.block(PAGE, "cargo install")
        manifest = ROOT / install.partition("--path ")[2] / "Cargo.toml"
        self.assertIn('\nname = "headwater"\n', manifest.read_text())
        self.provide("gzip", "tar")
        self.type("tar -xzf dist/*-$(uname -m).tar.gz --strip-components 1")
        self.leave_open(serve, "listening on")
        self.assert_serves_a_stream()

    def test_npx(self):
        self.provide("node", "npx")
        self.first_read("npx", "npx --yes")

    def test_npm(self):
        self.provide("node", "npm", "npx")
        (self.home / "package.json").write_text("{}")
        self.first_read("npm", "npm install --save-dev")
        self.assertEqual(self.type("npx headwater check || echo $?"), "6\n")

    def test_uvx(self):
        self.provide("python3", "uv", "uvx")
        self.first_read("uvx", "uvx")

    def test_pip(self):
        self.type(f"{shlex.quote(sys.executable)} -m venv venv")
        self.environment["PATH"] += f":{self.home}/venv/bin"
        self.first_read("pip", "pip install")

    def test_tarball(self):
        self.provide("gzip", "mkdir", "tar")
        self.first_read("tarball", "mkdir")


class ApplicationTests(Home):
    """The code of the guide. Without a network, the clients and test runners are this clone's."""

    GUIDE = "docs/guides/testing.md"

    def setUp(self):
        super().setUp()
        for name in ("headwater", "project", "tmp"):
            (self.home / name).mkdir()
        (self.home / "dist").rename(self.home / "headwater/dist")
        self.project = self.home / "project"
        self.environment |= {"TMPDIR": str(self.home / "tmp"), "NO_COLOR": "1"}
        self.provide("rm")
        self.npm_install, self.pip_install = terminal.block(self.GUIDE, "npm install --save-dev")

    def in_project(self, command):
        return self.type(f"cd project; {command}")

    def assert_tests_pass(self, language, command):
        for code in terminal.code_blocks(self.GUIDE, language):
            # The first line is a comment with the name of the file.
            (self.project / code.split()[1]).write_text(code)
        self.assertIn("3 passed", self.in_project(command))
        self.assertEqual(list(self.home.glob("tmp/headwater-*")), [])

    def test_vitest(self):
        self.provide("node", "npm", "npx")
        (self.project / "package.json").write_text('{"type": "module"}')
        self.in_project(self.npm_install)
        modules = self.project / "node_modules"
        client = ROOT / "sdk/typescript"
        shutil.copytree(client / "dist", modules / "headwater-client/dist")
        for name in ("package.json", "node_modules"):
            (modules / "headwater-client" / name).symlink_to(client / name)
        for name in ("vitest", ".bin/vitest"):
            (modules / name).symlink_to(ROOT / "tests/conformance/node_modules" / name)
        (run,) = terminal.block(self.GUIDE, "npx")
        self.assert_tests_pass("ts", f"{run} --testTimeout {1000 * terminal.PATIENCE_SECONDS}")
        tsc = shlex.quote(str(client / "node_modules/.bin/tsc"))
        self.in_project(f"{tsc} --noEmit --strict --skipLibCheck --module nodenext *.ts")

    def test_pytest(self):
        self.provide("python3")
        create, _clients = terminal.block(self.GUIDE, "python3")
        self.in_project(f"{create}; {self.pip_install}")
        (libraries,) = ROOT.glob("sdk/python/.venv/lib/*/site-packages")
        self.environment["PYTHONPATH"] = str(libraries)
        self.assert_tests_pass("python", *terminal.block(self.GUIDE, ".venv"))


class Service(Debian):
    def first_read(self, name, first):
        with self.timed(name):
            self.type_block(first)
            server = self.start_service()
            self.type("headwater bucket create demo; headwater create demo/hello --data hello")
            self.assertEqual(self.type("headwater read demo/hello"), "hello")
        self.stop(server)

    def test_tarball(self):
        self.first_read("tarball as a service", "tar")

    def test_deb_from_install_to_purge(self):
        self.first_read("deb", "apt-get")
        self.check_installed_files()
        self.check_upgrade()
        self.type("apt-get purge -y headwater")
        self.assertRegex(self.requests(), r"stop .*headwater\.service")
        self.assertEqual(self.type("find /etc /usr -name '*headwater*'"), "")
        self.assertEqual(self.type("stat -c %U /var/lib/headwater/MANIFEST"), "headwater\n")

    def check_installed_files(self):
        self.type("systemd-analyze verify --man=no headwater.service headwater.socket")
        self.assertEqual(self.type("stat -c '%U %a' /etc/headwater/environment"), "root 600\n")
        self.type("headwater config default | cmp - /etc/headwater/config.toml")
        self.assertNotIn("config.toml", self.type("cat /var/lib/dpkg/info/headwater.conffiles"))
        self.type("grep '^====.* hyper (MIT)' /usr/share/doc/headwater/copyright")
        self.assertIn(".TH HEADWATER 1", self.type("zcat /usr/share/man/man1/headwater.1.gz"))
        self.type(". /usr/share/bash-completion/completions/headwater; complete -p headwater")
        self.type("grep '^#compdef headwater' /usr/share/zsh/vendor-completions/_headwater")
        self.type("grep '^complete -c headwater' /usr/share/fish/vendor_completions.d/*.fish")

    def check_upgrade(self):
        upgrade = "dpkg -i dist/*_$(dpkg --print-architecture).deb"
        self.type("""echo 'listen = "127.0.0.1:4438"' >/etc/headwater/config.toml""")
        self.type(upgrade)
        server = self.start_service()
        read = "headwater read demo/hello --url http://127.0.0.1:4438"
        self.assertEqual(self.type(read), "hello")
        self.stop(server)

        self.type(f"systemctl disable headwater; {upgrade}")
        self.assertNotIn("start", self.requests())
        self.assertEqual(self.type("systemctl is-enabled headwater || true"), "disabled\n")


class Production(Debian):
    """One shell runs the pages in their order. Its only variable at the start is `PATH`."""

    GUARD_SECONDS = 600

    def follow(self, *steps):
        """What the steps print. The service ends with the shell's namespace."""
        shutil.copy(ROOT / "tests/packages/systemctl", self.home / "usr/sbin")
        (self.home / "etc/hosts").write_text("127.0.0.1 localhost\n")
        guard = ["timeout", "--signal=KILL", str(self.GUARD_SECONDS)]
        self.enter = [*guard, *self.enter, "--pid", "--kill-child"]
        shell = self.popen("\n".join(["set -ux -o pipefail", *steps]))
        printed, trace = shell.communicate()
        self.assertEqual(shell.returncode, 0, trace)
        return printed

    def test_the_tarball_and_operations(self):
        printed = self.follow(
            *terminal.block(PAGE, "tar"),
            production.operations(),
            "env -u STREAM_AUTH headwater read demo/hello || echo without a key: $?",
        )
        self.assertIn("ready\nhello", printed)
        self.assertIn("without a key: 5\n", printed)

    def test_the_debian_package_operations_and_the_runbook(self):
        store = self.enterContext(production.stores.minio())
        printed = self.follow(
            *terminal.block(PAGE, "apt-get"),
            production.operations(),
            production.use_the_service(store),
            production.in_a_new_terminal(production.runbook(store)),
            "for name in hello notes text events; do headwater read demo/$name; echo; done",
        )
        self.assertEqual(printed.split()[-4:], ["hello", "later", "later", '[{"n":1}]'])


class Container(Debian):
    """Without a container engine: the clean root is the base image."""

    NONROOT = 65532
    GLIBC_MINOR = 41

    def build(self, context):
        """Does the steps of the Dockerfile; the command that the container runs."""
        command = []
        dockerfile = self.type(f"cat {context}/Dockerfile")
        for instruction, text in re.findall(r"^([A-Z]+) (.*)$", dockerfile, re.M):
            match instruction, *text.split():
                case "ARG", "TARGETARCH":
                    self.environment[text] = self.type("dpkg --print-architecture").strip()
                case "ADD", archive, to:
                    self.type(f"mkdir -p /build{to}; tar -xf {context}/{archive} -C /build{to}")
                case "COPY", source, to:
                    self.type(f"mkdir -p $(dirname /build{to}); cp {context}/{source} /build{to}")
                case "COPY", "--from=build", source, to:
                    self.type(f"cp /build{source} {to}")
                case "COPY", "--from=build", "--chown=nonroot:nonroot", source, to:
                    self.type(f"chown -R {self.NONROOT} /build{source}")
                    self.type(f"cp -a /build{source}/* {to}")
                case "ENV", setting:
                    self.environment.update([setting.replace("[::]", "127.0.0.1").split("=")])
                case "ENTRYPOINT" | "CMD", *_:
                    command += json.loads(text)
                case _:
                    self.assertIn(instruction, ["FROM", "VOLUME", "EXPOSE", "HEALTHCHECK"])
        return shlex.join(command)

    def test_image_context(self):
        wheel = next(self.dist.glob("*.whl"))
        if int(re.search(r"manylinux_2_(\d+)", wheel.name)[1]) > self.GLIBC_MINOR:
            self.skipTest("the binary needs a newer glibc than the image has")
        build, export, run, _wait = terminal.block(PAGE, "docker build")
        (name,) = re.findall(r"-e (\w+) ", run)
        self.environment.update(re.findall(r"-e (\w+)=(\S+)", run))
        self.environment[name] = self.on_host(f"{export}; printf %s ${name}")
        with self.timed("image context"):
            server = self.serve_as(self.NONROOT, self.build(build.split()[-1]))
            printed = [self.on_host(command) for command in terminal.block(PAGE, "curl -H")]
            self.assertEqual(printed[-1], "hello")
        self.stop(server)

    def on_host(self, command):
        options = {"env": self.environment, "stderr": subprocess.DEVNULL, "text": True}
        return subprocess.check_output(command, shell=True, **options)


class Contents(Home):
    def test_no_block_is_forgotten(self):
        known = ["cargo install", 'npm install "', "scripts/package --binary", "apt-get", "tar"]
        known += ["mkdir", "docker build", "curl -H"]
        known += ["npx --yes", "npm install", "uvx", "pip install"]
        self.assert_all_blocks_are(PAGE, known)

    def test_each_tarball_is_small(self):
        sizes = [tarball.stat().st_size for tarball in self.dist.glob("*.tar.gz")]
        self.assertLessEqual(max(sizes), TARBALL_BYTES_MAX)

    def test_checksums(self):
        self.provide("sha256sum")
        self.assertIn(".whl: OK", self.type("cd dist; sha256sum --check --strict SHA256SUMS"))

    def test_the_binary_is_stripped_and_its_libraries_are_declared(self):
        self.provide("dpkg", "dpkg-deb", "objdump", "tar")
        deb = "dist/*_$(dpkg --print-architecture).deb"
        elf = self.type(f"dpkg-deb -x {deb} root; objdump -ptT root/usr/bin/headwater")
        self.assertIn("no symbols", elf)
        minor = max(map(int, re.findall(r"GLIBC_2\.(\d+)", elf)))
        depends = self.type(f"dpkg-deb -f {deb} Depends")
        self.assertIn(f"libc6 (>= 2.{minor})", depends)
        self.assertEqual("libgcc-s1" in depends, "libgcc_s.so" in elf)
        self.assertTrue(list(self.dist.glob(f"*-manylinux_2_{minor}_{platform.machine()}.whl")))

    def test_a_wrong_binary_is_refused_and_the_old_packages_stay(self):
        dist = self.home / "dist"
        before = sorted(dist.rglob("*"))
        for wrong in (self.home / "missing", ROOT / "LICENSE", self.home / "bin/uname"):
            command = [PACKAGE, "--binary", wrong, "--out", dist]
            result = subprocess.run(command, capture_output=True, text=True)
            self.assertEqual(result.returncode, 1)
            self.assertRegex(result.stderr.splitlines()[-1], "^error: ")
        self.assertEqual(sorted(dist.rglob("*")), before)
