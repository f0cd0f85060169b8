"""The commands of the README, typed as they stand there.

    HEADWATER_BINARY=target/release/headwater python3 -m unittest discover -s tests/docs

How long a newcomer waits is measured and printed; no time is demanded.
"""

import re
import sys
import time
import unittest

import tomllib

from tests.docs.terminal import ROOT, Terminal, block, blocks, code_blocks, set_up

README = (ROOT / "README.md").read_text()
GREETINGS = "curl -X PUT http://127.0.0.1:4437/demo/greetings"
BUCKET = "curl -X PUT http://127.0.0.1:4437/ds/shop"
PUBLISH = f"{BUCKET}/cart/snapshot/"


def setUpModule():
    set_up()


class Readme(Terminal):
    def test_no_block_is_forgotten(self):
        everything = "./test"  # These tests are a part of it.
        package = "npm install"  # test_guides.py
        self.assert_all_blocks_are("README.md", [
            "cargo run --profile trial -- dev", GREETINGS, "curl -X POST", everything, package,
            BUCKET, PUBLISH])

    def test_the_quick_start_shows_what_it_says(self):
        (start,) = block("README.md", "cargo run --profile trial -- dev")
        create, follow = block("README.md", GREETINGS)
        (append,) = block("README.md", "curl -X POST")
        shown, _ = code_blocks("README.md", "text")
        (ready,) = re.findall(r"`(listening on [^`]*)`", README)

        began = time.monotonic()
        self.leave_open(start.replace("cargo run --profile trial --", "headwater"), f"{ready}\n")
        started = time.monotonic()
        self.assertEqual(self.type(create), "")
        live = self.leave_open(follow, '"upToDate":true}\n\n')
        self.assertEqual(self.type(append), "")
        seen = self.see(live, '"upToDate":true}\n')
        following = time.monotonic()
        # It counts time.
        cursor = r'"streamCursor":"\d+"'
        self.assertEqual(re.sub(cursor, "", seen).strip(), re.sub(cursor, "", shown).strip())
        print(f"\nquick start: `dev` is ready after {1000 * (started - began):.0f} ms, the message "
              f"is there {1000 * (following - started):.0f} ms later", file=sys.stderr)

    def test_a_bootstrap_returns_the_snapshot_and_the_later_message(self):
        *_, (bucket, create, append), (publish, later, bootstrap) = blocks("README.md")
        _, shown = code_blocks("README.md", "text")
        (offset,) = re.findall(r"`(stream-next-offset: \d+)`", README)
        self.leave_open("headwater dev", "listening on")

        self.assertIn('"bucket_id":"shop"', self.type(bucket))
        self.assertEqual(self.type(create), "")
        self.assertIn(offset, self.type(append))
        self.assertEqual([self.type(publish), self.type(later)], ["", ""])
        parts = re.sub(r"--[0-9a-f]+", "--BOUNDARY", self.type(bootstrap))
        self.assertEqual(parts.strip(), shown.strip())

    def test_only_a_publish_under_ds_discards_messages(self):
        *_, (bucket, create, append), (publish, *_) = blocks("README.md")
        self.leave_open("headwater dev", "listening on")
        self.type(bucket)
        for prefix, status in [("/ds/shop/", 410), ("/shop/", 200)]:
            for command in (create, append, publish):
                self.type(command.replace("/ds/shop/cart", f"{prefix}cart-{status}"))
            read = f"curl -i 'http://127.0.0.1:4437/shop/cart-{status}?offset=-1'"
            self.assertEqual(self.ask(read)[0], status)

    def test_the_first_build_optimises_no_crate(self):
        profiles = tomllib.loads((ROOT / "Cargo.toml").read_text())["profile"]
        trial = profiles["trial"]
        packages = profiles[trial["inherits"]]["package"] | trial["package"]
        self.assertEqual({it["opt-level"] for it in [trial, *packages.values()]}, {0})

    def test_the_state_handle_stores_its_event_once(self):
        *_, code = code_blocks("README.md", "js")
        (shown,) = re.findall(r"This program prints `(.*?)`", README)
        (self.work / "cart.mjs").write_text(code)
        self.use_typescript_package()
        self.leave_open("headwater dev", "listening on")
        self.assertEqual([self.type("node cart.mjs").strip() for _ in range(2)], [shown] * 2)

    def test_its_figures_are_those_of_the_benchmarks(self):
        page = "".join(path.read_text() for path in ROOT.glob("docs/**/benchmarks.md"))
        figures = re.findall(r"^\|.*\| ([\d,.]+) [a-z ]+\|$", README, re.M)
        self.assertEqual(len(figures), 4)
        for figure in figures:
            self.assertIn(f"| {figure} |", page, "the README has figures of an older run")


if __name__ == "__main__":
    unittest.main()
