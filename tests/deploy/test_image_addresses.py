"""The image's listen address and health check, on hosts with and without IPv6.

Each test has a network of its own, with loopback as its only interface.
"""

import http.client
import json
import os
import pathlib
import re
import signal
import subprocess
import tempfile
import unittest

from tests.deploy.rendering import GUARD_SECONDS, ROOT, image, need
from tests.support import network
from tests.support.server import BINARY, end_process, ready_url

SETTINGS = pathlib.Path("/proc/sys/net/ipv6")


@unittest.skipUnless(SETTINGS.exists(), "the kernel has no IPv6")
class Addresses(unittest.TestCase):
    def setUp(self):
        network.leave()
        # Later tests of this process get a network with the usual settings.
        self.addCleanup(network.leave)

    def assert_serves(self, url, hosts, wrapper=()):
        variables, program, arguments = image()
        variables["HEADWATER_DATA_DIR"] = self.enterContext(tempfile.TemporaryDirectory())
        variables["HEADWATER_ROOT_KEY"] = "k" * 32
        options = {"env": variables, "stdout": subprocess.PIPE, "text": True}
        command = [*wrapper, BINARY, *arguments]
        server = subprocess.Popen(command, stderr=subprocess.PIPE, process_group=0, **options)
        self.addCleanup(end_process, server)
        self.addCleanup(os.killpg, server.pid, signal.SIGKILL)
        self.assertEqual(ready_url(server, server.stderr.read), url)
        for host in hosts:
            connection = http.client.HTTPConnection(host, 4437, GUARD_SECONDS)
            self.addCleanup(connection.close)
            connection.request("GET", "/-/readyz")
            self.assertEqual(connection.getresponse().status, 200)
        dockerfile = (ROOT / "deploy/Dockerfile").read_text()
        health = json.loads(re.search(r"^HEALTHCHECK .* CMD (.*)", dockerfile, re.M)[1])
        self.assertEqual(health[0], program)
        check = subprocess.run([BINARY, *health[1:]], timeout=GUARD_SECONDS, **options)
        self.assertEqual(check.stdout, "ready\n")

    def test_it_serves_ipv4_and_ipv6_even_where_sockets_default_to_ipv6_only(self):
        (SETTINGS / "bindv6only").write_text("1")
        self.assert_serves("http://[::]:4437", ["127.0.0.1", "::1"])

    def test_it_serves_in_a_container_without_ipv6_addresses(self):
        (SETTINGS / "conf/all/disable_ipv6").write_text("1")
        self.assert_serves("http://[::]:4437", ["127.0.0.1"])

    def test_it_serves_on_a_kernel_without_ipv6(self):
        (SETTINGS / "conf/all/disable_ipv6").write_text("1")
        # The server's first socket is its listener.
        fault = "-qq -e trace=socket -e inject=socket:error=EAFNOSUPPORT:when=1"
        self.assert_serves("http://0.0.0.0:4437", ["127.0.0.1"], [need("strace"), *fault.split()])
