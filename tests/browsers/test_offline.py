"""A page with the TypeScript package loses its network for a while, and then goes on.

Some browsers never repeat the download of a module that has failed, so code that loads at its first
use would stay broken until a reload.
"""

import functools
import http.server
import pathlib
import subprocess
import threading
import unittest

from tests.browsers.browsers import Firefox, WebKit
from tests.support import network
from tests.support.server import ANSWER_SECONDS, Server, eventually, missing, temporary_folder

PACKAGE = pathlib.Path(__file__).parents[2] / "sdk/typescript"
HTML = '<!doctype html><script type="module" src="main.js"></script>'
MAIN = f"""
import {{ Headwater }} from "{PACKAGE}/dist/index.js"
window.Headwater = Headwater
"""
#: The page uses each of these features for the first time while it is offline.
FIRST_CALLS = """
const first = async (items) => { for await (const item of items) return item }
const retried = (call) => new Promise((onRetry, fail) => {
  const result = call(new Headwater("%s", null, { onRetry, retryForMs: 300_000 }).bucket("demo"))
  window.results.push(result)
  result.catch(fail)
})
const sum = { name: "sum", version: 1, initial: 0, fold: (sum, amount) => sum + amount }
const text = { contentType: "text/plain" }
window.results = []
await Promise.all([
  async (bucket) => (await bucket.stream("counter").state(sum).update(() => [2])).state,
  async (bucket) => (await first(bucket.stream("notes", text).follow())).messages.join(""),
  async (bucket) => (await first(bucket.list())).id,
  async (bucket) => (await first(bucket.follow({ prefix: "counter" }))).id,
].map(retried))
"""


def setUpModule():
    """The drivers of browsers listen on fixed ports."""
    network.leave()


class Site(http.server.ThreadingHTTPServer):
    """Serves a folder, and closes each connection without a response while it is offline."""

    is_offline = False

    class Files(http.server.SimpleHTTPRequestHandler):
        def do_GET(self):
            if self.server.is_offline:
                self.server.missed.append(self.path)
            else:
                super().do_GET()

        def log_message(self, *_words):
            pass

    def __init__(self, folder):
        super().__init__(("127.0.0.1", 0), functools.partial(self.Files, directory=folder))
        self.missed = []
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Offline:
    """What holds in both browsers."""

    browser = None

    def build_site(self):
        """Bundles the page with the defaults of Vite's bundler."""
        folder = pathlib.Path(temporary_folder(self))
        (folder / "main.js").write_text(MAIN)
        bundle = [PACKAGE / "node_modules/.bin/rolldown", "main.js", "--dir", "site"]
        subprocess.run(bundle, cwd=folder, check=True, stdout=subprocess.DEVNULL)
        (folder / "site/index.html").write_text(HTML)
        site = Site(folder / "site")
        self.addCleanup(site.server_close)
        self.addCleanup(site.shutdown)
        return site

    def test_calls_that_begin_offline_succeed_when_the_network_is_back(self):
        if lacks := missing(*self.browser.needs):
            self.skipTest(f"{' and '.join(lacks)} not installed")
        site = self.build_site()
        server = Server(f"{temporary_folder(self)}/data", port=4437)
        self.addCleanup(server.kill)
        server.ask("PUT", "/demo/counter", b"[40]", {"Content-Type": "application/json"})
        server.ask("PUT", "/demo/notes", b"hello")
        page = self.browser()
        self.addCleanup(page.quit)
        page.open(f"http://127.0.0.1:{site.server_port}/")
        has_started = "return Boolean(window.Headwater)"
        eventually("the page has started", ANSWER_SECONDS, lambda: page.run(has_started))

        site.is_offline = True
        server.kill()
        page.run(FIRST_CALLS % server.url)
        site.is_offline = False
        server.start()

        results = page.run("return await Promise.all(window.results)")
        self.assertEqual(results, [42, "hello", "counter", "counter"])
        self.assertEqual([path for path in site.missed if path.endswith(".js")], [])


class InFirefox(Offline, unittest.TestCase):
    browser = Firefox


class InWebKit(Offline, unittest.TestCase):
    browser = WebKit
