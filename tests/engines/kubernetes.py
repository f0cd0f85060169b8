"""Kubernetes on four machines: the control plane with MinIO, and three kubelets."""

import contextlib
import json
import subprocess
from dataclasses import dataclass

from tests.engines.machine import Machine

CONTROL_ADDRESS = "10.200.0.1"


@dataclass(frozen=True)
class Pod:
    name: str
    uid: str
    node: str
    node_address: str
    address: str
    image: str
    container: str
    restarts: int

    @classmethod
    def parse(cls, pod):
        (container,) = pod["status"]["containerStatuses"]
        return cls(
            name=pod["metadata"]["name"],
            uid=pod["metadata"]["uid"],
            node=pod["spec"]["nodeName"],
            node_address=pod["status"]["hostIP"],
            address=pod["status"]["podIP"],
            image=container["image"],
            container=container["containerID"].removeprefix("containerd://"),
            restarts=container["restartCount"],
        )

    @property
    def url(self):
        return f"http://{self.address}:4437"


def build_images():
    with Machine("builder") as builder:
        builder.run("""
            start-engine docker
            for version in old new; do
              docker build -t localhost/headwater:$version /share/$version/dist/image
            done
            docker save -o /share/images.tar localhost/headwater:{old,new} localhost/pause:1
        """)


class Kubernetes(contextlib.ExitStack):
    def start(self):
        build_images()
        self.control = self.enter_context(Machine("control"))
        self.control.run(f"start-control-plane; start-store {CONTROL_ADDRESS}")
        self.nodes = {f"node{number}": self.start_node(number) for number in (1, 2, 3)}
        self.wait_for_nodes()
        self.control.run("""
            retry kubectl get serviceaccount default
            kubectl label namespace default pod-security.kubernetes.io/{enforce,warn}=restricted
        """)

    def start_node(self, number):
        name = f"node{number}"
        node = self.enter_context(Machine(name, users="own"))
        link = f"ip link add {name} netns {self.control.pid} type veth peer eth0 netns {node.pid}"
        subprocess.run(link.split(), check=True)
        self.control.run(f"""
            ip link set {name} master lan up
            ip route add 10.244.{number}.0/24 via 10.200.0.1{number}
        """)
        node.run(f"start-kubelet {number}")
        return node

    def wait_for_nodes(self):
        self.control.run("kubectl wait node --all --for condition=Ready --timeout 4m")

    def get(self, what):
        return json.loads(self.control.run(f"kubectl get {what} --output json"))

    def pods(self):
        return [Pod.parse(pod) for pod in self.get("pods")["items"]]

    def kill(self, pod):
        self.nodes[pod.node].run(f"ctr --namespace k8s.io tasks kill -s KILL {pod.container}")

    def liveness_probes(self, pod, result):
        """How many probes of the pod's kubelet were `successful`, or have `failed`."""
        metrics = self.control.run(f"curl -k https://{pod.node_address}:10250/metrics/probes")
        labels = f'pod_uid="{pod.uid}",probe_type="Liveness",result="{result}"'
        return sum(int(line.split()[-1]) for line in metrics.splitlines() if labels in line)

    @contextlib.contextmanager
    def disconnected(self, node):
        self.control.run(f"ip link set {node} nomaster")
        try:
            yield
        finally:
            self.control.run(f"ip link set {node} master lan")
            self.wait_for_nodes()
