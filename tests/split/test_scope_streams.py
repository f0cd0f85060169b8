"""Scope streams (`--jwt-scope-stream`) move with their bucket."""

from tests.cluster.uplinks import data
from tests.split.clusters import CONFLICT, SplitTest, ask
from tests.support.issuer import Issuer

SCOPE_STREAMS = ("--jwt-scope-stream", "acme/scopes.{sub} demo/scopes.{sub}")


class ScopeStreams(SplitTest):
    def share(self, node, bucket, *names):
        scopes = [f"{bucket}/{name}:read" for name in names]
        self.expect(204, node, "POST", f"/{bucket}/scopes.ada", {"scopes": scopes})

    def follow(self, node, token):
        connection = self.begin(node, "GET", "/acme/a?offset=now&live=sse", key=token)
        response = connection.getresponse()
        self.assertEqual(response.status, 200)
        return response

    def test_shares_and_removals_apply_on_both_sides_of_a_split(self):
        issuer = Issuer(self.folder, "ES256")
        keys = self.folder / "jwks.json"
        keys.write_text(issuer.key_set)
        jwt = ("--jwt-keys", keys, "--jwt-scope-claim", "none", "--forward-moved")
        old = self.old_node("old", *jwt, *SCOPE_STREAMS)
        standby = self.old_node("standby", *jwt, *SCOPE_STREAMS)
        self.create(old, "/acme")
        for bucket in ("acme", "demo"):
            self.create(old, f"/{bucket}/a", f"/{bucket}/scopes.ada")
            self.share(old, bucket, "a")
        ada = issuer.sign({"aud": "headwater", "sub": "ada"})

        without = self.new_node("without", *jwt)
        weakness = f"(--jwt-scope-stream differs at {without.url})"
        self.split(old, "--bucket=acme", code=CONFLICT, says=weakness)
        self.remove(without)

        new = self.new_node("new", *jwt, *SCOPE_STREAMS)
        before = [self.follow(node, ada) for node in (old, standby)]
        self.split(old, "--bucket=acme")
        self.assertEqual([list(data(reader)) for reader in before], [[], []])
        self.assertEqual(self.get(old, "/-/me", key=ada)["scopes"], ["demo/a:read"])
        self.assertEqual(self.get(new, "/-/me", key=ada)["scopes"], ["acme/a:read"])

        nodes = (old, standby, new)
        readers = [self.follow(node, ada) for node in nodes]
        self.share(standby, "acme")
        self.assertEqual([list(data(reader)) for reader in readers], [[]] * 3)
        for node in nodes:
            statuses = [ask(node, "GET", path, key=ada).status for path in ("/acme/a", "/demo/a")]
            self.assertEqual(statuses, [403, 200])
