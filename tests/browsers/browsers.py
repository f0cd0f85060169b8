"""Chromium, Firefox and WebKit, each on a page that scripts can be run in.

Chromium and Firefox find `foreign.test` on this machine.
"""

import atexit
import json
import os
import pathlib
import socket
import subprocess
import tempfile
import urllib.request

from tests.support.server import eventually, listens

FOREIGN = "foreign.test"
START_SECONDS = 300
ANSWER_SECONDS = 300
MARIONETTE_PORT = 2828
DRIVER_PORT = 4999
SCREEN = ":95"
MINI_BROWSER = "webkit2gtk-4.1/MiniBrowser"
#: Runs the body of an async function, and tells its value or its error.
CALL = """const done = arguments[arguments.length - 1];
const call = async () => { %s }
call().then(value => done({value: value ?? null}), error => done({error: `${error}`}))"""


class Browser:
    """What is common: a folder of its own, processes that end with it, and scripts."""

    needs = ()

    def __init__(self):
        self.home = tempfile.TemporaryDirectory(
            prefix="headwater-browser-", ignore_cleanup_errors=True)
        self.processes = []

    def start(self, *command, stdout=subprocess.DEVNULL):
        environment = {**os.environ, "HOME": self.home.name, "DISPLAY": SCREEN}
        # Only stderr tells why a browser has failed to start.
        self.processes.append(subprocess.Popen(command, env=environment, stdout=stdout))
        # `quit` is not called if the browser fails to start.
        atexit.register(self.processes[-1].terminate)

    def run(self, script):
        """Runs the body of an async function in the page; its value."""
        answer = self.call(CALL % script)
        if "error" in answer:
            raise RuntimeError(answer["error"])
        return answer["value"]

    def quit(self):
        for process in reversed(self.processes):
            process.terminate()
            process.wait()
        self.home.cleanup()


class Firefox(Browser):
    """By its own protocol, Marionette: a message is `LENGTH:[0, ID, COMMAND, {…}]`."""

    needs = ("firefox-esr",)

    def __init__(self):
        super().__init__()
        # What shows JSON is a page of its own, and asks nobody.
        settings = {"network.dns.localDomains": FOREIGN, "devtools.jsonview.enabled": False}
        lines = [f"user_pref({json.dumps(name)}, {json.dumps(value)});\n"
                 for name, value in settings.items()]
        pathlib.Path(self.home.name, "user.js").write_text("".join(lines))
        self.start("firefox-esr", "--headless", "--marionette", "--no-remote", "--profile",
                   self.home.name, "about:blank")
        eventually("Firefox listens", START_SECONDS, lambda: listens(MARIONETTE_PORT))
        self.wire = socket.create_connection(("127.0.0.1", MARIONETTE_PORT), ANSWER_SECONDS)
        self.file = self.wire.makefile("rb")
        self.take()
        self.ask("WebDriver:NewSession")
        self.ask("WebDriver:SetTimeouts", script=ANSWER_SECONDS * 1000)

    def take(self):
        length = b""
        while not length.endswith(b":"):
            length += self.file.read(1) or b":"
        return json.loads(self.file.read(int(length[:-1])))

    def ask(self, command, **given):
        message = json.dumps([0, 1, command, given]).encode()
        self.wire.sendall(b"%d:%s" % (len(message), message))
        _kind, _id, error, value = self.take()
        if error:
            raise RuntimeError(error["message"])
        return value

    def open(self, url):
        self.ask("WebDriver:Navigate", url=url)

    def reload(self):
        self.ask("WebDriver:Refresh")

    def call(self, script):
        return self.ask("WebDriver:ExecuteAsyncScript", script=script, args=[])["value"]

    def quit(self):
        self.file.close()
        self.wire.close()
        super().quit()


class Driven(Browser):
    """By WebDriver, over HTTP."""

    driver = wanted = None

    def __init__(self):
        super().__init__()
        self.prepare()
        self.start(self.driver, f"--port={DRIVER_PORT}")
        eventually(f"{self.driver} listens", START_SECONDS, lambda: listens(DRIVER_PORT))
        self.session = ""
        wanted = {"capabilities": {"alwaysMatch": self.wanted()}}
        self.session = "/" + self.ask("POST", "", wanted)["sessionId"]
        self.ask("POST", "/timeouts", {"script": ANSWER_SECONDS * 1000})

    def prepare(self):
        pass

    def ask(self, method, path, given=None):
        url = f"http://127.0.0.1:{DRIVER_PORT}/session{self.session}{path}"
        body = None if method == "DELETE" else json.dumps(given or {}).encode()
        request = urllib.request.Request(url, body, {"Content-Type": "application/json"},
                                         method=method)
        with urllib.request.urlopen(request, timeout=ANSWER_SECONDS) as answer:
            return json.load(answer)["value"]

    def open(self, url):
        self.ask("POST", "/url", {"url": url})

    def reload(self):
        self.ask("POST", "/refresh")

    def call(self, script):
        return self.ask("POST", "/execute/async", {"script": script, "args": []})

    def quit(self):
        self.ask("DELETE", "")
        super().quit()


class Chromium(Driven):
    needs = ("chromedriver", "chromium")
    driver = "chromedriver"

    def wanted(self):
        flags = ["--headless=new", "--no-sandbox", "--disable-gpu",
                 f"--host-resolver-rules=MAP {FOREIGN} 127.0.0.1"]
        return {"goog:chromeOptions": {"args": flags}}


class WebKit(Driven):
    """It keeps nothing in a cache while it is driven."""

    needs = ("WebKitWebDriver", "Xvfb")
    driver = "WebKitWebDriver"

    def prepare(self):
        """Waits for the display. Without one, the browser exits, and its driver never responds."""
        ready = pathlib.Path(self.home.name, "display")
        with ready.open("w") as file:
            # Xvfb prints the display's number once it accepts clients. Without `-noreset`, it
            # restarts whenever its last client leaves, and drops those that are connecting.
            self.start("Xvfb", SCREEN, "-displayfd", "1", "-noreset", stdout=file)
        eventually("Xvfb accepts clients", START_SECONDS, ready.read_text)

    def wanted(self):
        (binary,) = pathlib.Path("/usr/lib").glob(f"*/{MINI_BROWSER}")
        return {"webkitgtk:browserOptions": {"binary": str(binary), "args": ["--automation"]}}
