"""The Compose file in Docker, used as the guide says."""

import unittest

from tests.engines import manual
from tests.engines.machine import CURL, ROOT_KEY, Machine

URL = "http://127.0.0.1:4437"
STORE_ADDRESS = "10.201.0.1"
NODES = ("node1", "node2", "node3")
SETTINGS = f"""
HEADWATER_ROOT_KEY={ROOT_KEY}
HEADWATER_DURABLE_IN=s3://acme-streams/production
HEADWATER_BUCKET=demo
AWS_ENDPOINT_URL=http://{STORE_ADDRESS}:9000
AWS_REGION=us-east-1
AWS_ACCESS_KEY_ID=test-key
AWS_SECRET_ACCESS_KEY=test-key
"""


class Compose(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.machine = cls.enterClassContext(Machine("compose"))
        cls.enter_folder, copy_settings, start = manual.block(manual.GUIDE, "cd deploy/compose")
        cls.machine.run(f"""
            ip address add {STORE_ADDRESS}/32 dev lo
            start-store {STORE_ADDRESS}
            start-engine docker
            docker build -t headwater dist/image
            docker build -t headwater:old /share/old/dist/image
        """)
        cls.type(copy_settings)
        cls.type(f"sed -i 's/^#HEADWATER/HEADWATER/' .env; echo '{SETTINGS}' >> .env")
        cls.type(start)

    @classmethod
    def type(cls, command):
        return cls.machine.run(f"{cls.enter_folder}\n{command}")

    def setUp(self):
        self.type("docker compose up --detach --wait")
        self.machine.wait_for(f"{CURL} {URL}/demo")

    def is_owner(self, node):
        return self.type(f"docker compose exec {node} headwater check || true") == "ready"

    def test_the_example_settings_cause_no_warning(self):
        self.assertNotRegex(self.type("docker compose logs"), "WARN .*--store-delete-after")

    def test_the_nodes_forward_requests_for_moved_buckets(self):
        shown = self.type("docker compose exec node1 headwater config show")
        self.assertIn("forward-moved = true", shown)

    def test_a_change_to_the_last_release_and_back_fails_no_request(self):
        with self.machine.load(URL) as report:
            self.type("cp .env new.env")
            changes = {
                "headwater:old": "echo NODE_IMAGE=headwater:old >> .env",
                "headwater": "mv new.env .env",
            }
            for image, change in changes.items():
                self.type(change)
                self.type(manual.script(manual.GUIDE, "for node"))
                images = self.type("docker compose ps --format '{{.Image}}'").split()
                self.assertEqual(images.count(image), len(NODES))
        self.assertEqual(report["failures"], {})

    def test_a_killed_owner_loses_no_append(self):
        (owner,) = filter(self.is_owner, NODES)
        with self.machine.load(URL):
            self.type(f"docker compose kill {owner}")

    def test_the_balancer_stops_without_waiting_for_live_readers(self):
        with self.machine.load(URL):
            self.type("docker compose stop balancer")
            exit_code = self.type("docker compose ps --all --format '{{.ExitCode}}' balancer")
            self.type("docker compose start balancer")
        self.assertNotEqual(exit_code, "137", "Docker had to kill it")
