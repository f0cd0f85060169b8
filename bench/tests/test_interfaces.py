"""`bench/interfaces/run` notices a side that does less, and its pages follow from its results."""

import json
import tempfile
import unittest
from dataclasses import replace
from pathlib import Path

from bench.harness.chats import WrongResponse
from bench.harness.pages import join_page, split_page
from bench.interfaces import pages
from bench.interfaces.inputs import Inputs, array
from bench.interfaces.packages import check_report
from bench.interfaces.results import Row, load
from bench.interfaces.streams import check_equal
from bench.interfaces.tables import all_figures
from bench.interfaces.tasks import PUBLISHED_SIZES, SIDES, TASKS, sides_of
from bench.interfaces.timing import interleave

SECONDS = {"ours": 0.2, "before": 0.8, "rival": 0.6, "floor": 0.1}
SETUP = ["`bench/interfaces/run`", "today", "Headwater abc", "a machine"]


def measured(client, task, size, **seconds):
    times = SECONDS | seconds
    figures = {
        side: {"seconds": times[side], "cpu_seconds": times[side], "bytes": times[side] * 1e5}
        for side in task.sides_among(sides_of(client, SIDES))
    }
    return Row(client, task.name, size, [figures], SETUP)


def all_results():
    """The rival wins the reads in TypeScript."""
    return [
        measured(client, task, size, rival=0.1 if (client, task.name) == lost else 0.6)
        for lost in [("typescript", "read")]
        for client, tasks in TASKS.items()
        for task in tasks
        for size in PUBLISHED_SIZES
    ]


def messages(count, seed=1):
    return Inputs(seed, Path()).messages(count)


class InputsTest(unittest.TestCase):
    def test_the_seed_decides_the_messages(self):
        self.assertEqual(messages(50), messages(100)[:50])
        self.assertNotEqual(messages(50), messages(50, seed=2))

    def test_chats_and_documents_have_the_sizes_that_the_titles_state(self):
        inputs = Inputs(1, Path())
        (chat,), (document,) = inputs.chats(1), inputs.documents(1)
        self.assertAlmostEqual(len(array(chat)), 100_000, delta=5_000)
        self.assertAlmostEqual(len(document), 1_000_000, delta=50_000)
        self.assertFalse(array(chat).isascii())


class ChecksTest(unittest.TestCase):
    def test_stored_messages_may_differ_only_in_notation(self):
        lines = messages(5)
        check_equal(json.dumps(json.loads(array(lines))).encode(), lines)
        for wrong in (lines[1:], lines[::-1], [*lines, lines[0]], messages(5, seed=2)):
            with self.assertRaises(WrongResponse):
                check_equal(array(wrong), lines)

    def test_concurrent_appends_may_have_any_order(self):
        lines = messages(5)
        check_equal(array(lines[::-1]), lines, is_ordered=False)
        with self.assertRaises(WrongResponse):
            check_equal(array(lines[1:]), lines, is_ordered=False)

    def test_a_reader_has_to_parse_each_message(self):
        lines = messages(5)
        report = {"count": 5, "sum": 10, "last": json.loads(lines[4])}
        check_report(report, lines)
        for wrong in ({"count": 4}, {"sum": 0}, {"last": {"id": 4}}):
            with self.assertRaises(WrongResponse):
                check_report(report | wrong, lines)


class RoundsTest(unittest.TestCase):
    def rounds(self, **seconds):
        trials = {side: lambda it=it: {"seconds": it} for side, it in seconds.items()}
        return [list(figures) for figures in interleave(trials, 2)]

    def test_another_side_goes_first_in_each_round(self):
        self.assertEqual(self.rounds(ours=1, rival=3), [["ours", "rival"], ["rival", "ours"]])

    def test_a_very_slow_rival_gets_one_round(self):
        self.assertEqual(self.rounds(ours=0.1, rival=3), [["ours", "rival"], ["ours"]])


class PagesTest(unittest.TestCase):
    def test_lost_rows_are_counted_and_marked(self):
        self.assertIn("in 1 of the 36 cases", pages.leading_section(all_results(), "details.md"))
        section = pages.details_section(all_results())
        self.assertIn("| read 200,000 messages | **0.5** | 3 | 3 |", section)
        self.assertIn("| read 200,000 messages | 2 | 2 | 2 | 2 | 2 |", section)
        self.assertIn("| first replay of 100 chats | 2,000 | 6,000 | 3 |", section)
        self.assertRegex(section, r"(?s)loads 20 kB.*or 60 kB")

    def test_another_version_is_printed_but_not_published(self):
        results = all_results()
        self.assertIn("| typescript | append | small | 200 | 800 | 600 |", all_figures(results))
        section = pages.details_section(results)
        self.assertIn("| `ls`, 20,000 streams | 200 | 100 | 2 |", section)
        self.assertNotIn("800", section)

    def test_losses_with_small_inputs_are_counted_apart(self):
        def with_a_fast_rival(row):
            is_lost = row.size == "small" and row.task == "append"
            return measured(row.client, row.definition, row.size, rival=0.1) if is_lost else row

        results = [with_a_fast_rival(row) for row in all_results()]
        self.assertEqual(pages.lost_cases(results), (1, 36))
        self.assertIn("the rival wins in 4 of these", pages.details_section(results))

    def test_the_page_names_what_was_measured(self):
        results = all_results()
        self.assertIn("are from Headwater abc.", pages.details_section(results))
        self.assertIn("| Headwater abc | a machine | 1 |", pages.details_section(results))

    def test_the_pages_wait_for_each_size_and_side(self):
        first, *others = all_results()
        self.assertEqual(pages.missing([first, *others]), [])
        alone = replace(first, rounds=[{"ours": first.rounds[0]["ours"]}])
        for results in (others, [alone, *others]):
            self.assertEqual(pages.missing(results), ["typescript append"])

    def test_a_repeated_task_replaces_only_its_own_results(self):
        first, second = all_results()[:2]
        again = replace(first, setup=["later"])
        with tempfile.TemporaryDirectory() as folder:
            for row in (second, first, again):
                row.save(Path(folder))
            self.assertEqual(load(Path(folder)), [again, second])

    def test_both_scripts_keep_the_part_of_the_other(self):
        section = pages.leading_section(all_results(), "details.md")
        self.assertEqual(split_page(join_page("# Servers\n", section)), ("# Servers\n\n", section))
        self.assertEqual(join_page(*split_page("# Servers\n")), "# Servers\n")


if __name__ == "__main__":
    unittest.main()
