"""The code of the guides, and the commands that start the examples.

`examples/test` builds the examples, so it has to run first. It also runs them, and the guide's
`EventSource`, in a browser.
"""

import re
import textwrap
import unittest
import urllib.request

from terminal import ROOT, Terminal, blocks, code_blocks, set_up

PAGES = [f"docs/guides/{name}.md" for name in ("ai-answers", "documents", "events")]
GUIDES = "".join((ROOT / page).read_text() for page in PAGES)


def setUpModule():
    set_up()


class Guides(Terminal):
    def test_all_blocks_but_one_are_excerpts_of_the_examples(self):
        others = [name for name in re.findall(r"^```(\w+)", GUIDES, re.M) if name != "ts"]
        self.assertEqual(others, ["js"])
        for block in [block for page in PAGES for block in code_blocks(page, "ts")]:
            comment, excerpt = block.split("\n", 1)
            source = (ROOT / comment.removeprefix("// ")).read_text()
            self.assertTrue(excerpt in source or textwrap.indent(excerpt, "  ") in source, block)

    def test_the_examples_start_and_have_the_pages_that_the_guides_name(self):
        build, (serve,), (work,) = blocks("examples/README.md")
        self.assertIn("\n".join(build), (ROOT / "examples/test").read_text())
        self.assertTrue((ROOT / "examples/dist").is_dir(), "run examples/test first")
        (self.work / "examples").symlink_to(ROOT / "examples")
        self.leave_open(serve, "listening on")
        self.leave_open(work, "waiting for questions")
        pages = re.findall(r"<(http://127\S+)>", GUIDES)
        for url, title in zip(pages, ("Chat", "Editor", "Orders"), strict=True):
            with urllib.request.urlopen(url) as page:
                self.assertIn(f"<h1>{title}</h1>", page.read().decode())


if __name__ == "__main__":
    unittest.main()
