"""A rolling upgrade cannot skip version 0.14.0."""

from bench.aged_store.segments import _crc
from tests.cluster.nodes import USAGE, StoreTest, paused, store, wait_until


class OldOwner(StoreTest):
    def test_a_node_joins_only_an_owner_of_a_recent_version(self):
        owner = self.durable("owner")
        version = self.tool("--version").stdout.split()[1].encode()
        bucket, prefix = self.url.removeprefix("s3:/").rsplit("/", 1)
        status = ("cluster", "status", self.url, "--json")
        wait_until("the owner's object", lambda: '"role":"owner"' in self.tool(*status).stdout)

        with paused(owner):
            ((key, member),) = store().objects(f"{prefix}/member/")

            def pretend(minor):
                """The length of the version is stored too, so zeros fill it up."""
                fields = member[:-4].replace(version, minor.ljust(len(version), b"0"), 1)
                store().send("PUT", f"{bucket}/{key}", fields + _crc(fields))

            pretend(b"0.13.")
            serve = ("serve", "--listen", "127.0.0.1:0", "--data-dir", "refused")
            self.tool(*serve, "--durable-in", self.url, code=USAGE, says="to 0.14.0 first")
            pretend(b"0.14.")
            self.assertTrue(self.durable("standby", "--takeover-after", "1h").is_running())
