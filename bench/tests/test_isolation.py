"""The table of `bench/bucket-limits` follows from its runs, and invalid runs are refused."""

import unittest

from bench.harness.isolation import FLOOD, LOADS, Run, check, ratio, table


def round_of(baseline_ms, flood_ms):
    return {load: Run(baseline_ms) for load in LOADS} | {FLOOD: Run(flood_ms, 100, 900)}


class IsolationTest(unittest.TestCase):
    def test_the_ratio_is_the_median_of_the_ratios_within_rounds(self):
        rounds = [round_of(1, 1.2), round_of(10, 11), round_of(2, 20)]
        self.assertEqual(ratio(rounds, FLOOD), 1.2)
        self.assertIn(f"| {FLOOD.title} | 100 | 900 | 11.00 ms | 1.20 |", table(rounds))

    def test_a_run_needs_the_full_load_and_a_working_limit(self):
        check(FLOOD, 100, Run(1, 100, 900))
        with self.assertRaisesRegex(ValueError, "sent only 500"):
            check(FLOOD, 100, Run(1, 100, 400))
        with self.assertRaisesRegex(ValueError, "1000 requests a second were accepted"):
            check(FLOOD, 100, Run(1, 1000, 0))
