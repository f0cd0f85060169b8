"""The code of the guides, and the commands that start the examples.

`examples/test` builds the examples, so it has to run first. It also runs them in a browser.
"""

import itertools
import json
import re
import textwrap
import unittest
import urllib.request

from tests.docs.terminal import DEV, ROOT, Terminal, block, blocks, code_blocks, set_up

PAGES = [
    "docs/guides/ai-answers.md",
    "docs/guides/documents.md",
    "docs/guides/events.md",
    "docs/guides/react.md",
]
LOGS = "docs/guides/logs.md"
SHARING = "docs/guides/sharing.md"
EXCERPTS = ("ts", "tsx", "python")
#: The text from these headings on is not about an example. The packages' tests run the backends.
ENDS = r"^## (?:Pydantic AI|The hook)$"


def walkthrough(page):
    return re.split(ENDS, (ROOT / page).read_text(), flags=re.M)[0]


GUIDES = "".join(map(walkthrough, PAGES))


def setUpModule():
    set_up()


class Guides(Terminal):
    def test_blocks_that_examples_test_does_not_run_are_excerpts_of_the_examples(self):
        languages = re.findall(r"^```(\w+)", GUIDES, re.M)
        others = [name for name in languages if name not in EXCERPTS]
        program = ["js", "sh", "text"]
        # The tests of recipes and of secrets in tests/editing run these.
        recipes = ["js"] * 7
        # test_workers.py runs these.
        expiry = ["js", "sh"]
        self.assertEqual(others, ["diff", "diff", *program, *recipes, *program, *expiry, "sh"])
        for page, language in itertools.product([*PAGES, LOGS, SHARING], EXCERPTS):
            for code in re.findall(rf"^```{language}\n(.*?)^```$", walkthrough(page), re.M | re.S):
                comment, excerpt = code.split("\n", 1)
                source = (ROOT / comment.split()[1]).read_text()
                indented = textwrap.indent(excerpt, "  ")
                self.assertTrue(excerpt in source or indented in source, code)

    def test_the_examples_start_and_have_the_pages_that_the_guides_name(self):
        build, (dev,), (key, serve), (node,), (_, fastapi), *rest = blocks("examples/README.md")
        self.assertIn("\n".join(build), (ROOT / "examples/test").read_text())
        self.assertTrue((ROOT / "examples/dist").is_dir(), "run examples/test first")
        for name in ("examples/dist", "examples/chat", "sdk/python/.venv"):
            (self.work / name.rpartition("/")[2]).symlink_to(ROOT / name)
        token = self.token(key)
        self.leave_open(dev, "listening on")
        self.leave_open(serve, "listening on")
        backend = self.leave_open(node.replace("hw_…", token), "running on")
        self.start_board(*rest[:2])
        pages = re.findall(r"<(http://127\S+)>", GUIDES)
        for url, title in zip(pages, ("Chat", "Editor", "Orders", "Board"), strict=True):
            self.assertIn(f"<title>{title} ", fetch(url))
        self.assertIn('"hwl_', fetch(f"{pages[0]}api/token"))
        backend.kill()
        backend.wait()
        self.leave_open(fastapi.replace("hw_…", token) + " 2>&1", "running on")
        self.assertIn('"hwl_', fetch(f"{pages[0]}api/token"))

    def start_board(self, server_commands, backend_commands):
        *keys, serve = server_commands
        (backend,) = backend_commands
        for key in keys:
            backend = backend.replace("hw_…", self.token(key), 1)
        self.leave_open(serve, "listening on")
        self.leave_open(backend, "running on")

    def test_the_example_for_channels_shares_a_stream(self):
        commands = list(blocks("examples/README.md"))
        (at,) = [n for n, block in enumerate(commands) if "dist/channels.js" in block[0]]
        (key, serve), (backend,) = commands[at - 1 : at + 1]
        (self.work / "dist").symlink_to(ROOT / "examples/dist")
        token = self.token(key)
        self.leave_open(serve, "listening on")
        self.leave_open(backend.replace("hw_…", token), "running on")
        url = "http://127.0.0.1:3003"
        as_ada = f"curl -sS --fail -u ada:first -H 'Origin: {url}' {url}"
        channel = self.type(f"{as_ada}/channels -d lunch")
        bearer = f'"Authorization: Bearer $({as_ada}/token)"'
        read = f"curl -i -H {bearer} http://127.0.0.1:4441/team/channel.{channel}"
        self.assertEqual(self.ask(read)[0], 200)

    def test_the_guide_for_logs_prints_what_it_shows(self):
        (commands,) = blocks(LOGS)
        self.leave_open(DEV, "listening on")
        printed = "".join(self.type(command) for command in commands)
        self.assertEqual([printed], code_blocks(LOGS, "text"))

    def test_the_example_for_logs_runs_a_job(self):
        *_, (key, serve), (backend,), (job,) = blocks("examples/README.md")
        for name in ("dist", "logs"):
            (self.work / name).symlink_to(ROOT / "examples" / name)
        token = self.token(key)
        self.leave_open(serve, "listening on")
        self.leave_open(backend.replace("hw_…", token), "running on")
        self.type(job)
        self.assertIn('"exit 0"', self.type("curl -sS -u ada:first http://127.0.0.1:3002/jobs"))
        (rule,) = re.findall(r"`(headwater retention-rule .*?)`", (ROOT / LOGS).read_text())
        self.type(f"{rule} --url http://127.0.0.1:4440 --auth 'Bearer {token}'")

    def test_the_guide_for_events_begins_with_a_program_and_its_output(self):
        self.run_first_program("docs/guides/events.md")

    def test_the_request_for_an_order_across_streams_stores_both_events_or_neither(self):
        *_, request = code_blocks("docs/guides/events.md", "sh")
        self.leave_open(DEV, "listening on")
        requests = [request, request, request.replace("order-7", "order-8")]
        self.assertEqual([self.ask(f"{it.strip()} -i")[0] for it in requests], [200, 409, 200])

        def read(stream):
            return json.loads(self.type(f"curl -sS --fail http://127.0.0.1:4437/demo/{stream}"))

        self.assertEqual(read("order-7"), [{"type": "placed"}])
        self.assertEqual([event["stream"] for event in read("all-events")], ["order-7", "order-8"])

    def test_the_guide_for_documents_begins_with_a_program_and_its_output(self):
        self.run_first_program("docs/guides/documents.md")

    def run_first_program(self, page):
        text = (ROOT / page).read_text()
        (run,), *_ = blocks(page)
        (install,) = block("docs/install.md", "npm install \"")
        # The examples have installed the same packages.
        client = install.removeprefix("npm install ").replace("../headwater/", "../")
        self.assertIn(client, (ROOT / "examples/test").read_text())
        (self.work / "node_modules").symlink_to(ROOT / "examples/node_modules")
        for library in " ".join(re.findall(r"`npm install (.*?)`", text)).split():
            self.assertTrue((self.work / "node_modules" / library).is_dir(), library)
        (file,) = re.findall(r"Save this as `(.*?)`", text)
        (self.work / file).write_text(code_blocks(page, "js")[0])
        (shown,) = code_blocks(page, "text")

        self.assertIn(f"Start `{DEV}`", text)
        self.leave_open(DEV, "listening on")
        self.assertEqual([self.type(run), self.type(run)], [shown, shown])


def fetch(url):
    with urllib.request.urlopen(url) as response:
        return response.read().decode()


if __name__ == "__main__":
    unittest.main()
