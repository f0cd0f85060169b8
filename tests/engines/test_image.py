"""dist/image in Docker, with both of its builders, and in Podman."""

import unittest

from tests.engines import manual
from tests.engines.machine import CURL, ROOT_KEY, Machine

URL = "http://127.0.0.1:4437"


class EachBuilder:
    engine = "docker"
    variables = ""

    @classmethod
    def setUpClass(cls):
        cls.machine = cls.enterClassContext(Machine("image"))
        cls.machine.run(f"start-engine {cls.engine}")
        cls.machine.run(f"ln -s /usr/bin/{cls.engine} /usr/local/bin/docker")
        build, *cls.run_commands = manual.block(manual.INSTALL, "docker build")
        cls.machine.run(f"{cls.variables} {build}")

    def tearDown(self):
        self.machine.run("docker ps --all --quiet | xargs -r docker rm --force --volumes")

    def start(self, flags, arguments=""):
        settings = f"-e HEADWATER_ROOT_KEY={ROOT_KEY} -e HEADWATER_BUCKET=demo"
        command = f"docker run -d -p 127.0.0.1:4437:4437 {settings} {flags} headwater {arguments}"
        container = self.machine.run(command)
        self.machine.run(f"retry curl --fail {URL}/-/readyz || ! docker logs {container}")
        return container

    def test_the_commands_of_the_manual_store_a_stream_that_outlives_the_container(self):
        commands = [*self.run_commands, manual.script(manual.INSTALL, "curl -H")]
        printed = self.machine.run("\n".join(commands))
        self.assertTrue(printed.endswith("hello"), printed)
        self.assertIn("401", self.machine.error_of(f"curl --fail {URL}/demo/hello"))
        self.assertEqual(self.machine.run("ps -C headwater -o uid= | sort -u"), "65532")
        self.assertEqual(self.machine.run(f"docker wait $(docker stop {printed.split()[0]})"), "0")
        self.start("-v headwater:/data")
        self.assertEqual(self.machine.run(f"{CURL} {URL}/demo/hello"), "hello")

    def test_its_root_folder_is_not_writable(self):
        command = "docker run headwater key create --data-dir /streams --scope '*:admin'"
        self.assertIn("Permission denied", self.machine.error_of(command))

    def test_it_serves_under_another_user_id(self):
        self.start("--user 12345:12345 --read-only --cap-drop ALL")
        self.machine.run(f"{CURL} -X PUT {URL}/demo/hello -d hello")
        self.assertEqual(self.machine.run(f"{CURL} {URL}/demo/hello"), "hello")


class ClassicBuilder(EachBuilder, unittest.TestCase):
    variables = "DOCKER_BUILDKIT=0"


class Podman(EachBuilder, unittest.TestCase):
    engine = "podman"


class BuildKit(EachBuilder, unittest.TestCase):
    variables = "DOCKER_BUILDKIT=1"

    def test_it_is_healthy_with_tls(self):
        self.machine.run(
            manual.script("docs/operations.md", "openssl").replace("out ", "out /srv/")
        )
        self.machine.run("chown 65532 /srv/*.pem")
        files = "-e HEADWATER_TLS_CERT=/tls/fullchain.pem -e HEADWATER_TLS_KEY=/tls/privkey.pem"
        container = self.start(f"-v /srv:/tls:ro {files}")
        self.machine.run(f"{CURL} --cacert /srv/fullchain.pem https://localhost:4437/demo")
        self.machine.wait_for(f"docker ps --filter id={container} | grep '(healthy)'")

    def test_the_error_for_a_volume_of_root_names_the_user_id(self):
        command = f"docker run -v /mnt:/data -e HEADWATER_ROOT_KEY={ROOT_KEY} headwater"
        self.assertIn("65532", self.machine.error_of(command))
        self.machine.run("chown 65532 /mnt")
        self.start("-v /mnt:/data")

    def test_dev_accepts_the_flag_that_it_advises(self):
        self.assertIn("--insecure", self.machine.error_of("docker run headwater dev"))
        self.start("", "dev --insecure")
        self.machine.run(f"curl --fail -X PUT {URL}/demo/hello")

    def test_at_its_memory_limit_it_refuses_streams_and_starts_again(self):
        container = self.start("--memory 64m")
        self.machine.run(f"fill {URL} {ROOT_KEY}")
        self.machine.run(f"docker restart --signal KILL {container}")
        self.machine.wait_for(f"{CURL} {URL}/demo/chat-0 | grep hello")
