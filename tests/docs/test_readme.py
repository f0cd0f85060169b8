"""The commands of the README, typed as they stand there.

    HEADWATER_BINARY=target/release/headwater .venv/bin/pytest tests/docs

How long a newcomer waits is measured and printed; no time is demanded.
"""

import re
import sys
import time
import unittest

import tomllib

from tests.docs.terminal import ROOT, Terminal, block, code_blocks, set_up

README = (ROOT / "README.md").read_text()
START = "cargo run --profile trial -- dev"
GREETINGS = "curl -X PUT http://127.0.0.1:4437/demo/greetings"
BENCHMARKS = (ROOT / "docs/benchmarks.md").read_text()


def setUpModule():
    set_up()


class Readme(Terminal):
    def test_no_block_is_forgotten(self):
        self.assert_all_blocks_are("README.md", [START, GREETINGS])

    def test_the_quick_start_shows_what_it_says(self):
        start, _tests = block("README.md", START)
        create, follow = block("README.md", GREETINGS)
        (shown,) = code_blocks("README.md", "text")
        (ready,) = re.findall(r"`(listening on [^`]*)`", README)

        began = time.monotonic()
        self.leave_open(start.replace("cargo run --profile trial --", "headwater"), f"{ready}\n")
        started = time.monotonic()
        self.assertEqual(self.type(create), "")
        seen = self.see(self.leave_open(follow, ""), shown.rpartition('"upToDate"')[2])
        following = time.monotonic()
        # It counts time.
        cursor = r'"streamCursor":"\d+"'
        self.assertEqual(re.sub(cursor, "", seen).strip(), re.sub(cursor, "", shown).strip())
        print(f"\nquick start: `dev` is ready after {1000 * (started - began):.0f} ms, the message "
              f"is there {1000 * (following - started):.0f} ms later", file=sys.stderr)

    def test_the_program_with_a_package_prints_what_it_says(self):
        (code,) = code_blocks("README.md", "js")
        (shown,) = re.findall(r"\) // (.*)$", code, re.M)
        (self.work / "chat.mjs").write_text(code)
        self.use_typescript_package()
        start, _tests = block("README.md", START)
        self.leave_open(start.replace("cargo run --profile trial --", "headwater"), "listening on")
        self.leave_open("node chat.mjs", f"{shown}\n")

    def test_the_first_build_optimises_only_the_parser_of_flags(self):
        profiles = tomllib.loads((ROOT / "Cargo.toml").read_text())["profile"]
        trial, dev = profiles["trial"], profiles["dev"]
        self.assertEqual(trial["inherits"], "dev")
        settings = {"trial": trial, "dev": dev} | dev["package"] | trial.get("package", {})
        optimised = [name for name, it in settings.items() if it.get("opt-level")]
        self.assertEqual(optimised, ["clap_builder"])

    def test_its_figures_are_those_of_the_benchmarks(self):
        page = "".join(path.read_text() for path in ROOT.glob("docs/**/benchmarks.md"))
        figures = re.findall(r"^\|.*\| ([\d,.]+) (?:(?:messages )?per second|ms) \|$", README, re.M)
        self.assertEqual(len(figures), 4)
        for figure in figures:
            self.assertIn(f"| {figure} |", page, "the README has figures of an older run")

    def test_its_comparison_is_that_of_the_benchmarks(self):
        table = BENCHMARKS.split("| Headwater trails in |\n")[1].split("\n\n")[0]
        rows = [[cell.strip() for cell in row.split("|")[1:-1]] for row in table.splitlines()[1:]]
        sentences = dict(re.findall(r"^Against (.*?), Headwater (.*)\.$", README, re.M))
        self.assertEqual(list(sentences), [rival for rival, *_ in rows])
        self.assertEqual(len(rows), 2)
        for rival, leads, _equal, trails in rows:
            told = dict(re.findall(r"(leads|trails) in (.*?)(?:, but |$)", sentences[rival]))
            lists = [told.get(verb, "").replace(" and ", ", ") for verb in ("leads", "trails")]
            self.assertEqual(lists, [leads, trails])

    def test_it_counts_the_lost_cases_as_the_benchmarks_do(self):
        counts = re.findall(r"rival is faster in (\d+) of the\s(\d+) cases", BENCHMARKS)
        self.assertEqual(re.findall(r"\[(\d+) of (\d+) cases\]", README), counts)
        self.assertEqual(len(counts), 1)


if __name__ == "__main__":
    unittest.main()
