"""Credentials, limits and settings hold for a whole cluster, though each node serves clients."""

import base64
import http.client
import itertools
import json
import ssl
import subprocess
import time

from tests.cluster.nodes import GUARD_SECONDS, metric, paused, wait_for_log, wait_until
from tests.cluster.uplinks import (
    JSON,
    STREAM,
    ClusterTest,
    data,
    events,
    finish,
    live_readers,
    proxied,
    served,
    wait_for_uplinks,
    watches,
    workers,
)
from tests.cluster.workload import AUTH, ROOT_KEY
from tests.support.certificates import make_certificate


def bearer(token):
    return {"Authorization": f"Bearer {token}"}


ROOT = bearer(ROOT_KEY)


def base64url(raw):
    return base64.urlsafe_b64encode(raw).decode().rstrip("=")


class AccessTest(ClusterTest):
    def post(self, node, route, headers=ROOT, **members):
        answer = node.ask("POST", route, json.dumps(members), {**JSON, **headers})
        self.assertIn(answer.status, (200, 201), answer.body)
        return json.loads(answer.body)

    def new_key(self, node, scope):
        """The header with the key, and its path."""
        key = self.post(node, "/-/keys", scopes=[scope])
        return bearer(key["token"]), f"/-/keys/{key['key_id']}"

    def openssl(self, arguments):
        options = {"cwd": self.folder, "timeout": GUARD_SECONDS, "capture_output": True}
        return subprocess.run(["openssl", *arguments.split()], check=True, **options).stdout


class Credentials(AccessTest):
    def test_a_key_works_at_once_and_its_readers_get_nothing_after_its_revocation(self):
        owner, *standbys = nodes = self.cluster(*AUTH)
        self.expect(201, owner, "PUT", STREAM, b"", {**JSON, **ROOT})
        for node in nodes:
            key, path = self.new_key(node, "demo:read,append")
            for standby in standbys:
                self.expect(204, standby, "POST", STREAM, b"1", {**JSON, **key})
                self.expect(403, standby, "POST", "/other/s", b"1", {**JSON, **key})
            token = self.post(node, "/-/links", key, path=STREAM)["token"]
            readers = [self.follow(it, headers=key) for it in standbys]
            readers += [self.follow(it, offset=f"now&token={token}") for it in standbys]
            readers += [self.follow_many(it, {"s": "now"}, key) for it in standbys]
            polls = [self.poll(it, headers=key) for it in standbys]
            allowed = self.follow(standbys[0], headers=ROOT)

            self.expect(204, node, "DELETE", path, None, ROOT)
            late = self.begin(owner, "POST", STREAM, b'"secret"', {**JSON, **ROOT})
            for standby in standbys:
                self.expect(401, standby, "POST", STREAM, b"2", {**JSON, **key})
                self.expect(401, standby, "GET", f"{STREAM}?token={token}")
            self.assertEqual((finish(late).status, next(data(allowed))), (204, '["secret"]'))
            for reader in readers:
                self.assertNotIn("secret", str(list(events(reader))))
            self.assertLessEqual({finish(poll).status for poll in polls}, {204, 401})
        self.assertEqual(owner.ask("HEAD", STREAM, None, ROOT)["stream-record-next"], "9")
        self.assertEqual(
            [proxied(it, "request") + proxied(it, "no_uplink") for it in standbys], [0, 0]
        )

    def test_readers_get_no_message_that_reaches_their_node_with_their_revocation(self):
        owner, standby = self.cluster(*AUTH, standbys=1)
        self.expect(201, owner, "PUT", STREAM, b"", {**JSON, **ROOT})
        key, path = self.new_key(owner, "demo:read")
        readers = [self.follow(standby, headers=key) for _ in range(10)]
        readers += [self.follow_many(standby, {"s": "now"}, key) for _ in range(10)]
        polls = [self.poll(standby, headers=key) for _ in range(10)]
        for _ in range(10):
            before, body = live_readers(standby), '{"streams":{"s":"now"}}'
            polls.append(self.begin(standby, "POST", "/-/read/demo?live=long-poll", body, key))
            wait_until("the long-poll waits", lambda had=before: live_readers(standby) > had)
        with paused(standby):
            self.expect(204, owner, "DELETE", path, None, ROOT)
            self.expect(204, owner, "POST", STREAM, b'"secret"', {**JSON, **ROOT})
        for reader in readers:
            self.assertNotIn("secret", str(list(events(reader))))
        for poll in polls:
            self.assertNotIn(b"secret", finish(poll).body)

    def test_older_credentials_do_not_reach_a_bucket_that_is_created_again(self):
        self.openssl("genpkey -algorithm ed25519 -out jwt.pem")
        public = base64url(self.openssl("pkey -in jwt.pem -pubout -outform DER")[-32:])
        keys = self.folder / "jwks.json"
        keys.write_text(json.dumps({"keys": [{"kty": "OKP", "crv": "Ed25519", "x": public}]}))
        owner, standby = self.cluster(*AUTH, "--jwt-keys", keys, standbys=1)

        def next_second():
            second = int(time.time()) + 1
            wait_until("the next second", lambda: time.time() > second)
            return second

        def credentials():
            """A query and headers for each kind."""
            now = next_second()
            claims = {"aud": "headwater", "scope": "demo:read", "iat": now, "exp": now + 3600}
            text = ".".join(base64url(json.dumps(it).encode()) for it in ({"alg": "EdDSA"}, claims))
            (self.folder / "claims").write_text(text)
            signature = base64url(self.openssl("pkeyutl -sign -rawin -inkey jwt.pem -in claims"))
            link = self.post(standby, "/-/links", path=STREAM)["token"]
            key, _ = self.new_key(standby, "demo:read")
            return [("", bearer(f"{text}.{signature}")), (f"?token={link}", {}), ("", key)]

        def statuses(node, each):
            return [node.ask("GET", STREAM + query, None, it).status for query, it in each]

        self.expect(201, owner, "PUT", STREAM, b"old", ROOT)
        old = credentials()
        self.assertEqual(statuses(standby, old), [200] * 3)
        next_second()
        for method, path in [
            ("DELETE", STREAM),
            ("DELETE", "/demo"),
            ("PUT", "/demo"),
            ("PUT", STREAM),
        ]:
            self.assertIn(owner.ask(method, path, None, ROOT).status, (201, 204))
        refused = statuses(standby, old)
        self.assertEqual(refused, statuses(owner, old))
        self.assertLessEqual(set(refused), {401, 403})
        self.assertEqual(statuses(standby, credentials()), [200] * 3)
        self.assertEqual(served(standby), 9)


class Limits(AccessTest):
    def test_each_request_counts_once_in_one_rate_limit(self):
        burst = 12
        flags = (
            "--max-request-rate",
            "1",
            "--max-request-burst",
            str(burst),
            "--store-window",
            "0",
        )
        owner, *standbys = self.cluster(*AUTH, *flags, put_seconds=0)
        self.expect(201, owner, "PUT", STREAM, b"", {**JSON, **ROOT})
        self.expect(201, owner, "PUT", "/demo/long", b"x" * 300_000, ROOT)
        for status, *request in [
            (200, "HEAD", STREAM, None),
            (204, "POST", STREAM, "1"),
            (200, "POST", "/-/append/demo", '{"appends":[{"stream":"s","messages":[1]}]}'),
            (200, "POST", "/-/read/demo", '{"streams":{"s":"now"}}'),
            (200, "GET", "/demo/streams", None),
            # A standby begins to serve these, and then passes them on.
            (200, "GET", "/demo/long", None),
            (400, "POST", STREAM, "{"),
        ]:
            with self.subTest(request):
                headers = {**JSON, **self.new_key(owner, "demo:read,append")[0]}
                began, admitted = time.monotonic(), 0
                for node in itertools.islice(itertools.cycle([*standbys, *standbys, owner]), 200):
                    if (answer := node.ask(*request, headers)).status != status:
                        break
                    admitted += 1
                self.assertEqual((answer.status, answer["retry-after"]), (429, "1"), answer.body)
                self.assertGreaterEqual(admitted, burst)
                self.assertLessEqual(admitted, burst + time.monotonic() - began)

    def test_readers_of_a_stream_count_together_and_those_of_a_node_apart(self):
        nodes = self.cluster("--max-stream-readers", "3", "--max-live-readers", "2")
        for name in "sab":
            self.expect(201, nodes[0], "PUT", f"/demo/{name}", b"x")

        def poll(node, name):
            return node.ask(
                "GET", f"/demo/{name}?offset=now&live=long-poll", None, {"Prefer": "wait=1"}
            )

        readers = [
            self.follow(nodes[0]),
            self.poll(nodes[1]),
            self.follow_many(nodes[2], {"s": "now"}),
        ]
        for node in nodes:
            self.assert_problem(poll(node, "s"), 429, limit_name="max-stream-readers", limit=3)
        for node in nodes:
            other = self.follow(node, "/demo/a")
            self.assert_problem(poll(node, "b"), 503, limit_name="max-live-readers", limit=2)
            self.expect(204, node, "POST", "/demo/b", b"x")
        other.close()
        readers[1].close()
        wait_until("room", lambda: poll(nodes[2], "s").status == 204)

    def test_the_owner_limits_watches(self):
        owner, standby = self.cluster("--max-watches", "2", standbys=1)
        for name in "abc":
            self.expect(201, owner, "PUT", f"/demo/{name}", b"x")
        readers = [self.follow(standby, f"/demo/{name}") for name in "ab"]
        refused = standby.ask("GET", "/demo/c?offset=now&live=long-poll")
        self.assert_problem(refused, 503, limit_name="max-watches", limit=2)
        self.assertEqual(watches(owner), 2)
        self.expect(200, standby, "GET", "/demo/c")
        self.follow(owner, "/demo/c")
        readers[0].close()
        wait_until("room", lambda: watches(owner) == 1)
        self.follow(standby, "/demo/c")


class Joining(AccessTest):
    def test_a_standby_with_other_settings_passes_everything_on(self):
        (owner,) = self.cluster(*AUTH, standbys=0)
        self.expect(201, owner, "PUT", STREAM, b"secret", ROOT)
        other_key = "o" * 32
        for no, (setting, flags) in enumerate(
            [
                ("auth", ()),
                ("conceal", ("--auth", "--root-key", other_key, "--public-metrics", "--conceal")),
                ("anonymous", (*AUTH, "--anonymous", "*:read")),
                ("max-append-size", (*AUTH, "--max-append-size", "1")),
            ]
        ):
            standby = self.node(f"standby{no}", *flags)
            wait_for_log(standby, f"its settings differ: {setting}")
            self.assertIn("no uplink", standby.log())
            self.expect(401, standby, "GET", STREAM)
            self.expect(401, standby, "GET", STREAM, None, bearer(other_key))
            self.expect(204, standby, "POST", STREAM, b"more", ROOT)
            self.assertEqual((served(standby), proxied(standby, "no_uplink")), (0, 3))
        self.assertEqual(metric(owner, "headwater_uplinks"), 0)

    def test_uplinks_use_tls_and_client_certificates(self):
        authority = make_certificate(self.folder, "ca").path
        chain, key = make_certificate(self.folder, "node", "public.test", issuer="ca")
        chain.write_bytes(chain.read_bytes() + authority.read_bytes())
        context = ssl.create_default_context(cafile=authority)
        context.check_hostname = False
        context.load_cert_chain(chain, key)
        flags = ("--tls-cert", chain, "--tls-key", key, "--tls-client-ca", authority)
        owner, standby = nodes = [self.node(name, *flags) for name in "ab"]
        for node in nodes:
            node.connect = lambda port=node.port: http.client.HTTPSConnection(
                "127.0.0.1", port, timeout=GUARD_SECONDS, context=context
            )
        wait_for_uplinks(standby)
        wait_until("the gauge", lambda: metric(owner, "headwater_uplinks") == workers(standby))
        self.expect(201, owner, "PUT", STREAM, b"")
        reader, text = self.follow(standby), "x" * 900_000
        self.expect(204, standby, "POST", STREAM, text, {"Stream-Closed": "true"})
        self.assertTrue("".join(data(reader)) == text)
        self.assertEqual((served(standby), proxied(standby), live_readers(owner)), (2, 0, 0))
