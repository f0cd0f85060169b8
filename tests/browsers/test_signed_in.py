"""A page of another origin uses its user's streams with the token of an identity provider."""

import json
import unittest

from tests.browsers.browsers import FOREIGN, Chromium
from tests.browsers.test_browsers import Site
from tests.cluster.uplinks import PATIENT, served, wait_for_uplinks
from tests.stores import stores
from tests.support import network
from tests.support.issuer import Issuer
from tests.support.server import Server, missing, temporary_folder

ISSUER = "https://login.example/"
SCRIPT = """
    const [base, token, own, foreign] = %s
    const headers = {Authorization: `Bearer ${token}`, "Content-Type": "text/plain"}
    const ask = (method, path, body) => fetch(`${base}/demo/${path}`, {method, headers, body})
    const created = await ask("PUT", own, "a")
    const tail = created.headers.get("Stream-Next-Offset")
    const live = ask("GET", `${own}?offset=${tail}&live=long-poll`)
    const appended = await ask("POST", own, "b")
    const denied = [ask("GET", foreign), ask("POST", foreign, "x"), ask("PUT", `${foreign}2`, "x")]
    return {
        written: [created.status, appended.status],
        live: await (await live).text(),
        read: await (await ask("GET", own)).text(),
        denied: (await Promise.all(denied)).map(answer => answer.status),
    }"""


def setUpModule():
    """The driver of the browser listens on a fixed port."""
    network.leave()


@unittest.skipIf(missing("openssl", *Chromium.needs), "openssl or Chromium is not installed")
class SignedIn(unittest.TestCase):
    def setUp(self):
        self.folder = temporary_folder(self)
        self.issuer = Issuer(self.folder)
        (self.folder / "jwks.json").write_text(self.issuer.key_set)
        self.store = self.enterContext(stores.minio())
        site, self.page = Site(), Chromium()
        self.addCleanup(site.stop)
        self.addCleanup(self.page.quit)
        self.origin = f"http://{FOREIGN}:{site.server_port}"
        self.page.open(self.origin)

    def node(self, name):
        flags = ["--auth", "--public-metrics", f"--durable-in={self.store.url}/signed-in"]
        flags += [f"--jwt-keys={self.folder}/jwks.json", f"--jwt-issuer={ISSUER}"]
        flags += [f"--jwt-audience={self.origin}", "--jwt-scope=demo/{sub}.*:read,create,append"]
        node = Server(self.folder / name, *flags, environment={**self.store.env, **PATIENT})
        self.addCleanup(node.kill)
        return node

    def token(self, user):
        """Like Clerk's, it has no `aud` and no `scope`. It is as long as those of Entra ID."""
        claims = {"iss": ISSUER, "azp": self.origin, "sub": user, "groups": ["g" * 36] * 210}
        return self.issuer.sign(claims)

    def use(self, node, stream):
        values = [node.url, self.token("user|1"), f"user|1.{stream}", "user|12.notes"]
        expected = {"written": [201, 204], "live": "b", "read": "ab", "denied": [403] * 3}
        self.assertEqual(self.page.run(SCRIPT % json.dumps(values)), expected)

    def test_on_one_node_and_through_a_standby(self):
        owner = self.node("owner")
        other = {"Authorization": f"Bearer {self.token('user|12')}"}
        self.assertEqual(owner.ask("PUT", "/demo/user%7C12.notes", b"secret", other).status, 201)
        self.use(owner, "alone")

        standby = self.node("standby")
        wait_for_uplinks(standby)
        self.use(standby, "forwarded")
        self.assertGreater(served(standby), 0)
        self.assertEqual(owner.ask("GET", "/demo/user%7C12.notes", None, other).body, b"secret")


if __name__ == "__main__":
    unittest.main()
