"""The site that scripts/site builds from the documents, and its check of their links."""

import json
import pathlib
import re
import subprocess
import sys
import tempfile
import unittest

from tests.docs.terminal import ROOT

SCRIPT = ROOT / "scripts/site"
SITE = ROOT / "target/site"
#: Questions of a newcomer, each with a section that the first results must have.
QUESTIONS = {
    "is delivery exactly once?": "concepts.html#delivery-guarantees",
    "how do I deduplicate retries?": "http.html#idempotent-producers",
    "how do I roll back?": "versions.html#roll-back",
    "what is the throughput?": "benchmarks.html#benchmarks",
    "how do I get high availability?": "object-store.html",
    "how long does a failover take?": "object-store.html#failover",
    "how do I detect data corruption?": "runbook.html#data-is-damaged",
    "is there pagination?": "http.html#read",
    "how do I migrate from Ursula?": "migrating.html",
    "is it multi-tenant?": "customers.html",
    "can I use OIDC?": "users.html",
    "does it support mTLS?": "operations.html",
    "how do I enable CORS?": "clients.html#cors",
    "are messages ordered?": "concepts.html#message-ordering",
    "how big can a message be?": "concepts.html#names-and-sizes",
    "how do I delete old messages?": "concepts.html#delete-old-messages",
    "how do I read from the beginning?": "http.html#read",
    "how do I change the port?": "configuration.html#configuration",
    "how do I add a password?": "access.html#access-control",
    "how do I list streams?": "http.html#create-buckets-and-list-streams",
    "how do I write to PostgreSQL and a stream?": "outbox.html",
    "how do I give staff other rights?": "sharing.html#rights-by-role",
    "what do I do after a 410?": "concepts.html#after-a-410",
    "can I edit a message?": "concepts.html#messages-are-immutable",
}
needs_programs = unittest.skipUnless((ROOT / ".cache/site/bin").exists(), "mdbook is not installed")


@needs_programs
class Manual(unittest.TestCase):
    def test_the_site_has_navigation_search_and_llms_txt(self):
        done = subprocess.run([SCRIPT, "--api"], capture_output=True, text=True, timeout=600,
                              check=False)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)

        self.assertIn('id="quick-start"', (SITE / "index.html").read_text())
        contents = (SITE / "toc.html").read_text()
        (search,) = [file.read_text() for file in SITE.glob("searchindex*.js")]
        listed = re.findall(r"^- \[.*?\]\((.*?)\)", (SITE / "llms.txt").read_text(), re.M)
        for page in ROOT.glob("docs/**/*.md"):
            path = page.relative_to(ROOT)
            with self.subTest(str(path)):
                self.assertIn(f'href="{path.with_suffix(".html")}"', contents)
                self.assertTrue(f'"{path.with_suffix(".html")}#' in search)
                self.assertIn(str(path), listed)
                self.assertEqual((SITE / path).read_text(), page.read_text())

        asked = ["node", ROOT / "tests/docs/search.mjs", SITE, *QUESTIONS]
        answers = subprocess.run(asked, capture_output=True, text=True, timeout=600, check=True)
        for (question, section), line in zip(QUESTIONS.items(), answers.stdout.splitlines(),
                                             strict=True):
            with self.subTest(question):
                self.assertTrue(any(section in url for url in json.loads(line)), line)


@needs_programs
class Mistakes(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.root = pathlib.Path(folder.name)
        (self.root / "docs").mkdir()
        (self.root / "README.md").write_text("# Name\n\nWhat it is.\n")
        (self.root / "docs/README.md").write_text("# Index\n\n## Start\n\n- [One](one.md)\n")
        (self.root / "unit.service").write_text("[Unit]\n")

    def build(self, link):
        """The exit code and the output of a build whose only page has this link."""
        (self.root / "docs/one.md").write_text(f"# One\n\n## A topic\n\n[link]({link})\n")
        code = ("import pathlib, runpy, sys; "
                "sys.exit(runpy.run_path(sys.argv[1])['build'](pathlib.Path(sys.argv[2])))")
        done = subprocess.run([sys.executable, "-c", code, SCRIPT, self.root], text=True,
                              capture_output=True, timeout=600, check=False)
        return done.returncode, done.stdout + done.stderr

    def test_links_to_headings_and_source_files_pass(self):
        for link in ("one.md#a-topic", "../unit.service"):
            code, output = self.build(link)
            self.assertEqual(code, 0, output)

    def test_a_link_to_a_missing_page_heading_or_file_fails(self):
        for link, named in [("two.md", "two.html"), ("one.md#gone", "#gone"), ("../x.rs", "x.rs")]:
            code, output = self.build(link)
            self.assertNotEqual(code, 0, link)
            self.assertIn(named, output)

    def test_a_page_that_the_index_lacks_fails(self):
        (self.root / "docs/two.md").write_text("# Two\n")
        self.assertEqual(self.build("one.md"),
                         (1, "error: docs/README.md does not list docs/two.md\n"))


if __name__ == "__main__":
    unittest.main()
