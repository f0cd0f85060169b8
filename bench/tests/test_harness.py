"""What the page says follows from what was measured."""

import tempfile
import unittest
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from xml.etree import ElementTree

from bench.harness import busy_replay, pages, published, readme
from bench.harness.measure import arguments_of, turns
from bench.harness.pages import details_page, leading_chart, leading_page, noise_warnings, with_works
from bench.harness.results import Measured, Setup, load
from bench.harness.servers import ROOT, SERVERS
from bench.harness.table import comparison
from bench.harness.verdicts import EQUAL, LEADS, RIVALS, TRAILS, verdicts
from bench.harness.works import PARTS, WORKS
from tests.support.issuer import plain_signature

SETUP = Setup("bench/run", "today", "Headwater abc", "a machine", 2.0, "1.2.3", "release")


def measured(work, *rounds, **costs):
    """Each round has the first figure of the work for some servers. All have the same `costs`."""
    figure = WORKS[work].figures[0]
    figures = [{name: {figure: value, **costs} for name, value in it.items()} for it in rounds]
    return Measured(work, SETUP, figures)


def first_page(*results):
    return leading_page(results, "details.md", "chart.svg")


def second_page(*results):
    return details_page(results, "first.md")


class ResultsTest(unittest.TestCase):
    def test_ratios_are_taken_within_a_round(self):
        create = measured(
            "create",
            {"headwater": 200, "ds-rust": 10},
            # The whole machine is ten times slower.
            {"headwater": 20, "ds-rust": 1},
            # A run without its counterpart says nothing.
            {"headwater": 1},
        )
        self.assertEqual(create.leads("ds-rust", "creates_per_s"), [20, 20])
        self.assertEqual(create.figure("headwater", "creates_per_s"), 20)

    def test_what_was_not_told_is_no_figure(self):
        create = measured("create", {"headwater": None, "redis": None}, error="no")
        self.assertIsNone(create.figure("redis", "creates_per_s"))
        self.assertEqual(create.leads("redis", "creates_per_s"), [])
        self.assertEqual(create.error("redis"), "no")

    def test_parts_add_up_and_a_repeated_work_replaces_its_results(self):
        later = replace(SETUP, command="bench/run --works create", date="tomorrow")
        again = replace(measured("create", {"headwater": 3}), setup=later)
        pairs = measured("pairs", {"headwater": 2})
        with tempfile.TemporaryDirectory() as folder:
            for part in (pairs, measured("create", {"headwater": 1}), again):
                part.save(Path(folder))
            self.assertEqual(load(Path(folder)), [again, pairs])
        for run in ("| `bench/run` | today |", "| `bench/run --works create` | tomorrow |"):
            self.assertIn(run, first_page(again, pairs))


class PublishedTest(unittest.TestCase):
    def test_a_summary_gives_the_same_pages_as_its_rounds(self):
        rounds = [{"headwater": ours, "ds-rust": 10} for ours in (40, 20, 50, 25)]
        results = [measured(it, *rounds, server_anonymous_mb=3) for it in ("append-1", "create")]
        with tempfile.TemporaryDirectory() as folder:
            file = Path(folder, "results.jsonl")
            file.write_text(published.text(published.renewed([], results)))
            summaries = published.read(file)
        self.assertEqual(first_page(*summaries), first_page(*results))
        self.assertEqual(second_page(*summaries), second_page(*results))

    def test_a_run_replaces_only_the_older_results_of_its_works(self):
        def on(date, work):
            return replace(measured(work, {"headwater": 1}), setup=replace(SETUP, date=date))

        earlier = [on("2027-02-01", it) for it in ("create", "fan-out", "pairs")]
        kept = published.renewed([], earlier)
        results = published.renewed(kept, [on("2027-02-02", "create"), on("2027-01-01", "pairs")])
        dates = {it.work: it.setup.date[5:] for it in results}
        self.assertEqual(dates, {"create": "02-02", "fan-out": "02-01", "pairs": "02-01"})

    def test_the_pages_show_the_committed_results(self):
        results = published.read()
        for page, text in [
            (pages.PAGE, leading_page(results, "reference/benchmarks.md", "benchmarks.svg")),
            (pages.DETAILS_PAGE, details_page(results, "../benchmarks.md")),
        ]:
            shown, _ = pages.split_page(page.read_text())
            self.assertEqual(shown.rstrip(), text.rstrip(), "run: bench/run --pages-only")


class PageTest(unittest.TestCase):
    def test_ordinary_requests_have_a_table_with_the_mean_and_the_worst(self):
        values = {"headwater": 80, "ds-rust": 10}
        page = first_page(measured("read-10", values), measured("head", {**values, "ds-rust": 40}))
        section = page.split("## Ordinary requests")[1].split("\n## ")[0]
        self.assertIn("requests/s | 80 | ds-rust | 10 | 8 |", section)
        self.assertIn("mean CPU µs | 80 | ds-rust | 40 | 0.5 |", section)
        self.assertIn("of these speed-ups is 2, and the lowest is 0.5.", section)

    def test_the_lead_is_in_the_direction_of_the_figure(self):
        values = {"headwater": 40, "ds-rust": 10}
        results = [measured("create", values), measured("fan-out", values)]
        self.assertIn("streams/s | 40 | ds-rust | 10 | 4 |", first_page(*results))
        self.assertIn("p99 ms | 40 | ds-rust | 10 | 0.25 |", first_page(*results))
        others = [measured("append-1", values), measured("open-loop", values)]
        rates, latencies = second_page(*others).split("p99 ms | headwater | 40 |")
        self.assertIn("| ds-rust | 10 |  | 4 |", rates)
        self.assertIn("| ds-rust | 10 |  | 0.25 |", latencies)

    def test_a_row_has_the_spread_processor_time_and_anonymous_memory(self):
        rounds = [{"headwater": ours, "ds-rust": 10} for ours in (40, 20, 50)]
        costs = {"server_cpu_us_per_op": 2, "server_anonymous_mb": 81, "server_rss_mb": 97}
        create = measured("create", *rounds, **costs, sent_kb_per_read=120)
        self.assertIn("| 40 | ds-rust | 10 | 4 | 2 to 5 | 1 | 81 | 81 |", first_page(create))
        append = measured("append-1", *rounds, **costs, sent_kb_per_read=120)
        self.assertIn("| headwater | 40 | 20 to 50 |  | 2 | 120 | 81 |", second_page(append))

    def test_another_version_is_compared_but_has_no_row(self):
        values = {"headwater": 40, "headwater-before": 20}
        create = measured("create", values, server_cpu_us_per_op=1)
        self.assertNotIn("headwater-before", first_page(create) + second_page(create))
        self.assertIn("| create | 2 |  | 1 |", comparison([create]))

    def test_the_first_page_and_its_chart_have_about_ten_rows(self):
        results = [measured(it.name, dict.fromkeys(it.servers, 777)) for it in WORKS.values()]
        table = first_page(*results).split("\n## ")[0]
        rows = [line for line in table.splitlines() if "| 777 |" in line]
        self.assertIn(len(rows), range(8, 14))
        self.assertEqual(leading_chart(results).count("bold"), len(PARTS["leading"]))

    def test_the_second_page_has_what_the_first_lacks(self):
        for work in WORKS.values():
            result = measured(work.name, dict.fromkeys(("headwater", *work.leading_rivals), 777))
            self.assertNotEqual("| 777 |" in first_page(result), "| 777 |" in second_page(result))
        pairs = measured("pairs", {"headwater": 1, "ds-rust": 2, "redis": 3})
        self.assertIn("p99 ms | redis | 3 |  | 3 |", second_page(pairs))
        self.assertNotIn("| headwater |", second_page(pairs))
        self.assertNotIn("| ds-rust |", second_page(pairs))

    def test_sustained_appends_show_their_rate_and_their_longest_wait(self):
        ours = {"appends_per_s": 60, "max_ms": 50, "server_anonymous_mb": 81}
        theirs = {"appends_per_s": 40, "max_ms": 25, "server_anonymous_mb": 2}
        result = Measured("append-sustained", SETUP, [{"headwater": ours, "ds-rust": theirs}])
        page = first_page(result)
        self.assertIn("60 s: messages/s | 60 | ds-rust | 40 | 1.5 |  |  | 81 | 2 |", page)
        self.assertIn("60 s: longest wait in ms | 50 | ds-rust | 25 | 0.5 |  |  |  |  |", page)
        self.assertNotIn("60 s", second_page(result))

    def test_only_servers_with_a_result_are_described(self):
        page = first_page(measured("create", {"headwater": 1, "ds-rust": 1}))
        self.assertIn("\n| ds-rust |", page)
        self.assertNotIn("\n| redis |", page)

    def test_the_page_names_each_build_that_it_shows(self):
        plain = measured("create", {"headwater": 1})
        guided = replace(plain, setup=replace(SETUP, version="1.0.0", build="packages"))
        self.assertIn("are from a plain release build of version 1.2.3.", first_page(plain))
        both = "1.2.3 and the profile-guided build of version 1.0.0."
        self.assertIn(both, first_page(plain, guided))
        unnamed = replace(plain, setup=replace(SETUP, build=None))
        self.assertIn("are from an unnamed build", first_page(unnamed))

    def test_the_profile_guided_build_is_compared_with_the_plain_one(self):
        values = {"headwater": 40, "headwater-pgo": 50}
        results = [measured("append-batch", values), measured("fan-out", values)]
        page = first_page(*results)
        self.assertIn('of 1. It is highest in "Append 256 B in batches of 100" (1.25)', page)
        self.assertIn('lowest in "Deliver to 1,000 SSE readers of one stream" (0.8)', page)
        self.assertNotIn("pgo", second_page(*results))
        self.assertIn("have not compared", first_page(measured("fan-out", {"headwater": 40})))

    def test_the_chart_has_proportional_bars(self):
        image = leading_chart([measured("create", {"headwater": 40, "ds-rust": 10, "redis": 5})])
        _, ours, theirs = ElementTree.fromstring(image).findall("{*}rect")
        self.assertEqual(int(ours.get("width")), 4 * int(theirs.get("width")))

    def test_failures_and_other_work_on_the_machine_are_told(self):
        create = measured("create", {"redis": None}, error="it fell over", others_cores=1.5)
        for told in (first_page(create), second_page(create)):
            self.assertIn("- redis failed in create: it fell over", told)
        self.assertIn("used 1.5 cores while redis ran create", noise_warnings([create])[0])

    def test_every_work_has_the_command_that_repeats_it(self):
        told = (ROOT / "bench/README.md").read_text()
        self.assertEqual(told, with_works(told))
        self.assertIn("| `create` | 3 | `create --connections 64 --streams 100000` |", told)


class VerdictTest(unittest.TestCase):
    def verdict(self, *results):
        found = verdicts(RIVALS[0], results)
        return [verdict for verdict, topics in found.items() if topics]

    def test_a_lead_or_a_loss_has_to_hold_in_every_round(self):
        cases = [((13, 20), LEADS), ((12, 20), EQUAL), ((7, 10), EQUAL), ((9.9, 9.8), TRAILS)]
        # A large loss needs to hold only in the median.
        cases += [((6, 7, 11), TRAILS)]
        for ours, expected in cases:
            create = measured("create", *({"headwater": it, "ds-rust": 10} for it in ours))
            self.assertEqual(self.verdict(create), [expected], ours)

    def test_one_lost_work_loses_its_topic_and_a_missing_one_leaves_it_open(self):
        won = measured("busy-chat", {"headwater": 1, "ds-rust": 10})
        lost = measured("busy-chat-store", {"headwater": 11, "ds-rust": 10})
        self.assertEqual(self.verdict(won, lost), [TRAILS])
        self.assertEqual(self.verdict(won), [])
        self.assertEqual(self.verdict(lost), [TRAILS])

    def test_each_figure_of_a_work_counts(self):
        ours, theirs = ({"bytes_per_stream": it, "bytes_per_reader": 3 - it} for it in (1, 2))
        idle = Measured("idle", SETUP, [{"headwater": ours, "ds-rust": theirs}])
        self.assertEqual(self.verdict(idle), [TRAILS])

    def test_each_work_with_a_rival_counts_for_a_topic(self):
        for rival in RIVALS:
            compared = {it.name for it in WORKS.values() if {*rival.servers} & {*it.servers}}
            self.assertEqual({work for topic in rival.topics for work in topic.works}, compared)

    def test_each_work_of_a_topic_has_its_rival_once(self):
        for rival in RIVALS:
            for work in (work for topic in rival.topics for work in topic.works):
                self.assertEqual(len({*rival.servers} & {*WORKS[work].servers}), 1, work)


class ReadmeTest(unittest.TestCase):
    BEFORE = (ROOT / "README.md").read_text()

    def written(self, values):
        return readme.with_figures(self.BEFORE, [measured(it, values) for it in WORKS])

    def test_it_gets_the_figures_and_the_name_of_the_measured_build(self):
        after = self.written({"headwater": 7777, "headwater-pgo": 8888})
        units = ["per second", "messages per second", "ms"]
        self.assertEqual([after.count(f"| 7,777 {unit} |") for unit in units], [2, 1, 1])
        self.assertNotIn("8,888", after)
        self.assertIn("are from a plain release build of version 1.2.3.", after)
        self.assertNotIn("Against", after)

    def test_it_says_where_headwater_leads_and_trails(self):
        after = self.written({"headwater": 20, "redis": 10})
        told = "Headwater leads in single appends and batches, but trails in live delivery.\n"
        self.assertIn(f"Against Redis Streams, {told}", after)
        self.assertIn("Headwater is about equal.", self.written({"headwater": 10, "redis": 10}))

    def test_the_other_sections_stay(self):
        after = self.written({"headwater": 1})
        self.assertEqual(after.split(readme.HEADING)[0], self.BEFORE.split(readme.HEADING)[0])
        self.assertEqual(after.split(readme.PACKAGES)[1], self.BEFORE.split(readme.PACKAGES)[1])

    def test_it_gets_the_number_of_cases_that_the_packages_lose(self):
        self.assertIn("[3 of 77 cases]", readme.with_lost_cases(self.BEFORE, 3, 77))


class CredentialsTest(unittest.TestCase):
    def test_both_numbers_of_a_signature_get_32_bytes(self):
        long, short = b"\x80" * 32, b"\x01" * 31
        der = b"\x30\x44\x02\x21\0" + long + b"\x02\x1f" + short
        self.assertEqual(plain_signature(der), long + b"\0" + short)


class PlanTest(unittest.TestCase):
    def test_every_round_has_every_server_and_another_goes_first(self):
        first, second = turns(WORKS["create"], list(SERVERS), SimpleNamespace(rounds=2))
        self.assertEqual(sorted(first), sorted(WORKS["create"].servers))
        self.assertEqual(second, first[1:] + first[:1])

    def test_sustained_appends_last_a_minute_however_long_the_other_rounds_are(self):
        arguments = arguments_of(WORKS["append-sustained"], "ds-rust", SimpleNamespace(seconds=2))
        self.assertEqual(arguments.count("--seconds"), 1)
        self.assertEqual(arguments[arguments.index("--seconds") + 1], "60")

    def test_writers_with_a_reader_each_have_seven_rounds_by_default(self):
        rounds = turns(WORKS["pairs"], list(SERVERS), SimpleNamespace(rounds=None))
        self.assertEqual(len(list(rounds)), 7)

    def test_the_rival_has_nginx_exactly_where_the_work_needs_tls_or_compression(self):
        for work in WORKS.values():
            needs_proxy = work.has_tls or "--gzip" in work.arguments
            self.assertNotIn("ds-rust" if needs_proxy else "ds-rust+nginx", work.servers, work.name)
            self.assertLessEqual({*work.arguments_of, *work.leading_rivals}, set(work.servers))

    def test_each_replay_on_a_busy_server_is_the_first_of_a_complete_chat(self):
        replayed = []
        for generations in range(busy_replay.AGES, busy_replay.AGES + busy_replay.MOMENTS):
            for age in range(busy_replay.AGES):
                chats = busy_replay.chats_to_replay(generations, age)
                ages = {generations - 1 - chat // busy_replay.CHATS for chat in chats}
                self.assertEqual(ages, {age})
                replayed += chats
        self.assertEqual(len(replayed), len(set(replayed)))

    def test_each_read_is_also_measured_with_gzip(self):
        commands = ("document", "newcomer", "replay", "catch-up", "bootstrap")
        reads = [work for work in WORKS.values() if work.arguments.startswith(commands)]
        for work in (read for read in reads if "--gzip" not in read.arguments):
            variant = WORKS[f"{work.name}-proxied"]
            self.assertEqual(len(variant.servers), len(work.servers))
            for arguments in (variant.arguments, *variant.arguments_of.values()):
                self.assertTrue(arguments.endswith(" --gzip --proxied"), arguments)


if __name__ == "__main__":
    unittest.main()
