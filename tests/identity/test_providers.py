"""Each row of the table of identity providers in docs/users.md, and mistakes with key sets.

A mock on loopback serves the keys over HTTPS, with a certificate of a private CA.
"""

import http.server
import json
import pathlib
import re
import shlex
import ssl
import subprocess
import tempfile
import threading
import time
import unittest
import urllib.parse

from tests.identity.providers import PROVIDERS
from tests.support.certificates import make_certificate
from tests.support.issuer import Issuer, base64url
from tests.support.server import BINARY, Server, eventually, missing, temporary_folder

ROOT = pathlib.Path(__file__).resolve().parents[2]
GUARD_SECONDS = 60
#: What a user might ask a provider for.
WIDE_SCOPES = "openid demo:read demo:append demo:delete *:admin"


def providers_section():
    page = (ROOT / "docs/users.md").read_text()
    return page.split("## Identity providers")[1].split("\n#")[0]


def documented_rows():
    """The flags of each provider. The head of the table names the flag of each column."""
    head, _, *rows = re.findall(r"^\|(.*)\|$", providers_section(), re.MULTILINE)
    flags = [re.search(r"--[\w-]+", cell) for cell in head.split("|")]
    for row in rows:
        cells = row.split("|")
        values = [re.search(r"`(.*?)`", cell) for cell in cells]
        given = [(it[0], value[1]) for it, value in zip(flags, values, strict=True) if it and value]
        given += [tuple(shlex.split(further)) for further in re.findall(r"`(--.*?)`", row)]
        yield cells[0].strip(), given


def documented_template():
    """The template of the example above the table."""
    return re.search(r"--jwt-scope '(.*?)'", providers_section())[1]


class KeyHost(http.server.ThreadingHTTPServer):
    """Serves key sets. `ca` is the file of its CA, which `shows_ca` makes its own certificate."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            body = self.server.sets.get(self.path, "").encode()
            self.send_response(200 if body else 404)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_words):
            pass

    def __init__(self, folder, shows_ca=False):
        super().__init__(("127.0.0.1", 0), self.Handler)
        self.sets, self.ca = {}, f"{folder}/ca.pem"
        authority = make_certificate(pathlib.Path(folder), "ca")
        leaf = make_certificate(pathlib.Path(folder), "keys", "127.0.0.1", issuer="ca")
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(*(authority if shows_ca else leaf))
        self.socket = tls.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def local(self, url):
        """The URL that stands for `url` here."""
        return f"https://127.0.0.1:{self.server_port}/{url.removeprefix('https://')}"

    def publish(self, url, key_set):
        self.sets[urllib.parse.urlsplit(self.local(url)).path] = key_set
        return self.local(url)


@unittest.skipIf(missing("openssl"), "openssl is not installed")
class Providers(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        folder = cls.enterClassContext(tempfile.TemporaryDirectory())
        cls.issuers = {algorithm: Issuer(folder, algorithm) for algorithm in ("RS256", "ES256")}
        cls.host = cls.enterClassContext(KeyHost(folder))
        cls.addClassCleanup(cls.host.shutdown)

    def serve(self, *flags):
        server = Server(temporary_folder(self) / "data", "--auth", *flags)
        self.addCleanup(server.kill)
        return server

    def test_each_row_gives_users_their_own_streams(self):
        rows = dict(documented_rows())
        self.assertEqual(list(rows), list(PROVIDERS))
        for name, row in rows.items():
            with self.subTest(name):
                self.check_row(PROVIDERS[name], row)

    def check_row(self, provider, row):
        issuer = self.issuers[provider.algorithm]
        self.host.publish(provider.keys_url, issuer.key_set)
        flags = ["--jwt-ca", self.host.ca]
        for flag, cell in row:
            value = re.sub(r"\b[A-Z_]{3,}\b", lambda it: provider.placeholders[it[0]], cell)
            if flag == "--jwt-keys":
                value = self.host.local(value)
            elif flag == "--jwt-scope":
                value = documented_template().replace("{sub}", value)
            flags += [flag, value]
        server = self.serve(*flags)

        user = provider.claims[provider.user_claim]
        own = "/demo/" + urllib.parse.quote(f"{user}.notes")

        def ask(method, body=None, path=own, **changes):
            issued_at = int(time.time()) - provider.backdated_seconds
            claims = {"iat": issued_at, **provider.claims, **changes}
            token = issuer.sign({name: claims[name] for name in claims if claims[name] is not None})
            return server.ask(method, path, body, {"Authorization": f"Bearer {token}"})

        self.assertEqual([ask("PUT", b"a").status, ask("POST", b"b").status], [201, 204])
        for other in (user[:-1], f"{user}-b", f"{user}.notes"):
            self.assertEqual(ask("GET", **{provider.user_claim: other}).status, 403, other)
        second = {provider.user_claim: "second", "scope": WIDE_SCOPES, "scp": WIDE_SCOPES.split()}
        for method, body, path in [
            ("GET", None, own),
            ("POST", b"c", own),
            ("DELETE", None, own),
            ("GET", None, "/demo/streams"),
            ("GET", None, "/-/changes/demo"),
            ("GET", None, "/-/keys"),
        ]:
            self.assertEqual(ask(method, body, path, **second).status, 403, (method, path))
        self.assertEqual(ask("GET").body, b"ab")
        for changes, status in provider.variants:
            self.assertEqual(ask("GET", **changes).status, status, changes)
        audiences = {it: "other" for it in ("aud", "azp", "client_id") if it in provider.claims}
        self.assertEqual(ask("GET", **audiences).status, 401)
        self.assertEqual(ask("GET", iss="other").status, 401 if "--jwt-issuer" in flags else 200)
        server.kill()

    def serve_demo(self, template, *flags):
        """A function that creates a stream of `demo` with these claims, and returns the status."""
        issuer = self.issuers["ES256"]
        keys = self.host.publish("demo", issuer.key_set)
        flags = ("--jwt-keys", keys, "--jwt-ca", self.host.ca, "--jwt-scope-claim", "none", *flags)
        server = self.serve("--jwt-scope", template, *flags)

        def create(stream, **claims):
            headers = {"Authorization": f"Bearer {issuer.sign({'aud': 'headwater', **claims})}"}
            return server.ask("PUT", f"/demo/{urllib.parse.quote(stream)}", b"", headers).status

        return create

    def test_the_conditions_below_the_table_refuse_visitors_and_a_missing_second_factor(self):
        notes = providers_section().rpartition("|\n")[2]
        conditions = re.findall(r"`(--jwt-require .*?)`", notes)
        create = self.serve_demo(documented_template(), *shlex.split(" ".join(conditions)))
        user = {
            "sub": "ada",
            "aal": "aal2",
            "is_anonymous": False,
            "firebase": {"sign_in_provider": "password"},
        }
        for changes in (
            {"aal": "aal1"},
            {"is_anonymous": True},
            {"firebase": {"sign_in_provider": "anonymous"}},
        ):
            self.assertEqual(create("ada.notes", **user | changes), 401, changes)
        self.assertEqual(create("ada.notes", **user), 201)

    def test_the_template_with_another_delimiter_separates_email_addresses(self):
        pattern = re.search(r"another delimiter: `(.*?)`", providers_section())[1]
        create = self.serve_demo(f"{pattern}:create")
        user = "samlp|shop|ada@shop.example"
        stream = pattern.removeprefix("demo/").format(sub=user).replace("*", "notes")
        self.assertEqual(create(stream, sub=user.removesuffix(".example")), 403)
        self.assertEqual(create(stream, sub=user), 201)

    def wait_for_warning(self, server, text):
        eventually(text, GUARD_SECONDS, lambda: re.search(f"WARN.*{text}", server.log()))

    def test_a_private_ca_is_not_trusted_without_its_flag(self):
        issuer = self.issuers["ES256"]
        server = self.serve("--jwt-keys", self.host.publish("private", issuer.key_set))
        self.wait_for_warning(server, "--jwt-ca")
        token = issuer.sign({"aud": "headwater", "scope": "demo:read"})
        answer = server.ask("GET", "/demo", None, {"Authorization": f"Bearer {token}"})
        self.assertEqual(answer.status, 503)

    def test_a_key_set_without_a_usable_key_is_reported(self):
        (rsa,) = json.loads(self.issuers["RS256"].key_set)["keys"]
        for name, keys in {
            "empty": [],
            "secret": [{"kty": "oct", "k": base64url(b"s" * 32)}],
            "encryption": [{**rsa, "use": "enc"}],
            "short": [{**rsa, "n": base64url(b"\xff" * 128)}],
        }.items():
            with self.subTest(name):
                url = self.host.publish(name, json.dumps({"keys": keys}))
                server = self.serve("--jwt-keys", url, "--jwt-ca", self.host.ca)
                self.wait_for_warning(server, "no public key for signatures")

    def test_a_discovery_document_in_place_of_a_key_set_is_reported(self):
        url = self.host.publish("discovery", json.dumps({"jwks_uri": self.host.local("keys")}))
        self.wait_for_warning(self.serve("--jwt-keys", url, "--jwt-ca", self.host.ca), "jwks_uri")

    def test_a_self_signed_certificate_that_is_marked_as_a_ca_is_reported(self):
        host = self.enterContext(KeyHost(temporary_folder(self), shows_ca=True))
        self.addCleanup(host.shutdown)
        server = self.serve("--jwt-keys", host.local("keys"), "--jwt-ca", host.ca)
        self.wait_for_warning(server, "CA:FALSE")

    def test_templates_of_unrelated_claims_that_overlap_are_reported(self):
        url = self.host.publish("overlap", self.issuers["ES256"].key_set)
        templates = {"HEADWATER_JWT_SCOPE": "demo/{sub}.*:read,append demo/{team}.*:read"}
        with Server.temporary(
            *("--auth", "--jwt-keys", url, "--jwt-ca", self.host.ca),
            environment={**templates, "HEADWATER_LOG": "warn"},
        ) as server:
            self.wait_for_warning(server, "unrelated tokens")

    def test_ignored_scopes_of_a_token_are_reported(self):
        url = self.host.publish("claim", self.issuers["ES256"].key_set)
        flags = ["--jwt-keys", url, "--jwt-ca", self.host.ca, "--jwt-scope", "demo/{sub}.*:read"]
        server = self.serve(*flags)
        claims = {"aud": "headwater", "sub": "ada", "scope": "demo:create"}
        token = self.issuers["ES256"].sign(claims)
        answer = server.ask("PUT", "/demo/news", headers={"Authorization": f"Bearer {token}"})
        self.assertEqual(answer.status, 403)
        self.assertIn(b"--jwt-scope-claim", answer.body)
        self.wait_for_warning(server, "--jwt-scope-claim")

    def test_a_mistake_in_a_flag_fails_the_start(self):
        data = temporary_folder(self) / "data"
        serve = [BINARY, "serve", "--data-dir", data, "--listen", "127.0.0.1:0", "--auth"]
        for flag, value, says in [
            ("--jwt-scope", "demo/{sub}*:read", "needs a delimiter"),
            ("--jwt-require", "sts != pending", "CLAIM!=VALUE"),
            ("--jwt-ca", f"{data}.pem", f"--jwt-ca {data}.pem"),
            ("--jwt-ca", __file__, "no certificate"),
        ]:
            command = [*serve, "--jwt-keys", self.host.local("unused"), flag, value]
            ended = subprocess.run(command, capture_output=True, text=True, timeout=GUARD_SECONDS)
            self.assertEqual((ended.returncode, says in ended.stderr), (2, True), ended.stderr)
            self.assertFalse(data.exists())


if __name__ == "__main__":
    unittest.main()
