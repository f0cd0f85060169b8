"""What Kubernetes and Docker do with the rendered files of deploy/, done with processes.

Each container gets a loopback address and keeps its ports. Its volumes are folders.
"""

import base64
import contextlib
import dataclasses
import http.client
import ipaddress
import os
import pathlib
import random
import re
import subprocess
import tempfile

from tests.cluster.nodes import GUARD_SECONDS, wait_until
from tests.deploy import rendering
from tests.support.server import BINARY, Answer, assert_no_panic

PORT = 4437


def ask(host, method, path, body=None, headers=None, port=PORT):
    with contextlib.closing(http.client.HTTPConnection(host, port, GUARD_SECONDS)) as connection:
        connection.request(method, path, body, headers or {})
        return Answer(connection.getresponse())


class Network:
    """A random /24 of the loopback range, so that tests can run side by side."""

    def __init__(self):
        self.prefix = f"127.{random.randrange(1, 255)}.{random.randrange(256)}."
        self.replacements = {}

    def add(self, number, *names):
        """The address of a host that has these names and addresses in the rendered files."""
        self.replacements.update(dict.fromkeys(names, f"{self.prefix}{number}"))
        return f"{self.prefix}{number}"

    def translate(self, text, own):
        """`text` with loopback addresses, as the host at `own` means it."""
        hosts = {**self.replacements, "0.0.0.0": own, "[::]": own}
        return re.sub(r"([\w.-]+|\[::\])(?=:\d+\b)", lambda it: hosts.get(it[0], it[0]), text)


class Process:
    def __init__(self, address, folder):
        self.address, self.process = address, None
        self.log_path = folder / f"{address}.log"

    def spawn(self, words, environment):
        with self.log_path.open("ab") as log:
            self.process = subprocess.Popen(words, env=environment, stdout=log, stderr=log)

    def log(self):
        return self.log_path.read_text(errors="replace")

    def assert_runs(self):
        assert self.process.poll() is None, self.log()

    def answers(self, path, port=PORT):
        self.assert_runs()
        try:
            return ask(self.address, "GET", path, port=port).status == 200
        except ConnectionError:
            return False

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()
            assert_no_panic(self.log())


@dataclasses.dataclass
class Spec:
    """A container of the Dockerfile's image.

    `mounts` has a folder for each path, or `None` for one that is empty at each start.
    A probe is a command, or a path and a port.
    """

    variables: dict
    mounts: dict
    probes: list
    grace_seconds: int


class Node(Process):
    def __init__(self, spec, address, network, folder):
        super().__init__(address, folder)
        self.spec, self.network, self.folder = spec, network, folder
        self.program = self.environment = None

    def start(self):
        variables, self.program, arguments = rendering.image()
        mounts = {
            path: source or tempfile.mkdtemp(dir=self.folder)
            for path, source in self.spec.mounts.items()
        }
        self.environment = {}
        for name, value in {**variables, **self.spec.variables}.items():
            if value.startswith("/") and value != os.devnull:
                # Only volumes can be written to, or have other files than the program.
                (path,) = [it for it in mounts if value.startswith(it + "/")]
                value = value.replace(path, str(mounts[path]), 1)
            self.environment[name] = self.network.translate(value, self.address)
        for name in ("HEADWATER_LISTEN", "HEADWATER_ADVERTISE_URL"):
            assert self.address in self.environment[name], self.environment[name]
        self.spawn([os.path.abspath(BINARY), *arguments], self.environment)

    def passes(self, probe):
        if isinstance(probe, tuple):
            return self.answers(*probe)
        self.assert_runs()
        program, *words = [it.replace("127.0.0.1", self.address) for it in probe]
        assert program == self.program, program
        options = {"env": self.environment, "capture_output": True, "timeout": GUARD_SECONDS}
        return subprocess.run([BINARY, *words], **options).returncode == 0

    def wait_until_ready(self):
        for probe in self.spec.probes:
            wait_until(f"{self.address} passes {probe}", lambda probe=probe: self.passes(probe))

    def stop(self):
        self.process.terminate()
        assert self.process.wait(self.spec.grace_seconds) == 0, self.log()


class Balancer(Process):
    def __init__(self, config, address, network, folder):
        super().__init__(address, folder)
        self.text = network.translate(pathlib.Path(config).read_text(), address)
        self.config = folder / "haproxy.cfg"

    def start(self):
        assert all(it.startswith("127.") for it in re.findall(r"(\S+):\d+", self.text)), self.text
        self.config.write_text(self.text)
        # With -dW, a warning about the configuration is an error.
        self.spawn([rendering.need("haproxy"), "-db", "-dW", "-f", self.config], {})

    def wait_until_ready(self):
        wait_until("the balancer answers", lambda: self.answers("/-/healthz"))

    def uses(self, node):
        """Whether requests go to a node, by the log. At the start, they go to all."""
        (name,) = re.findall(rf"server (\S+) {re.escape(node.address)}:", self.text)
        states = re.findall(rf"Server \w+/{name} is (UP|DOWN|stopping)", self.log())
        return states[-1:] in ([], ["UP"])


def from_compose(project, folder):
    """The nodes and the balancer of a project."""
    network, nodes, services = Network(), [], dict(project["services"])
    (pool,) = project["networks"]["default"]["ipam"]["config"]
    addresses = {}
    for name, service in services.items():
        address = service["networks"]["default"]["ipv4_address"]
        assert ipaddress.ip_address(address) in ipaddress.ip_network(pool["subnet"]), address
        addresses[name] = network.add(address.rpartition(".")[2], address, name)
    balancer = services.pop("balancer")
    assert [it["target"] for it in balancer["ports"]] == [PORT]
    for name, service in services.items():
        assert not service["command"] and not service["entrypoint"]
        (volume,) = service["volumes"]
        source = folder / volume["source"]
        source.mkdir()
        variables = dict(service["environment"])
        assert variables["HEADWATER_TRUSTED_PROXIES"] == pool["subnet"]
        variables["HEADWATER_TRUSTED_PROXIES"] = "127.0.0.0/8"
        kind, *command = service["healthcheck"]["test"]
        assert kind == "CMD", "the image has no shell"
        grace_seconds = rendering.seconds(service["stop_grace_period"])
        spec = Spec(variables, {volume["target"]: source}, [command], grace_seconds)
        nodes.append(Node(spec, addresses[name], network, folder))
    (config,) = balancer["volumes"]
    return nodes, Balancer(config["source"], addresses["balancer"], network, folder)


def from_chart(objects, secrets, folder):
    """The pods of a release, and the balancer of deploy/compose in place of its Service.

    `secrets` are those that exist before the release.
    """
    secrets = secrets | {
        name: {key: base64.b64decode(value).decode() for key, value in it["data"].items()}
        for (kind, name), it in objects.items()
        if kind == "Secret"
    }
    stateful_set = objects["StatefulSet", "headwater"]["spec"]
    headless = objects["Service", stateful_set["serviceName"]]["spec"]
    assert headless["clusterIP"] == "None" and headless["publishNotReadyAddresses"]
    config, network, nodes = rendering.COMPOSE / "haproxy.cfg", Network(), []
    servers = re.findall(r"^ *server \S+ (\S+):", config.read_text(), re.M)
    for number in range(stateful_set["replicas"]):
        name = f"headwater-{number}"
        host = f"{name}.{stateful_set['serviceName']}.{rendering.NAMESPACE}.svc"
        spec = _pod(name, stateful_set["template"]["spec"], secrets, folder)
        nodes.append(Node(spec, network.add(11 + number, host, servers[number]), network, folder))
    return nodes, Balancer(config, network.add(10), network, folder)


def _pod(name, pod, secrets, folder):
    (container,) = pod["containers"]
    assert not container.keys() & {"command", "args", "lifecycle"}
    variables = {}
    for source in container.get("envFrom", []):
        variables |= secrets[source["secretRef"]["name"]]
    for variable in container["env"]:
        match variable:
            case {"value": text}:
                value = re.sub(r"\$\((\w+)\)", lambda it: variables[it[1]], text)
            case {"valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}:
                value = name
            case {"valueFrom": {"secretKeyRef": {"name": secret, "key": key}}}:
                value = secrets[secret][key]
            case _:
                raise AssertionError(variable)
        variables[variable["name"]] = value

    volumes = {}
    for volume in pod["volumes"]:
        volumes[volume["name"]] = None
        if "emptyDir" not in volume:
            volumes[volume["name"]] = source = pathlib.Path(tempfile.mkdtemp(dir=folder))
            for key, text in secrets[volume["secret"]["secretName"]].items():
                (source / key).write_text(text)
    mounts = {it["mountPath"]: volumes[it["name"]] for it in container["volumeMounts"]}

    ports = {it["name"]: it["containerPort"] for it in container["ports"]}
    gets = [container[f"{kind}Probe"]["httpGet"] for kind in ("startup", "liveness", "readiness")]
    probes = [(it["path"], ports[it["port"]]) for it in gets]
    return Spec(variables, mounts, probes, pod["terminationGracePeriodSeconds"])
