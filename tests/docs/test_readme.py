"""The commands of the README, typed as they stand there.

    HEADWATER_BINARY=target/release/headwater python3 -m unittest discover -s tests/docs

How long a newcomer waits is measured and printed; no time is demanded.
"""

import re
import sys
import time
import unittest

from terminal import ROOT, Terminal, block, set_up

README = (ROOT / "README.md").read_text()


def setUpModule():
    set_up()


class Readme(Terminal):
    def test_no_block_is_forgotten(self):
        everything = "./test"  # These tests are a part of it.
        self.assert_all_blocks_are("README.md", [
            "cargo run --release -- dev", "curl -X PUT", "curl -X POST", everything, "curl -i"])

    def test_the_quick_start_shows_what_it_says(self):
        (start,) = block("README.md", "cargo run --release -- dev")
        create, follow = block("README.md", "curl -X PUT")
        (append,) = block("README.md", "curl -X POST")
        (shown,) = re.findall(r"^```text\n(.*?)^```$", README, re.M | re.S)
        (ready,) = re.findall(r"`(listening on [^`]*)`", README)

        began = time.monotonic()
        self.leave_open(start.replace("cargo run --release --", "headwater"), f"{ready}\n")
        started = time.monotonic()
        self.assertEqual(self.type(create), "")
        live = self.leave_open(follow, '"upToDate":true}\n\n')
        self.assertEqual(self.type(append), "")
        seen = self.see(live, '"upToDate":true}\n')
        following = time.monotonic()
        # It counts time.
        cursor = r'"streamCursor":"\d+"'
        self.assertEqual(re.sub(cursor, "", seen).strip(), re.sub(cursor, "", shown).strip())
        (conditional,) = block("README.md", "curl -i")
        self.assertEqual([self.ask(conditional)[0] for _ in range(2)], [204, 409])
        print(f"\nquick start: `dev` is ready after {1000 * (started - began):.0f} ms, the message "
              f"is there {1000 * (following - started):.0f} ms later", file=sys.stderr)

    def test_its_figures_are_those_of_the_benchmarks(self):
        page = (ROOT / "docs/benchmarks.md").read_text()
        figures = re.findall(r"^\|.*\| ([\d,.]+) [a-z ]+\|$", README, re.M)
        self.assertEqual(len(figures), 3)
        for figure in figures:
            self.assertIn(f"| {figure} |", page, "the README has figures of an older run")


if __name__ == "__main__":
    unittest.main()
