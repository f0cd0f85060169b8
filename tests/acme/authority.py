"""A small ACME authority (RFC 8555) that does what it is told: takes its time, refuses, forgets.

It checks neither signatures nor names, and speaks plain HTTP on loopback.
"""

import base64
import datetime
import http.server
import json
import os
import pathlib
import subprocess
import threading

from tests.support import faketime

NAME = "streams.example.test"
ERRORS = "urn:ietf:params:acme:error:"


class Authority:
    """`orders` has the certificate of each order, or nothing as long as there is none."""

    def __init__(self, folder):
        self.folder = pathlib.Path(folder)
        self.orders, self.accounts, self.advice = [], 0, {}
        # The member `replaces` of each request for an order.
        self.replaces = []
        # What tests change.
        # Days until the renewal window: within the last third of a certificate's life.
        self.usual_advice = 65
        self.has_renewal_info, self.refusal_of_replaces = True, None
        self.is_slow, self.refuses_accounts, self.made_days_ago = False, set(), 0
        self._run("req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1",
                  "-nodes", "-days", "3650", "-subj", "/CN=authority", "-keyout", "ca.key",
                  "-out", "ca.pem")
        (self.folder / "extensions").write_text(
            f"subjectAltName=DNS:{NAME}\nauthorityKeyIdentifier=keyid\n")
        authority = self

        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def log_message(self, *_):
                pass

            def do_POST(self):
                body = self.rfile.read(int(self.headers.get("Content-Length") or 0))
                asked = json.loads(body) if body else {}
                status, answer, headers = authority.answer(self.path, asked)
                answer = answer if isinstance(answer, bytes) else json.dumps(answer).encode()
                self.send_response(status)
                headers = {"Replay-Nonce": "n", "Content-Length": len(answer), **headers}
                for name, value in headers.items():
                    self.send_header(name, str(value))
                self.end_headers()
                if self.command != "HEAD":
                    self.wfile.write(answer)

            do_GET = do_HEAD = do_POST

        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server.server_port}"
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def stop(self):
        self.server.shutdown()
        self.server.server_close()

    def _run(self, *words, env=None):
        subprocess.run(["openssl", *words], cwd=self.folder, env=env, check=True, capture_output=True)

    def _sign(self, request):
        (self.folder / "request").write_bytes(request)
        past = os.environ | faketime.preload() | {"FAKETIME": f"-{self.made_days_ago}d"}
        self._run("x509", "-req", "-inform", "DER", "-in", "request", "-CA", "ca.pem", "-CAkey",
                  "ca.key", "-days", "90", "-extfile", "extensions", "-out", "made.pem", env=past)
        return (self.folder / "made.pem").read_bytes()

    def _order(self, number):
        status = "valid" if self.orders[number] else "processing"
        if self.orders[number] is None:
            status = "ready"
        return {"status": status, "identifiers": [{"type": "dns", "value": NAME}],
                "authorizations": [f"{self.url}/authorization/{number}"],
                "finalize": f"{self.url}/finalize/{number}",
                "certificate": f"{self.url}/certificate/{number}"}

    def answer(self, path, asked):
        what, _, rest = path.strip("/").partition("/")
        payload = asked.get("payload")
        said = json.loads(base64.urlsafe_b64decode(payload + "==")) if payload else {}
        if what == "directory":
            names = ["newNonce", "newAccount", "newOrder"] + ["renewalInfo"] * self.has_renewal_info
            return 200, {name: f"{self.url}/{name}" for name in names}, {}
        if what == "newAccount":
            self.accounts += 1
            account = {"Location": f"{self.url}/account/{self.accounts}"}
            return 201, {"status": "valid"}, account
        if what == "account":
            if int(rest) in self.refuses_accounts:
                return 401, {"type": ERRORS + "unauthorized", "detail": "deactivated"}, {}
            return 200, {"status": "valid"}, {}
        if what == "newOrder":
            self.replaces.append(said.get("replaces"))
            if "replaces" in said and self.refusal_of_replaces:
                status, kind = self.refusal_of_replaces
                return status, {"type": ERRORS + kind, "status": status}, {}
            self.orders.append(None)
            number = len(self.orders) - 1
            return 201, {**said, **self._order(number)}, {"Location": f"{self.url}/order/{number}"}
        if what == "finalize":
            request = base64.urlsafe_b64decode(said["csr"] + "==")
            self.orders[int(rest)] = b"" if self.is_slow else self._sign(request)
        if what in ("order", "finalize"):
            order = self._order(int(rest))
            return 200, order, {"Retry-After": 150} if order["status"] == "processing" else {}
        if what == "certificate":
            return 200, self.orders[int(rest)], {}
        if what == "renewalInfo":
            days = self.advice.setdefault(rest, self.usual_advice)
            start = datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(days=days)
            window = {"start": start, "end": start + datetime.timedelta(hours=1)}
            window = {name: time.strftime("%Y-%m-%dT%H:%M:%SZ") for name, time in window.items()}
            return 200, {"suggestedWindow": window}, {"Retry-After": 21600}
        return 200, {"status": "valid", "identifier": {"type": "dns", "value": NAME},
                     "challenges": []}, {}
