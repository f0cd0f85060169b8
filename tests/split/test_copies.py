"""Objects that S3 may not copy or has lost, and long bodies that meet the fence."""

import random

from tests.cluster.gateway import DENY
from tests.cluster.nodes import read_all, store, wait_for_log, wait_until
from tests.split.clusters import ROOT_KEY, SplitTest

SNAPSHOT = f"/acme/orders/snapshot/{0:020}"
LONG_BODY = random.Random(0).randbytes(3 << 20).hex().encode()
PUBLIC = "--anonymous=acme:read"


class Copies(SplitTest):
    def setUp(self):
        super().setUp()
        self.gateway_of_old = self.gateway()
        self.old = self.old_node("old", PUBLIC, gateway=self.gateway_of_old)
        self.create(self.old, "/acme", "/acme/orders")
        self.expect(204, self.old, "PUT", SNAPSHOT, "state")

    def deny_tagged(self, method, path):
        """All objects have tags but the new one of the probe."""
        requests = reversed(self.gateway_of_old.requests)
        headers = next(headers for *line, headers in requests if line == [method, path])
        return DENY if "x-amz-copy-source" in headers and "/probe/" not in path else None

    def begin_upload(self, node, method, path, key=ROOT_KEY):
        """Sends all but the last byte."""
        connection = node.connect()
        self.addCleanup(connection.close)
        headers = {"Authorization": f"Bearer {key}", "Content-Type": "text/plain"}
        headers["Content-Length"] = len(LONG_BODY)
        connection.request(method, path, LONG_BODY[:-1], headers)
        return connection

    def test_tagged_objects_and_long_bodies_reach_the_new_cluster(self):
        self.gateway_of_old.fault = self.deny_tagged
        self.expect(201, self.old, "PUT", "/acme/text", None, {"Content-Type": "text/plain"})
        new = self.new_node("new", PUBLIC)
        moving_key = self.create_key(self.old, "acme:append")["token"]
        uploads = [
            self.begin_upload(new, "POST", "/acme/text", moving_key),
            self.begin_upload(new, "POST", "/acme/text"),
            self.begin_upload(new, "PUT", f"/acme/text/snapshot/{0:020}"),
        ]
        self.split(self.old, "--bucket=acme")
        wait_for_log(self.old, "s3:GetObjectTagging")
        self.assertEqual(self.get(new, SNAPSHOT), "state")
        for upload in uploads:
            upload.send(LONG_BODY[-1:])
            response = upload.getresponse()
            self.assertEqual(response.status, 204, response.read())
        self.assertTrue(read_all(new, "/acme/text") == 2 * LONG_BODY)

    def split_and_lose(self, folder):
        """Deletes the copies in `folder` before the decision. Returns them."""
        lost = {}

        def lose(method, path):
            if method == "PUT" and self.is_in_target(path) and "/manifest/" in path:
                for key, body in store().objects(f"{self.target.rpartition('/')[2]}/{folder}/"):
                    place = f"{store().url.removeprefix('s3:/')}/{key}"
                    lost[place] = body
                    store().send("DELETE", place)

        self.gateway_of_old.fault = lose
        self.expect(202, self.old, "POST", "/-/split", {"target": self.target, "buckets": ["acme"]})
        return lost

    def check_report_and_repair(self, folder, report):
        # A prepared node has read the checkpoint from the source.
        new = self.new_node("new", "--cold-standby")
        lost = self.split_and_lose(folder)
        wait_until("the report", lambda: report in (self.get(self.old, "/-/split")["error"] or ""))
        wait_for_log(new, f"{folder}/")
        new.stop()
        self.gateway_of_old.fail_with(None)
        for path, body in lost.items():
            store().send("PUT", path, body)
        new.start()
        self.wait_for_the_end(self.old)
        self.assertIsNone(self.get(self.old, "/-/split")["error"])
        self.assertEqual(self.get(new, SNAPSHOT), "state")

    def test_the_source_reports_a_loss_that_the_audit_of_the_target_finds(self):
        self.check_report_and_repair("blob", "has lost objects")

    def test_the_source_reports_a_loss_that_stops_the_failover(self):
        self.check_report_and_repair("checkpoint", "names a missing or damaged object")
