"""What people see in a browser, and what pages may do there.

    HEADWATER_BINARY=target/release/headwater .venv/bin/pytest tests/browsers
"""

import http.server
import json
import threading
import unittest

from tests.browsers.browsers import FOREIGN, Chromium, Firefox, WebKit
from tests.support import network
from tests.support.measurements import Metrics
from tests.support.server import ANSWER_SECONDS, Server, eventually, missing, temporary_folder

TEXT = {"Content-Type": "text/plain"}
ROOT_KEY = "a-root-key-that-only-tests-have-0123456789"
SHOW = 'return await (await fetch("%s")).text()'


def setUpModule():
    """The drivers of browsers listen on fixed ports."""
    network.leave()


def answered_appends(server):
    metrics = Metrics(server.ask("GET", "/-/metrics").body)
    return metrics.total('headwater_http_requests_total{route="append"')


class Site(http.server.ThreadingHTTPServer):
    """Another site on this machine, with an empty page."""

    class Page(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(200)
            self.send_header("Content-Type", "text/html")
            self.end_headers()

        def log_message(self, *_words):
            pass

    def __init__(self):
        super().__init__(("127.0.0.1", 0), self.Page)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def stop(self):
        self.shutdown()
        self.server_close()


class Shown:
    """What holds in each browser."""

    browser = None

    @classmethod
    def setUpClass(cls):
        if lacks := missing(*cls.browser.needs):
            print(f"\n*** SKIPPED: {' and '.join(lacks)} not installed ***\n", flush=True)
            raise unittest.SkipTest(f"{lacks} not installed")
        cls.page = cls.browser()
        cls.addClassCleanup(cls.page.quit)
        cls.site = Site()
        cls.addClassCleanup(cls.site.stop)

    def serve(self, *flags, **more):
        folder = temporary_folder(self)
        server = Server(f"{folder}/data", *flags, **more)
        self.addCleanup(server.kill)
        self.url = f"http://127.0.0.1:{server.port}"
        return server

    def make(self, server, path, body=b"", kind="text/plain"):
        answer = server.ask("PUT", path, body, {"Content-Type": kind})
        self.assertEqual(answer.status, 201)

    # What is kept.

    def test_a_page_shows_what_is_there_now(self):
        server = self.serve()
        self.make(server, "/demo/s", b"one")
        self.page.open(self.url)
        show = SHOW % "/demo/s"
        self.assertEqual([self.page.run(show) for _ in range(2)], ["one", "one"])
        server.ask("POST", "/demo/s", b",two")
        self.assertEqual(self.page.run(show), "one,two")
        server.ask("POST", "/demo/s", b",three")
        self.page.reload()
        self.assertEqual(self.page.run(show), "one,two,three")

        # The same name for another stream.
        server.ask("DELETE", "/demo/s")
        self.make(server, "/demo/s", b"another")
        self.assertEqual(self.page.run(show), "another")
        self.page.reload()
        self.assertEqual(self.page.run(show), "another")

    def test_what_a_key_has_shown_is_not_shown_without_it(self):
        server = self.serve("--auth", environment={"HEADWATER_ROOT_KEY": ROOT_KEY})
        root = {"Authorization": f"Bearer {ROOT_KEY}"}
        server.ask("PUT", "/demo/s", b"secret", {**TEXT, **root})
        asked = json.dumps({"scopes": ["demo:read"]})
        made = server.ask("POST", "/-/keys", asked, {"Content-Type": "application/json", **root})
        key = json.loads(made.body)
        self.page.open(self.url)

        def show(headers):
            script = f"""const answer = await fetch("/demo/s", {{headers: {json.dumps(headers)}}})
                return [answer.status, await answer.text()]"""
            return self.page.run(script)

        good = {"Authorization": f"Bearer {key['token']}"}
        self.assertEqual([show(good) for _ in range(2)], [[200, "secret"]] * 2)
        for bad in [{}, {"Authorization": "Bearer wrong"}]:
            self.assertEqual(show(bad)[0], 401, bad)
        server.ask("DELETE", f"/-/keys/{key['key_id']}", None, root)
        self.assertEqual(show(good)[0], 401)
        self.page.reload()
        self.assertEqual(show(good)[0], 401)

    # What is live.

    def test_an_event_source_misses_nothing_between_connections_and_ends_with_the_stream(self):
        server = self.serve("--sse-max-duration", "1s")
        self.make(server, "/demo/s")
        self.page.open(self.url)
        self.page.run("""
            window.text = ""
            window.opened = 0
            window.source = new EventSource("/demo/s?offset=-1&live=sse")
            window.source.addEventListener("data", event => { window.text += event.data })
            window.source.addEventListener("open", () => { window.opened += 1 })""")
        sent = []

        def append_until_reconnected():
            sent.append(f"{len(sent)},")
            self.assertEqual(server.ask("POST", "/demo/s", sent[-1].encode()).status, 204)
            return len(sent) >= 40 and self.page.run("return window.opened") > 1

        eventually("a second connection", ANSWER_SECONDS, append_until_reconnected)
        server.ask("POST", "/demo/s", None, {"Stream-Closed": "true"})
        state = "return window.source.readyState"
        eventually("it does not come back", ANSWER_SECONDS, lambda: self.page.run(state) == 2)
        self.assertEqual(self.page.run("return window.text"), "".join(sent))

    # What pages may do.

    def test_what_somebody_has_stored_runs_nothing(self):
        server = self.serve()
        # The request is synchronous, so it would end before the page has loaded.
        script = """const request = new XMLHttpRequest()
            request.open("PUT", "/demo/run", false)
            request.send("ran")"""
        pages = {
            "text/html": f"<!doctype html><script>{script}</script>",
            "image/svg+xml":
                f'<svg xmlns="http://www.w3.org/2000/svg"><script>{script}</script></svg>',
            "application/xhtml+xml":
                f'<html xmlns="http://www.w3.org/1999/xhtml"><script>{script}</script></html>',
        }
        self.make(server, "/demo/stream", b"12345")
        for offset, (kind, text) in enumerate(pages.items()):
            name = f"/demo/{kind.replace('/', '-')}"
            self.make(server, name, text.encode(), kind)
            snapshot = f"/demo/stream/snapshot/5?{offset}"
            server.ask("PUT", "/ds" + snapshot, text.encode(), {"Content-Type": kind})
            for place in [name, snapshot]:
                self.page.open(self.url + place)
                self.assertEqual(server.ask("GET", "/demo/run").status, 404, place)

    def send(self, server, origin, path, body):
        """Has a page of `origin` send two appends that need no preflight, and waits for both."""
        self.page.open(origin)
        before = answered_appends(server)
        self.page.run(f"""
            navigator.sendBeacon("{self.url}{path}", "{body} by beacon;")
            await fetch("{self.url}{path}", {{method: "POST", mode: "no-cors", body: "{body};"}})
                .catch(() => null)""")
        eventually("both appends", ANSWER_SECONDS, lambda: answered_appends(server) == before + 2)

    def test_a_foreign_page_changes_and_reads_nothing(self):
        server = self.serve()
        self.make(server, "/demo/s", b"mine;")
        site = self.site.server_port
        self.send(server, f"http://{FOREIGN}:{site}", "/demo/s", "foreign")
        read = f'fetch("{self.url}/demo/s").then(answer => answer.text(), () => "")'
        self.assertNotIn("mine", self.page.run(f"return await {read}"))
        # By a name of its own that leads to the server.
        try:
            self.page.open(f"http://{FOREIGN}:{server.port}/")
            self.assertNotIn("mine", self.page.run(SHOW % "/demo/s"))
        except RuntimeError as no_page:
            self.assertIn("error page", str(no_page))
        self.assertEqual(server.ask("GET", "/demo/s").body, b"mine;")
        # A page of this machine may, on any port.
        self.send(server, f"http://127.0.0.1:{site}", "/demo/s", "own")
        self.assertEqual(sorted(server.ask("GET", "/demo/s").body.split(b";")),
                         [b"", b"mine", b"own", b"own by beacon"])

    def test_pages_that_a_rule_names_write_and_others_do_not(self):
        site = self.site.server_port
        named = f"http://127.0.0.1:{site}"
        server = self.serve("--cors", f"demo={named}")
        self.make(server, "/demo/s", b"[]", "application/json")
        self.send(server, f"http://{FOREIGN}:{site}", "/demo/s", "1")
        self.assertEqual(json.loads(server.ask("GET", "/demo/s").body), [])
        self.page.open(named)
        self.page.run(f"""
            const body = new Blob(["[1]"], {{type: "application/json"}})
            navigator.sendBeacon("{self.url}/demo/s", body)
            await fetch("{self.url}/demo/s", {{
                method: "POST", credentials: "include", body: "[2]",
                headers: {{"Content-Type": "application/json", "Cache-Control": "no-cache",
                           "Pragma": "no-cache", "baggage": "a=b"}},
            }})""")
        eventually("both are stored", ANSWER_SECONDS, lambda: sorted(
            json.loads(server.ask("GET", "/demo/s").body)) == [1, 2])


class InChromium(Shown, unittest.TestCase):
    browser = Chromium


class InFirefox(Shown, unittest.TestCase):
    browser = Firefox


class InWebKit(Shown, unittest.TestCase):
    browser = WebKit

    # It does not find the foreign host.
    test_a_foreign_page_changes_and_reads_nothing = None


if __name__ == "__main__":
    unittest.main()
