"""The examples of docs/http.md: what `curl` and the browser's code print is what the page shows.

    HEADWATER_BINARY=target/release/headwater .venv/bin/pytest tests/docs/test_http.py

The `curl` examples run in the order of the page. TypeScript is run as the JavaScript that it is.
"""

import re
import unittest

from tests.docs.terminal import ROOT, Terminal, code_blocks, commands, set_up

PAGE = ROOT / "docs/http.md"

# What Node lacks and browsers have, as the HTML standard describes it (§9.2).
EVENT_SOURCE = """
globalThis.EventSource = class EventSource extends EventTarget {
  static CLOSED = 2;
  readyState = 0;
  constructor(url) {
    super();
    this.run(url);
  }
  close() {
    this.readyState = EventSource.CLOSED;
  }
  async run(url) {
    for (let id; this.readyState !== EventSource.CLOSED; ) {
      const answer = await fetch(url, { headers: id ? { "Last-Event-ID": id } : {} });
      if (answer.status !== 200) {
        this.close();
        this.dispatchEvent(new Event("error"));
        return;
      }
      let text = "";
      for await (const piece of answer.body.pipeThrough(new TextDecoderStream())) {
        const events = (text + piece).split("\\n\\n");
        text = events.pop();
        for (const event of events) {
          const field = (name) => event.match(new RegExp(`^${name}: ?(.*)$`, "m"))[1];
          id = field("id");
          const message = { data: field("data"), lastEventId: id };
          this.dispatchEvent(new MessageEvent(field("event"), message));
        }
      }
    }
  }
};
"""


def setUpModule():
    set_up()


def examples(language):
    """The blocks of a language, in order."""
    return code_blocks(PAGE, language)


def shown(code):
    """What a block of code says that it prints: the comments behind what prints."""
    return re.findall(r"^.*\b(?:console\.log|print)\(.*(?://|  #) (.*)$", code, re.M)


def is_live(code):
    """Whether it goes on until it is stopped."""
    return "live=" in code and "wait=" not in code


class Http(Terminal):
    def setUp(self):
        super().setUp()
        self.leave_open("headwater dev", "listening on")

    def assert_shown(self, expected, printed):
        """The lines that a page shows are printed in this order; `…` stands for anything."""
        lines = iter(printed.replace("\r", "").split("\n"))
        for line in expected:
            pattern = ".*".join(map(re.escape, line.split("…")))
            self.assertTrue(any(re.fullmatch(pattern, printed) for printed in lines),
                            f"{line!r} is not printed, or not in this order:\n{printed}")

    def run_example(self, command, code, expected):
        """Runs a command to its end, or until it has printed what is expected."""
        if not is_live(code):
            return self.type(command)
        process = self.popen(command)
        printed = self.see(process, expected[-1].split("…")[-1])
        process.kill()
        process.communicate()
        return printed

    def test_curl(self):
        text = PAGE.read_text()
        blocks = re.findall(r"^```sh\n(.*?)^```\n\n```text\n(.*?)^```$", text, re.M | re.S)
        self.assertEqual([code for code, _ in blocks], examples("sh"), "each has an answer")
        for code, answer in blocks:
            with self.subTest(code):
                expected = answer.splitlines()
                (lines,) = commands([code])
                typed = (line.replace("curl ", "curl -sS ", 1) for line in lines)
                printed = [self.run_example(line, code, expected) for line in typed]
                self.assert_shown(expected, "\n".join(printed))

    def test_the_official_python_client(self):
        (code,) = code_blocks("docs/clients.md", "python")
        (self.work / "example.py").write_text(code)
        self.use_python_packages()
        self.assertEqual(self.type("python3 example.py").splitlines(), shown(code))

    def test_an_event_source_comes_back_after_a_refusal(self):
        (follow,) = examples("ts")
        (self.work / "event-source.mjs").write_text(EVENT_SOURCE)
        told = 'console.log("no stream yet", (await fetch(stream)).status);\n'
        (self.work / "example.mjs").write_text(follow + told)
        browser = self.leave_open("node --import ./event-source.mjs example.mjs", "404")
        self.type("headwater create demo/orders --content-type application/json --data 1")
        self.see(browser, "[1]")


if __name__ == "__main__":
    unittest.main()
