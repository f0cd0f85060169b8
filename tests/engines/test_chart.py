"""The Helm chart in Kubernetes, at the security level `restricted`, used as the guide says."""

import json
import time
import unittest
import uuid

from tests.deploy import test_manifests
from tests.engines import manual
from tests.engines.kubernetes import CONTROL_ADDRESS, Kubernetes
from tests.engines.machine import CURL, ROOT_KEY, eventually

FORGED_ADDRESS = "203.0.113.9"


class Chart(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Kubernetes())
        cls.cluster.start()
        cls.control = cls.cluster.control
        secrets = manual.script(manual.GUIDE, "export HEADWATER_ROOT_KEY")
        cls.control.run(
            secrets.replace("$(openssl rand -hex 32)", ROOT_KEY).replace("…", "test-key")
        )
        cls.control.run("tee /share/{old,new}/streams.yaml", manual.chart_values())

    def setUp(self):
        self.values = {
            "imagePullPolicy": "Never",
            "store": {"url": f"s3://acme-streams/{uuid.uuid4()}"},
            "env": {"AWS_ENDPOINT_URL": f"http://{CONTROL_ADDRESS}:9000"},
            # As long as CoreDNS keeps an answer here.
            "readyDelaySeconds": 3,
        }

    def tearDown(self):
        print(self.control.attempt("kubectl get pods --output wide").stdout)
        logs = "kubectl logs --selector app.kubernetes.io/name=headwater --prefix --tail 15"
        print(self.control.attempt(logs).stdout, flush=True)
        self.control.run("""
            helm uninstall headwater headwater-b --ignore-not-found
            kubectl delete pods --all --now --ignore-not-found
        """)

    def install(self, version="new", **changes):
        """Installs or upgrades the release, and returns what Helm prints."""
        self.values |= {"image": f"localhost/headwater:{version}", **changes}
        command = f"cd /share/{version}; {manual.script(manual.GUIDE, 'helm upgrade')} --values -"
        return self.control.run(command, json.dumps(self.values))

    def owner(self, among=None):
        pods = among or self.cluster.pods()
        return eventually("a pod is the owner", lambda: next(filter(self.is_owner, pods), None))

    def is_owner(self, pod):
        return self.control.attempt(f"{CURL} {pod.url}/-/readyz").returncode == 0

    def others(self, pod):
        return [other for other in self.cluster.pods() if other.name != pod.name]

    def wait_for_pods(self):
        self.control.wait_for("kubectl wait pod headwater-{0,1,2} --for condition=Ready")
        for pod in self.cluster.pods():
            self.control.wait_for(f"{CURL} {pod.url}/-/readyz?role=any")

    def load(self, node="node1", service="headwater", bucket="demo"):
        """Clients of a Service on a machine of the cluster."""
        url = f"http://{self.cluster.get(f'service {service}')['spec']['clusterIP']}:4437"
        self.cluster.nodes[node].wait_for(f"{CURL} {url}/{bucket}")
        return self.cluster.nodes[node].load(url, bucket)

    def assert_all_run(self, version):
        found = [(pod.image, pod.restarts) for pod in self.cluster.pods()]
        self.assertEqual(found, [(f"localhost/headwater:{version}", 0)] * 3)

    def test_the_api_server_accepts_each_value(self):
        command = "helm template deploy/helm/headwater --values - | kubectl apply --filename -"
        flags = "--dry-run=server --validate=strict --warnings-as-errors --namespace kube-public"
        self.control.run(f"{command} {flags}", json.dumps(test_manifests.MOST))

    def test_an_upgrade_from_the_last_release_and_back_fails_no_request(self):
        self.install("old")
        with self.load() as report:
            self.install("new")
            self.assert_all_run("new")
            self.install("old", updateStrategy={"type": "OnDelete"})
            self.control.run("deploy/helm/restart-pods headwater")
            self.assert_all_run("old")
        self.assertEqual(report["failures"], {})

    def test_a_drain_fails_no_request_and_a_killed_pod_loses_no_append(self):
        self.install()
        self.assertCountEqual([pod.node for pod in self.cluster.pods()], self.cluster.nodes)
        drained = self.owner().node
        self.addCleanup(self.control.run, f"kubectl uncordon {drained}")
        with self.load() as report:
            self.control.run(f"kubectl drain {drained} --delete-emptydir-data")
            self.wait_for_pods()
        self.assertEqual(report["failures"], {})
        self.assertNotIn(drained, [pod.node for pod in self.cluster.pods()])
        with self.load():
            self.cluster.kill(self.owner())
            eventually("it restarts", lambda: any(pod.restarts for pod in self.cluster.pods()))
            self.wait_for_pods()

    def test_a_split_fails_no_request_at_either_service(self):
        # The guide names the stores. Two pods share each machine.
        del self.values["store"]
        self.install(resources={"requests": {"cpu": "100m", "memory": "128Mi"}})
        self.control.run(f"{CURL} -X PUT {self.owner().url}/acme")
        self.control.run("cat >streams-b.yaml", manual.split_values())
        *releases, port_forward, export, dry_run, split = manual.block(manual.SPLIT_GUIDE, "helm")
        shell = f"PATH+=:$(echo $PWD/dist/image/*/) HEADWATER_ROOT_KEY={ROOT_KEY}; {export}"

        with self.load(bucket="acme") as moving, self.load() as staying:
            for release in releases:
                self.control.run(f"{release} --values -", json.dumps(self.values))
            self.control.run(f"daemon {port_forward}")
            self.control.wait_for(f"{shell}; {CURL} $STREAM_URL/acme")
            self.assertNotRegex(self.control.run(f"{shell}; {dry_run} 2>&1"), "note|warning")
            with self.load("node2", "headwater-b", "acme") as routed_early:
                self.control.run(f"{shell}; {split}")
            with self.load("node2", "headwater-b") as misrouted:
                self.control.run("deploy/helm/restart-pods headwater-b")
        reports = [moving, staying, routed_early, misrouted]
        self.assertEqual([report["failures"] for report in reports], [{}] * 4)
        for pod in self.cluster.pods():
            buckets = self.control.run(f"{CURL} {pod.url}/-/buckets")
            self.assertEqual("acme" in buckets, pod.name.startswith("headwater-b"))
            self.assertEqual(pod.restarts, 0)

    def test_the_loss_of_a_machine_loses_no_append(self):
        self.install()
        lost = self.owner()
        standbys = self.others(lost)
        with self.load(standbys[0].node), self.cluster.disconnected(lost.node):
            began = time.monotonic()
            self.owner(standbys)
            print(f"a new owner after {time.monotonic() - began:.0f} s")
            self.control.run(
                f"kubectl wait pod {lost.name} --for condition=Ready=false --timeout 4m"
            )
            print(f"the Service drops the pod after {time.monotonic() - began:.0f} s")
        self.wait_for_pods()

    def test_a_cluster_at_its_memory_limit_refuses_streams_and_survives_a_failover(self):
        memory = {"memory": "128Mi"}
        self.install(resources={"requests": memory, "limits": memory})
        first = self.owner()
        chats = int(self.control.run(f"fill {first.url} {ROOT_KEY}"))
        print(f"507 after {chats} chats")
        self.assertGreater(chats, 50_000)
        self.assert_all_serve_reads()

        standbys = self.others(first)
        self.control.run(f"kubectl delete pod {first.name} --now")
        self.wait_for_pods()
        self.assert_all_serve_reads()
        self.assertEqual(self.others(first), standbys)
        successor = self.owner()
        self.control.run(f"fill {successor.url} {ROOT_KEY}")
        self.assert_all_serve_reads()
        self.control.run(f"{CURL} -X DELETE {successor.url}/demo/chat-0")

    def assert_all_serve_reads(self):
        for pod in self.cluster.pods():
            self.assertEqual(self.control.run(f"{CURL} {pod.url}/demo/chat-50000"), '["hello"]')
        self.assert_all_run("new")

    def test_the_only_pod_stays_ready_with_too_many_clients_and_passes_its_liveness_probe(self):
        self.values["env"]["HEADWATER_MAX_CONNECTIONS"] = 50
        self.install(replicas=1)
        pod = self.owner()

        def probes(*results):
            return sum(self.cluster.liveness_probes(pod, result) for result in results)

        with self.control.clients(f"crowd {pod.url} {ROOT_KEY} 60") as report:
            wanted = probes("successful") + 3
            eventually("three more probes", lambda: probes("successful", "failed") >= wanted)
            self.assertEqual(probes("failed"), 0)
            self.control.run(f"{CURL} {pod.url}/-/metrics")
            self.control.run(f"kubectl wait pod {pod.name} --for condition=Ready --timeout 0s")
        self.assertGreaterEqual(report["served_clients"], 50)
        self.assertEqual(self.cluster.pods(), [pod])

    def test_it_runs_under_another_user_id(self):
        user = {"runAsUser": 123456, "runAsGroup": 0, "fsGroup": 123456}
        self.install(replicas=1, podSecurityContext=user)
        self.control.run(f"{CURL} -X PUT {self.owner().url}/demo/hello")

    def recorded_address(self):
        """What the audit log says of an outside client that sends X-Forwarded-For."""
        (port,) = self.cluster.get("service headwater")["spec"]["ports"]
        url = f"http://{self.owner().node_address}:{port['nodePort']}"
        bucket = uuid.uuid4().hex
        self.control.wait_for(
            f"{CURL} -X PUT -H 'X-Forwarded-For: {FORGED_ADDRESS}' {url}/{bucket}"
        )
        audit = f"headwater audit --bucket {bucket} --json --auth 'Bearer {ROOT_KEY}'"
        return json.loads(self.control.run(f"kubectl exec headwater-0 -- {audit}"))["address"]

    def test_a_client_of_a_node_port_chooses_its_address_only_if_helm_has_warned(self):
        printed = self.install(replicas=1, shutdownDelaySeconds=1, service={"type": "NodePort"})
        self.assertNotIn("WARNING", printed)
        self.assertNotEqual(self.recorded_address(), FORGED_ADDRESS)

        self.assertIn("WARNING", self.install(trustedProxies=["10.244.0.0/16"]))
        self.assertEqual(self.recorded_address(), FORGED_ADDRESS)

        printed = self.install(service={"type": "NodePort", "externalTrafficPolicy": "Local"})
        self.assertNotIn("WARNING", printed)
        eventually("the true address", lambda: self.recorded_address() == CONTROL_ADDRESS)
