"""The commands of the README, typed as they stand there.

    HEADWATER_BINARY=target/release/headwater python3 -m unittest discover -s tests/docs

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
#: The README's name for each workload that it compares with `ds-rust`, and the benchmarks' name.
WORKLOADS = {
    "creating streams": "Create streams",
    "loading a document": "Load a real document",
    "long uncompressed reads": "Read 256 MiB",
    "TLS": "Append 256 B with TLS",
    "appends without TLS": "Append 256 B to 64 streams",
    "reads with gzip": "Replay chats that were written token by token, with gzip",
    "live delivery": "Deliver to 1,000 SSE readers",
    "uncompressed replays": "Replay chats that were written token by token:",
    "a chat's first replay with an object store": "written, with --durable-in",
}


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
        figures = re.findall(r"^\|.*\| ([\d,.]+) [a-z ]+\| [\d.]+ \|$", README, re.M)
        self.assertEqual(len(figures), 4)
        for figure in figures:
            self.assertIn(f"| {figure} |", page, "the README has figures of an older run")

    def test_its_comparison_follows_its_rule(self):
        (lead,) = map(float, re.findall(r"at least ([\d.]+) times as good in every round", README))
        (verdicts,) = re.findall(r"^\| the Rust server `durable-streams` \| (.*) \|$", README, re.M)
        leads, equal, trails = (cell.split(", ") for cell in verdicts.split(" | "))
        self.assertCountEqual([*leads, *equal, *trails], [*WORKLOADS, "memory use"])
        rows = (ROOT / "docs/benchmarks.md").read_text().splitlines()
        for name, workload in WORKLOADS.items():
            (row,) = [row for row in rows if workload in row and "| ds-rust" in row]
            median, extremes = (cell.strip() for cell in row.split("|")[5:7])
            speed_ups = [float(it) for it in (extremes or median).split(" to ")]
            verdict = leads if min(speed_ups) >= lead else trails if max(speed_ups) < 1 else equal
            self.assertIn(name, verdict)


if __name__ == "__main__":
    unittest.main()
