"""Rules for all pages of users and operators: their examples start, and they name versions."""

import re
import shlex
import textwrap
import unittest

from tests.docs.terminal import ROOT, Terminal, code_blocks, set_up

PAGES = [ROOT / "README.md", ROOT / "SECURITY.md", *ROOT.glob("docs/*.md"),
         *ROOT.glob("docs/guides/*.md"), *ROOT.glob("docs/reference/*.md")]
#: A measurement names its build.
MAY_NAME_COMMITS = ("benchmarks.md",)


def setUpModule():
    set_up()


class Examples(Terminal):
    def test_no_page_names_a_release_by_its_commit(self):
        for page in PAGES:
            if page.name not in MAY_NAME_COMMITS:
                commits = re.findall(r"`(?=\w*\d)(?=\w*[a-f])[0-9a-f]{7,12}`", page.read_text())
                self.assertEqual(commits, [], page)

    def test_the_guide_for_tests_shows_the_code_of_the_wallet(self):
        source = "".join(file.read_text() for file in ROOT.glob("examples/wallet/**/*.rs"))
        (code,) = code_blocks("docs/guides/testing.md", "rust")
        self.assertIn(textwrap.indent(code, "    "), source)

    def test_the_example_file_passes_the_check_without_a_warning(self):
        (text,) = code_blocks("docs/configuration.md", "toml")
        (self.work / "headwater.toml").write_text(text)
        said = self.type("headwater config check 2>&1")
        self.assertRegex(said, r"\Aheadwater.toml: no mistakes")

    def test_each_example_with_a_public_address_says_who_may_connect(self):
        texts = [page.read_text() for page in PAGES] + [self.type("headwater serve --help")]
        lines = "\n".join(texts).replace("\\\n", "").splitlines()
        public = [line for line in lines if re.search(r"serve .*--listen (0\.0\.0\.0|\[::])", line)]
        self.assertGreaterEqual(len(public), 2)
        for line in public:
            self.assertRegex(line, "--auth|--insecure")

    def test_only_a_publish_under_ds_discards_messages_as_the_concepts_state(self):
        page = (ROOT / "docs/concepts.md").read_text()
        effects = dict(re.findall(r"\| `(\S*)/\{bucket\}/\{stream\}` \| (\w+)", page))
        self.assertEqual(list(effects), ["", "/ds"])
        self.leave_open("headwater dev", "listening on")
        for prefix, effect in effects.items():
            url = f"http://127.0.0.1:4437{prefix}/demo/{effect}"
            self.type(f"curl --fail -X PUT {url} -d tea")
            self.type(f"curl --fail -X PUT {url}/snapshot/{3:020} -d state")
            status, _ = self.ask(f"curl -i '{url}?offset=-1'")
            self.assertEqual(status, {"keeps": 200, "discards": 410}[effect])

    def test_the_cors_rule_admits_only_its_origins(self):
        (rule,) = [text for text in code_blocks("docs/clients.md", "text") if "--cors" in text]
        self.leave_open(f"headwater serve --bucket demo {rule.strip()}", "listening on")
        for origin, status in [("https://app.example.com", 201), ("https://other.example", 403)]:
            header = shlex.quote(f"Origin: {origin}")
            create = f"curl -i -X PUT http://127.0.0.1:4437/demo/{status} -H {header}"
            self.assertEqual(self.ask(create)[0], status)


if __name__ == "__main__":
    unittest.main()
