"""The Helm chart and the Compose file as text. tests/cluster/test_deployments.py runs them."""

import ipaddress
import json
import pathlib
import re
import tempfile
import unittest

from tests.deploy.rendering import (
    CHART,
    COMPOSE,
    HELM,
    ROOT,
    VENV,
    Refused,
    compose,
    helm,
    manifests,
    run,
    seconds,
    stop_seconds,
)

KEY = "0123456789abcdef" * 2
LEAST = {
    "image": "headwater:1",
    "rootKey": {"existingSecret": "root"},
    "store": {"url": "s3://bucket/prefix"},
}
TERM = {"topologyKey": "rack", "labelSelector": {"matchLabels": {"team": "streams"}}}
MOST = {
    "image": "headwater:1",
    "imagePullPolicy": "Always",
    "imagePullSecrets": [{"name": "registry"}],
    "fullnameOverride": "headwater",
    "commonLabels": {"team": "streams"},
    "replicas": 5,
    "updateStrategy": {"type": "OnDelete"},
    "rootKey": {"value": KEY},
    "store": {"url": "s3://bucket/prefix", "credentials": {"AWS_SECRET_ACCESS_KEY": "hush"}},
    "serviceAccountName": "streams",
    "tlsSecret": "certificate",
    "trustedProxies": ["10.0.0.0/8", "fd00::/8"],
    "env": {"HEADWATER_MAX_STREAMS": 1_000_000, "HEADWATER_MUST_EXIST": True, "AWS_REGION": "a"},
    "envFrom": [{"configMapRef": {"name": "settings"}}],
    "shutdownDelaySeconds": 60,
    "drainTimeoutSeconds": 20,
    "storeTimeoutSeconds": 30,
    "readyDelaySeconds": 0,
    "service": {
        "type": "LoadBalancer",
        "port": 443,
        "annotations": {"a": "b"},
        "ipFamilyPolicy": "PreferDualStack",
        "externalTrafficPolicy": "Local",
        "loadBalancerClass": "example.com/internal",
        "loadBalancerSourceRanges": ["10.0.0.0/8"],
    },
    "appProtocol": "tcp",
    "networkPolicy": {"enabled": True, "from": [{"ipBlock": {"cidr": "10.0.0.0/8"}}]},
    "resources": {"limits": {"memory": "8Gi"}},
    "volumes": [{"name": "jwt", "configMap": {"name": "jwt"}}],
    "volumeMounts": [{"name": "jwt", "mountPath": "/jwt"}],
    "initContainers": [{"name": "first", "image": "first:1"}],
    "podSecurityContext": {"runAsUser": None, "runAsGroup": None, "fsGroup": None},
    "securityContext": {"privileged": False},
    "topologySpreadConstraints": [
        {"topologyKey": "rack", "maxSkew": 2, "whenUnsatisfiable": "ScheduleAnyway"}
    ],
    "podAnnotations": {"a": "b"},
    "podLabels": {"azure.workload.identity/use": "true"},
    "affinity": {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [TERM]}},
    "nodeSelector": {"a": "b"},
    "tolerations": [{"key": "a", "operator": "Exists"}],
    "priorityClassName": "first",
    "runtimeClassName": "sandbox",
    "schedulerName": "other",
    "dnsConfig": {"options": [{"name": "ndots", "value": "2"}]},
    "hostAliases": [{"ip": "10.0.0.1", "hostnames": ["store"]}],
}
SELECTOR = {"app.kubernetes.io/name": "headwater", "app.kubernetes.io/instance": "headwater"}


def pod_template(objects):
    return objects["StatefulSet", "headwater"]["spec"]["template"]


def variables(template):
    return {it["name"]: it.get("value") for it in template["spec"]["containers"][0]["env"]}


class Chart(unittest.TestCase):
    def test_it_passes_the_linter_and_the_schemas_of_kubernetes(self):
        self.assertEqual([*MOST], re.findall(r"^(\w+):", (CHART / "values.yaml").read_text(), re.M))
        (oldest,) = re.findall(r'kubeVersion: ">=(\d+\.\d+)', (CHART / "Chart.yaml").read_text())
        for values in (LEAST, MOST):
            # A missing value is only a warning to the linter.
            self.assertEqual(helm("lint", "--strict", values=values).stderr, "")
            text = helm("template", "headwater", values=values).stdout
            with tempfile.NamedTemporaryFile("w", suffix=".yaml") as file:
                print(text, file=file, flush=True)
                done = run(VENV / "kubernetes-validate", "--strict", "-k", oldest, file.name)
            self.assertEqual(done.stdout.count(" passed "), text.count("\nkind: "), done.stdout)

    def test_the_values_of_the_guide_are_enough(self):
        page = (ROOT / "docs/guides/three-nodes.md").read_text()
        (values,) = re.findall(r"^```yaml\n(.*?)^```", page, re.M | re.S)
        run(HELM, "template", CHART, "--values", "-", text=values)

    def test_both_services_can_declare_their_port_as_tcp_for_a_mesh(self):
        for values, protocol in [(LEAST, None), (LEAST | {"appProtocol": "tcp"}, "tcp")]:
            objects = manifests(values)
            for name in ("headwater", "headwater-nodes"):
                (port,) = objects["Service", name]["spec"]["ports"]
                self.assertEqual((port["name"], port.get("appProtocol")), ("http", protocol))

    def test_a_mistake_in_the_values_is_named(self):
        both = {**MOST["store"], "existingSecret": "store"}
        partition = {"type": "OnDelete", "rollingUpdate": {"partition": 1}}
        for change, message in [
            ({"image": ""}, "set image"),
            ({"store": {}}, "set store.url"),
            ({"store": {"url": "bucket"}}, "/store/url"),
            ({"store": both}, "only one of store.existingSecret"),
            ({"rootKey": {}}, "set rootKey.existingSecret or"),
            ({"rootKey": {"value": "short"}}, "at least 32 characters"),
            ({"rootKey": {"value": KEY, "existingSecret": "root"}}, "only one of rootKey"),
            ({"replicaCount": 3}, "replicaCount"),
            ({"updateStrategy": {"type": "Recreate"}}, "/updateStrategy/type"),
            ({"updateStrategy": partition}, "remove updateStrategy.rollingUpdate"),
            ({"podLabels": {"app.kubernetes.io/name": "a"}}, "remove the label"),
        ]:
            with self.assertRaisesRegex(Refused, message):
                manifests({**LEAST, **change})

    def test_a_number_needs_no_quotes(self):
        template = pod_template(manifests({**LEAST, "env": {"HEADWATER_MAX_STREAMS": 7}}))
        self.assertEqual(variables(template)["HEADWATER_MAX_STREAMS"], "7")

    def test_env_cannot_repeat_what_the_chart_sets(self):
        own = variables(pod_template(manifests({**MOST, "env": {}})))
        for name in own.keys() - {"POD_NAME", "HEADWATER_COMPRESS_NEARBY"}:
            with self.assertRaisesRegex(Refused, f"remove env.{name}"):
                manifests({**LEAST, "env": {name: "1"}})

    def test_the_clients_of_a_load_balancer_get_compression_unless_env_decides(self):
        name = "HEADWATER_COMPRESS_NEARBY"
        for kind, env, expected in [
            ("ClusterIP", {}, []),
            ("NodePort", {}, ["true"]),
            ("LoadBalancer", {}, ["true"]),
            ("LoadBalancer", {name: False}, ["false"]),
        ]:
            template = pod_template(manifests({**LEAST, "service": {"type": kind}, "env": env}))
            found = template["spec"]["containers"][0]["env"]
            self.assertEqual([it["value"] for it in found if it["name"] == name], expected, kind)

    def test_settings_arrive_as_written_and_the_grace_period_follows_them(self):
        template = pod_template(manifests(MOST))
        found = variables(template)
        self.assertEqual(found["HEADWATER_MAX_STREAMS"], "1000000")
        self.assertEqual(found["HEADWATER_MUST_EXIST"], "true")
        self.assertEqual(found["HEADWATER_TRUSTED_PROXIES"], "10.0.0.0/8,fd00::/8")
        self.assertEqual(stop_seconds(found), 110)
        self.assertGreater(template["spec"]["terminationGracePeriodSeconds"], 110)

    def test_the_usual_values_reach_their_fields(self):
        objects = manifests(MOST)
        template, service = pod_template(objects), objects["Service", "headwater"]["spec"]
        pod, (container,) = template["spec"], template["spec"]["containers"]
        names = "imagePullSecrets serviceAccountName initContainers affinity nodeSelector"
        names += " tolerations priorityClassName runtimeClassName schedulerName dnsConfig"
        for name in [*names.split(), "hostAliases"]:
            self.assertEqual(pod[name], MOST[name])
        for name in MOST["service"].keys() - {"port", "annotations"}:
            self.assertEqual(service[name], MOST["service"][name])
        strategy = objects["StatefulSet", "headwater"]["spec"]["updateStrategy"]
        self.assertEqual(strategy, MOST["updateStrategy"])
        self.assertEqual(container["imagePullPolicy"], "Always")
        store = {"secretRef": {"name": "headwater-store"}}
        self.assertEqual(container["envFrom"], [*MOST["envFrom"], store])
        self.assertEqual([*pod["securityContext"]], ["runAsNonRoot", "seccompProfile"])
        self.assertEqual(container["securityContext"]["privileged"], False)
        self.assertEqual(container["securityContext"]["readOnlyRootFilesystem"], True)

        # Selectors cannot change in an upgrade, so they have none of the further labels.
        labels, pods = SELECTOR | MOST["commonLabels"], {"matchLabels": SELECTOR}
        for it in objects.values():
            self.assertEqual(it["metadata"]["labels"], labels)
        self.assertEqual(template["metadata"]["labels"], labels | MOST["podLabels"])
        self.assertEqual(objects["StatefulSet", "headwater"]["spec"]["selector"], pods)
        self.assertEqual(service["selector"], SELECTOR)
        spreads = [it | {"labelSelector": pods} for it in MOST["topologySpreadConstraints"]]
        self.assertEqual(pod["topologySpreadConstraints"], spreads)

    def test_the_network_policy_admits_the_nodes_and_the_named_peers(self):
        self.assertNotIn(("NetworkPolicy", "headwater"), manifests(LEAST))
        nodes = {"podSelector": {"matchLabels": SELECTOR}}
        named = MOST["networkPolicy"]["from"]
        # To Kubernetes, a rule without peers would mean everybody.
        cases = [({}, [{"podSelector": {}}]), ({"from": []}, []), ({"from": named}, named)]
        for change, peers in cases:
            values = {"fullnameOverride": "other", "networkPolicy": {"enabled": True, **change}}
            objects = manifests(LEAST | values)
            policy = objects["NetworkPolicy", "other"]["spec"]
            (container,) = objects["StatefulSet", "other"]["spec"]["template"]["spec"]["containers"]
            ports = [{"protocol": "TCP", "port": it["containerPort"]} for it in container["ports"]]
            self.assertEqual(policy["podSelector"], nodes["podSelector"])
            self.assertEqual(policy["ingress"], [{"ports": ports, "from": [nodes, *peers]}])

    def test_secrets_are_only_in_secrets_and_a_change_restarts_the_pods(self):
        objects = manifests(MOST)
        others = [it for (kind, _), it in objects.items() if kind != "Secret"]
        self.assertNotRegex(json.dumps(others), f"{KEY}|hush")
        changed = manifests({**MOST, "rootKey": {"value": KEY[::-1]}})
        self.assertNotEqual(pod_template(changed), pod_template(objects))

    def test_scaling_restarts_no_pod(self):
        three, five = (pod_template(manifests({**LEAST, "replicas": it})) for it in (3, 5))
        self.assertEqual(three, five)

    def test_services_budget_and_spreading_select_the_pods(self):
        objects = manifests(LEAST)
        template = pod_template(objects)
        budget = objects["PodDisruptionBudget", "headwater"]["spec"]
        spreads = template["spec"]["topologySpreadConstraints"]
        selectors = [budget["selector"]["matchLabels"]]
        selectors += [it["labelSelector"]["matchLabels"] for it in spreads]
        (port,) = template["spec"]["containers"][0]["ports"]
        for name in ("headwater", "headwater-nodes"):
            service = objects["Service", name]["spec"]
            selectors.append(service["selector"])
            self.assertEqual([it["targetPort"] for it in service["ports"]], [port["name"]])
        self.assertEqual(selectors, [template["metadata"]["labels"]] * 5)
        self.assertEqual(budget["maxUnavailable"], 1)


class Compose(unittest.TestCase):
    def project(self, **changes):
        folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        required = {"HEADWATER_DURABLE_IN": "s3://bucket/prefix", "HEADWATER_ROOT_KEY": KEY}
        return compose(folder, {**required, **changes})

    def test_the_nodes_are_equal_and_get_time_to_stop(self):
        services = self.project(HEADWATER_BUCKET="demo")["services"]
        nodes = [services[f"node{number}"] for number in (1, 2, 3)]
        for node in nodes:
            del node["environment"]["HEADWATER_ADVERTISE_URL"], node["networks"], node["volumes"]
            self.assertEqual(node, nodes[0])
        environment = nodes[0]["environment"]
        self.assertEqual(environment["HEADWATER_BUCKET"], "demo")
        self.assertGreater(seconds(nodes[0]["stop_grace_period"]), stop_seconds(environment))

    def test_the_balancer_keeps_the_connections_of_a_draining_node(self):
        environment = self.project()["services"]["node1"]["environment"]
        config = (COMPOSE / "haproxy.cfg").read_text()
        ((interval, checks),) = re.findall(r" fastinter (\w+) fall (\d+) ", config)
        until_down = seconds(interval) * (int(checks) - 1)
        self.assertGreaterEqual(until_down, seconds(environment["HEADWATER_DRAIN_TIMEOUT"]))

    def test_the_balancer_is_a_trusted_proxy_so_its_clients_get_compression(self):
        services = self.project()["services"]
        trusted = services["node1"]["environment"]["HEADWATER_TRUSTED_PROXIES"]
        balancer = services["balancer"]["networks"]["default"]["ipv4_address"]
        self.assertIn(ipaddress.ip_address(balancer), ipaddress.ip_network(trusted))

    def test_a_missing_variable_is_named(self):
        for name in ("HEADWATER_DURABLE_IN", "HEADWATER_ROOT_KEY", "NODE_IMAGE"):
            with self.assertRaisesRegex(Refused, f"{name} is missing a value: set it in .env"):
                self.project(**{name: ""})
