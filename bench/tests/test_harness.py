"""What the page says follows from what was measured."""

import sys
import unittest
from types import SimpleNamespace
from pathlib import Path
from xml.etree import ElementTree

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from harness.credentials import plain_signature
from harness.earlier import read_page
from harness.measure import interleaved
from harness.servers import SERVERS
from harness.table import Results, page, page_chart
from harness.works import WORKS

OPTIONS = SimpleNamespace(rounds=2, seconds=2.0, command="bench/run", date="today", revision="abc")


def line(number, work, server, **figures):
    return {"round": number, "name": work, "server": server, "figures": figures}


def page_of(*lines):
    return page(lines, OPTIONS, "a machine", "chart.svg")


class ResultsTest(unittest.TestCase):
    def test_ratios_are_taken_within_a_round(self):
        results = Results(
            [
                line(0, "create", "headwater", creates_per_s=200),
                line(0, "create", "ds-rust", creates_per_s=10),
                # The whole machine is ten times slower.
                line(1, "create", "headwater", creates_per_s=20),
                line(1, "create", "ds-rust", creates_per_s=1),
                # A run without its counterpart says nothing.
                line(2, "create", "headwater", creates_per_s=1),
            ]
        )
        ours, theirs = ("create", "headwater"), ("create", "ds-rust")
        self.assertEqual(results.ratio(ours, theirs, "creates_per_s"), 20)
        self.assertEqual(results.figure("create", "headwater", "creates_per_s"), 20)

    def test_what_was_not_told_is_no_figure(self):
        results = Results([line(0, "create", "node", error="no", creates_per_s=None)])
        self.assertIsNone(results.figure("create", "node", "creates_per_s"))
        self.assertIsNone(results.ratio(("create", "node"), ("create", "node"), "creates_per_s"))
        self.assertEqual(results.errors("create", "node"), ["no"])


class PageTest(unittest.TestCase):
    def test_the_lead_is_against_the_best_rival_in_the_direction_of_the_figure(self):
        values = {"headwater": 40, "ds-rust": 10, "node": 20}
        text = page_of(
            *(line(0, "create", name, creates_per_s=value) for name, value in values.items()),
            *(line(0, "fan-out", name, p99_ms=value) for name, value in values.items()),
        )
        self.assertIn("| streams/s | 40 | 10 | 20 | - | 2 |", text)
        self.assertIn("| p99 ms (lower is better) | 40 | 10 | 20 | - | 0.25 |", text)

    def test_the_chart_has_proportional_bars_for_works_with_a_rival(self):
        image = page_chart(
            [
                line(0, "create", "headwater", creates_per_s=30),
                line(0, "create", "node", creates_per_s=10),
                line(0, "bootstrap", "headwater", mb_per_s=5),
            ]
        )
        _, ours, theirs = ElementTree.fromstring(image).findall("{*}rect")
        self.assertEqual(int(ours.get("width")), 3 * int(theirs.get("width")))

    def test_failures_and_other_work_on_the_machine_are_told(self):
        told = page_of(line(0, "create", "node", error="it fell over", others_cores=1.5))
        self.assertIn("- node: it fell over", told)
        self.assertIn("other processes used up to 1.5 cores", told)

    def test_every_section_has_the_command_that_repeats_it(self):
        told = page_of(line(0, "create", "headwater", creates_per_s=1))
        self.assertIn("`headwater bench create --connections 64 --streams 100000 ", told)


class UpdateTest(unittest.TestCase):
    FIRST = (
        line(0, "create", "headwater", creates_per_s=3000),
        line(0, "create", "node", creates_per_s=1000),
        line(0, "append-many", "headwater", server_cpu_us_per_op=8),
        line(0, "append-many", "redis", server_cpu_us_per_op=4),
    )
    LATER = (
        line(0, "append-many", "headwater", server_cpu_us_per_op=2),
        line(0, "append-many", "redis", server_cpu_us_per_op=4),
    )

    def test_an_update_without_results_changes_nothing(self):
        first = page_of(*self.FIRST)
        self.assertEqual(page([], OPTIONS, "another", "chart.svg", read_page(first)), first)

    def test_an_update_replaces_its_works_and_says_how_they_were_measured(self):
        earlier = read_page(page_of(*self.FIRST))
        options = SimpleNamespace(**vars(OPTIONS) | {"revision": "def"})
        updated = read_page(page(self.LATER, options, "another", "chart.svg", earlier))
        merged = self.FIRST[:2] + self.LATER
        self.assertEqual(updated.rows, read_page(page_of(*merged)).rows)
        self.assertEqual(page_chart(self.LATER, earlier), page_chart(merged))
        for title in ("Method", WORKS["create"].title):
            self.assertEqual(updated.sections[title], earlier.sections[title])
        title = WORKS["append-many"].title
        self.assertEqual(updated.rows[title]["lead"], "2")
        self.assertRegex(updated.sections[title], r"Headwater def.* Machine: another")


class CredentialsTest(unittest.TestCase):
    def test_both_numbers_of_a_signature_get_32_bytes(self):
        long, short = b"\x80" * 32, b"\x01" * 31
        der = b"\x30\x44\x02\x21\0" + long + b"\x02\x1f" + short
        self.assertEqual(plain_signature(der), long + b"\0" + short)


class PlanTest(unittest.TestCase):
    def test_every_round_has_every_server_and_another_goes_first(self):
        plan = list(interleaved([WORKS["create"]], list(SERVERS), OPTIONS))
        names = [name for number, _, name in plan if number == 0]
        self.assertEqual(sorted(names), sorted(WORKS["create"].servers))
        later = [name for number, _, name in plan if number == 1]
        self.assertEqual(later, names[1:] + names[:1])


if __name__ == "__main__":
    unittest.main()
