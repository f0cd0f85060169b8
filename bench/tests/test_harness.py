"""What the page says follows from what was measured."""

import sys
import unittest
from types import SimpleNamespace
from pathlib import Path
from xml.etree import ElementTree

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from harness.credentials import plain_signature
from harness.measure import interleaved
from harness.servers import SERVERS
from harness.table import Results, comparison, page, page_chart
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
        self.assertEqual(results.error("create", "node"), "no")


class PageTest(unittest.TestCase):
    def test_the_lead_is_in_the_direction_of_the_figure(self):
        values = {"headwater": 40, "ds-rust": 10, "node": 20}
        text = page_of(
            *(line(0, "create", name, creates_per_s=value) for name, value in values.items()),
            *(line(0, "fan-out", name, p99_ms=value) for name, value in values.items()),
        )
        rates, latencies = text.split("p99 ms | headwater | 40 |")
        self.assertIn("| ds-rust | 10 | 4 |", rates)
        self.assertIn("| ds-rust | 10 | 0.25 |", latencies)

    def test_a_row_has_processor_time_memory_and_the_release_build(self):
        costs = {"server_cpu_us_per_op": 2, "server_rss_mb": 97}
        lines = [
            line(0, "create", "headwater", creates_per_s=40, **costs),
            line(0, "create", "headwater-release", creates_per_s=30),
            line(0, "create", "headwater-before", creates_per_s=20, server_cpu_us_per_op=1),
        ]
        self.assertIn("| headwater | 40 |  | 2 |  | 97 | 30 |", page_of(*lines))
        self.assertNotIn("headwater-before", page_of(*lines))
        self.assertIn("| create | 2 | 0.5 | 1.5 |  |", comparison(lines))

    def test_each_read_has_rows_with_gzip_and_the_bytes_sent(self):
        commands = ("document", "newcomer", "replay", "catch-up", "bootstrap")
        reads = [work for work in WORKS.values() if work.arguments.startswith(commands)]
        for work in (read for read in reads if "--gzip" not in read.arguments):
            for client, flags in [("nearby", " --gzip"), ("proxied", " --gzip --proxied")]:
                variant = WORKS[f"{work.name}-{client}"]
                self.assertEqual(variant.servers, work.servers)
                for arguments in (variant.arguments, *variant.arguments_of.values()):
                    self.assertTrue(arguments.endswith(flags), arguments)
        measured = line(0, "document-proxied", "nginx", readers_per_s=9, sent_kb_per_read=120)
        self.assertIn("| nginx | 9 |  |  | 120 |", page_of(measured))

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
        self.assertIn("- node failed in create: it fell over", told)
        self.assertIn('other processes used up to 1.5 cores during "Create streams"', told)

    def test_every_work_has_the_command_that_repeats_it(self):
        told = page_of(line(0, "create", "headwater", creates_per_s=1))
        self.assertIn("1. `create --connections 64 --streams 100000`", told)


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
