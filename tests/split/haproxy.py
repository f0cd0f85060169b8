"""The HAProxy of deploy/clusters."""

import re
import socket
import subprocess

from tests.cluster.nodes import ROOT, wait_until
from tests.split.clusters import SplitTest
from tests.support.server import end_process, free_port, listens


class HaproxyTest(SplitTest):
    def start_haproxy(self, nodes):
        """`nodes` are by their names in the configuration. Returns the shared URL."""
        config = (ROOT / "deploy/clusters/haproxy.cfg").read_text()
        for name, node in nodes.items():
            config = re.sub(rf"server {name} \S+", f"server {name} 127.0.0.1:{node.port}", config)
        port = free_port()
        config = config.replace("10.0.0.1:4437", f"127.0.0.1:{port}")
        config = re.sub(r"bind 10\.\S+", lambda _: f"bind 127.0.0.1:{free_port()}", config)
        # A node that is only slow must not lose its connections.
        config = re.sub(r"timeout (connect|check) \S+", r"timeout \1 1m", config)
        self.assertNotIn("10.0.", config)
        (self.folder / "haproxy.cfg").write_text(config)
        (self.folder / "buckets.map").touch()
        command = ["haproxy", "-f", "haproxy.cfg"]
        haproxy = subprocess.Popen(command, cwd=self.folder, stderr=subprocess.PIPE, text=True)
        self.addCleanup(end_process, haproxy)
        wait_until("HAProxy", lambda: listens(port))
        return f"http://127.0.0.1:{port}"

    def route(self, bucket):
        with socket.socket(socket.AF_UNIX) as haproxy:
            haproxy.connect(str(self.folder / "haproxy.sock"))
            haproxy.sendall(f"add map buckets.map {bucket} b\n".encode())
            self.assertEqual(haproxy.recv(1000).strip(), b"")
