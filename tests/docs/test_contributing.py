"""The commands for contributors, in CONTRIBUTING.md and on the pages of the benchmarks.

Programs that `./test` has built already stand in for `cargo run`, and measurements are cut to a
moment without rivals.
"""

import os
import re
import subprocess
import unittest

from tests.docs.terminal import BINARY, ROOT, Terminal, block, set_up

DEBUG = ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "debug"
PROGRAMS = os.environ.get("TEST_PROGRAMS", DEBUG)
CARGO_FLAGS = os.environ.get(
    "TEST_CARGO_FLAGS", "--workspace --no-default-features --features headwater/otel"
)
DEV, CHANGED, ALL = block("CONTRIBUTING.md", "cargo run -- dev")
QUICK, STEPS, HELP, UPDATE, SIM, MODEL, BENCH = block("CONTRIBUTING.md", "./test quick")


def setUpModule():
    set_up()


def in_repository(command):
    done = subprocess.run(["bash", "-c", command], cwd=ROOT, capture_output=True, text=True,
                          timeout=900, check=False)
    assert done.returncode == 0, f"{command}\n{done.stdout}{done.stderr}"
    return done.stdout


class Contributing(Terminal):
    def test_no_block_is_forgotten(self):
        self.assert_all_blocks_are("CONTRIBUTING.md", [DEV, QUICK])
        for page in ("docs/benchmarks.md", "bench/README.md"):
            self.assert_all_blocks_are(page, ["bench/run"])

    def test_the_server_starts(self):
        self.stop(self.leave_open(DEV.replace("cargo run --", "headwater"), "listening on"))

    def test_steps_can_be_chosen(self):
        script, first, *others = STEPS.split()
        self.assertEqual(re.findall(r"=== (\w+) ok", in_repository(f"{script} {first}")), [first])
        # The run that this test is a part of does the others.
        for step in others:
            self.assertRegex(in_repository(HELP), rf"\n  {step} ")
            self.assertRegex(in_repository(f"{ALL} --plan"), rf"(?m)^{step}\b")
        in_repository(f"{CHANGED} HEAD --plan")
        in_repository(f"{QUICK} HEAD --plan")

    def test_an_update_leaves_what_is_current(self):
        golden = ROOT / "crates/core/tests/golden/v1.txt"
        before = golden.read_bytes()
        # With the flags of `./test`, so that nothing is compiled again.
        built = UPDATE.replace("-p headwater-core", CARGO_FLAGS)
        self.assertIn(" 1 passed", in_repository(f"{built} golden::entries_and_images"))
        self.assertEqual(golden.read_bytes(), before)

    def test_one_case_is_replayed_with_its_trace(self):
        for command in (SIM, MODEL):
            built = re.sub(r"cargo run --release -p (\S+) --", rf"{PROGRAMS}/\1", command)
            self.assertGreater(len(self.type(built).splitlines()), 5, command)

    def test_the_benchmarks_write_their_page(self):
        page, details = self.home / "page.md", self.home / "page-details.md"
        briefly = (f"--binary {BINARY.resolve()} --servers headwater "
                   "--works append-64,append-batch "
                   f"--rounds 1 --seconds 0.2 --wait 0 --out {page}")
        for command in (BENCH, *block("docs/benchmarks.md", "bench/run"),
                        *block("bench/README.md", "bench/run")):
            in_repository(f"{command} {briefly}")
            self.assertRegex(page.read_text(), r"messages/s \| [\d,]+ \| ds-rust \|")
            self.assertRegex(details.read_text(), r"\| headwater \| [\d,]+ ")
            page.unlink()
            details.unlink()

    def test_appends_with_an_object_store_are_measured(self):
        bench = "bench/object_store/run --parts durable --sigma 0 --rounds 1 --seconds 0.5"
        table = in_repository(f"HEADWATER_BINARY={BINARY.resolve()} tests/stores/run moto {bench}")
        rows = re.findall(r"^\| (.+?) \| (\d+) ms \| (\d+) ms \|", table, re.M)
        self.assertEqual(len(rows), 7, table)
        for case, median, p99 in rows:
            # The store takes about 50 ms for a PUT, and each append waits for one.
            self.assertGreaterEqual(int(median), 25, case)
            self.assertGreaterEqual(int(p99), int(median), case)


if __name__ == "__main__":
    unittest.main()
