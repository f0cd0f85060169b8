"""Opens each kind of fixture with the binary under test."""

import json

from tests.cluster.nodes import StoreTest, fields, find_owner, wait_until
from tests.released import answers, fixtures, saved_objects
from tests.released.fixtures import ROOT_KEY

#: The saved responses show that a store lacks the buckets of the other one.
NO_FORWARDING = "--forward-moved=false"


class FixtureTest(StoreTest):
    def open(self, archive):
        """The archive's name says what it holds. Returns its index."""
        index = fixtures.unpack(archive, self.folder)
        if "store" in index:
            # The stores of a split name each other, so they return to the same URL.
            self.url = index["store"]
            saved_objects.upload(self.folder / "data", self.url)
        getattr(self, f"open_{archive.name.removesuffix('.tar.gz')}")(index)
        return index

    def compare(self, server, saved, compared=dict):
        for request, whole in saved.items():
            today, answer = compared(answers.ask(server, request)), compared(whole)
            self.assertTrue(answers.includes(today, answer), f"{request}\n{today}\nwas {answer}")

    def with_auth(self, name, *flags):
        return self.serve(name, "--auth", *flags, environment={"HEADWATER_ROOT_KEY": ROOT_KEY})

    def open_directory(self, index):
        self.tool("verify", "data")
        server = self.with_auth("data")
        self.compare(server, index["answers"])
        self.assertEqual(server.stop(), 0)
        self.tool("verify", "data")

    #: The tests of the packages read the messages. Here the server has to list the streams.
    open_packages = open_directory

    def open_backup(self, index):
        self.tool("verify", "data")
        self.tool("restore", "data", "restored")
        server = self.with_auth("restored", "--paused")
        self.compare(server, index["answers"], answers.of_any_directory)

    open_store_backup = open_backup

    def open_finished_split(self, index):
        """The bucket `acme` has moved from the store `a` to `b`."""
        stores = {side: f"{self.url}/{side}" for side in "ab"}
        for side, store in stores.items():
            self.tool("verify", store)
            self.tool("backup", store, f"backup-{side}")
            self.tool("restore", store, f"restored-{side}")
        moved = f"acme to {stores['b']}"
        self.tool("restore", stores["a"], "before", "--at", index["before_split"], says=moved)
        first = fields(self.tool("cluster", "status", stores["b"], "--json"))["restorable_from"]
        self.tool("restore", stores["b"], "first", "--at", first, code=2, says="still a copy")
        for side, other in ("ab", "ba"):
            node = self.with_auth(side, "--durable-in", stores[side], NO_FORWARDING)
            self.compare(find_owner([node]), index["answers"][side])
            self.tool("backup", stores[side], f"backup-{other}", code=2, says="another cluster")

    def open_open_split(self, index):
        """The source has decided to move `acme`, but no node of the target has taken over."""
        source, target = f"{self.url}/a", f"{self.url}/b"
        self.tool("verify", source)
        status = fields(self.tool("cluster", "status", source, "--json"))
        self.assertEqual((status["split_phase"], status["split_target"]), ("audit", target))
        for command in ("backup", "restore"):
            self.tool(command, target, command, code=2, says="still a copy")
        nodes = {"a": find_owner([self.serve("a", "--durable-in", source, NO_FORWARDING)])}
        self.assertEqual(nodes["a"].ask("DELETE", "/-/split").status, 409)
        nodes["b"] = self.serve("b", "--durable-in", target, "--split-from", source, NO_FORWARDING)

        def has_ended(node):
            response = node.ask("GET", "/-/split")
            return response.status == 200 and json.loads(response.body)["phase"] is None

        wait_until("the end of the split", lambda: all(map(has_ended, nodes.values())))
        for side, node in nodes.items():
            self.compare(node, index["answers"][side])
        for store in (source, target):
            self.tool("verify", store)
