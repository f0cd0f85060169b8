"""The alerts that the binary prints, judged by Prometheus itself: each fires in time, and none does
while a server has nothing to do.

    HEADWATER_BINARY=target/release/headwater .venv/bin/pytest tests/alerts
"""

import pathlib
import re
import shutil
import subprocess
import tempfile
import unittest

from tests.support.server import BINARY, Server

GIB = 1 << 30
MB = 10**6
# Seconds between two scrapes.
STEP = 15
IDLE_HOURS = 8
A = 'job="streams",instance="a:4437"'
B = 'job="streams",instance="b:4437"'
SERVERS = {f"headwater_build_info{{{A}}}": "1x3000", f"headwater_build_info{{{B}}}": "1x3000"}


def line(begin, by_second, steps):
    """A value that changes evenly, as Prometheus writes it."""
    return f"{begin}{by_second * STEP:+}x{steps}"


def disk(free, by_second):
    """A disk of `a` with a reserve of 1 GiB that fills until it is full."""
    steps = int((free - GIB) / by_second / STEP)
    return {
        f"headwater_disk_free_bytes{{{A}}}":
            f"{free}x40 {line(free, -by_second, steps)} {GIB}x400",
        f"headwater_disk_reserve_bytes{{{A}}}": f"{GIB}x{steps + 500}",
    }, 40 + steps


@unittest.skipUnless(shutil.which("promtool"), "promtool is not here")
class Alerts(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        folder = tempfile.TemporaryDirectory()
        cls.addClassCleanup(folder.cleanup)
        cls.folder = pathlib.Path(folder.name)
        alerts = subprocess.run([BINARY, "generate", "alerts"], check=True, capture_output=True)
        (cls.folder / "alerts.yml").write_bytes(alerts.stdout)

    def fires(self, series, minutes):
        """The alerts that fire so long after the first scrape, each with its instance."""
        text = "rule_files: [alerts.yml]\nevaluation_interval: 15s\ntests:\n  - interval: 15s\n"
        text += "    input_series:\n"
        for name, values in series.items():
            text += f"      - series: '{name}'\n        values: '{values}'\n"
        text += ("    promql_expr_test:\n"
                 "      - expr: count by (alertname, instance) (ALERTS{alertstate=\"firing\"})\n"
                 f"        eval_time: {int(minutes * 60)}s\n        exp_samples: []\n")
        (self.folder / "test.yml").write_text(text)
        result = subprocess.run(["promtool", "test", "rules", "test.yml"], cwd=self.folder,
                                capture_output=True, text=True)
        if result.returncode == 0:
            return set()
        # What it has found instead of nothing.
        told = result.stdout + result.stderr
        found = set(re.findall(r'alertname="(\w+)"(?:, instance="([^"]*)")?', told))
        self.assertTrue(found, told)
        return found

    def test_prometheus_takes_the_rules(self):
        result = subprocess.run(["promtool", "check", "rules", "alerts.yml"], cwd=self.folder,
                                capture_output=True, text=True)
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)

    def test_one_of_two_servers_dies(self):
        up = {f"up{{{A}}}": "1x1000", f"up{{{B}}}": "1x40 0x400"}
        series = {**SERVERS, **up, f"headwater_build_info{{{B}}}": "1x40 _x400"}
        self.assertEqual(self.fires(series, 9), set())
        self.assertEqual(self.fires(series, 12), {("HeadwaterDown", "b:4437")})
        series = {f"up{{{A}}}": "0x100", 'up{job="other",instance="c"}': "1x100"}
        self.assertEqual(self.fires(series, 10), {("HeadwaterMissing", "")})

    def test_a_disk_fills_up(self):
        for free, by_second in [(6 * GIB, 10 * MB), (20 * GIB, 2 * MB), (100 * GIB, 10 * MB)]:
            series, full = disk(free, by_second)
            fired = self.fires({**SERVERS, **series}, (full * STEP - 120) / 60)
            self.assertIn(("HeadwaterDiskFullSoon", "a:4437"), fired, f"{by_second} a second")
        # 100 MB an hour are nothing to wake anybody for.
        series, _full = disk(6 * GIB, 30_000)
        self.assertEqual(self.fires({**SERVERS, **series}, 8 * 60),
                         {("HeadwaterDiskFillsUp", "a:4437")})

    def test_a_commit_that_does_not_end_fires_and_a_slow_one_does_not(self):
        age = f"headwater_commit_age_seconds{{{A}}}"
        hung = {**SERVERS, age: f"0x20 {line(0, 1, 60)}"}
        self.assertEqual(self.fires(hung, 5), set())
        self.assertEqual(self.fires(hung, 6.5), {("HeadwaterCommitStuck", "a:4437")})
        self.assertEqual(self.fires({**SERVERS, age: "0x24 2 17 0x60"}, 6.5), set())

    def test_a_server_starts_again_and_again(self):
        starts = " ".join(f"{at}x12" for at in range(1000, 2000, 180))
        series = {**SERVERS, f"process_start_time_seconds{{{A}}}": starts}
        self.assertEqual(self.fires(series, 14), {("HeadwaterRestarts", "a:4437")})
        other = {'process_start_time_seconds{job="other",instance="c"}': starts}
        self.assertEqual(self.fires({**SERVERS, **other}, 14), set())

    def test_descriptors_run_out_and_nobody_can_ask_any_more(self):
        series = {**SERVERS, f"process_max_fds{{{A}}}": "1000x20 _x100",
                  f"process_open_fds{{{A}}}": "100x17 950 990 1000 _x100"}
        self.assertEqual(self.fires(series, 4), set())
        self.assertEqual(self.fires(series, 7), {("HeadwaterDescriptorsNearLimit", "a:4437")})

    def test_the_first_damage_is_seen(self):
        for name in ('headwater_refusals_total{code="DATA_DAMAGED",',
                     "headwater_damage_found_total{"):
            series = {**SERVERS, f"{name}{A}}}": "0x40 1x400"}
            self.assertEqual(self.fires(series, 11), {("HeadwaterDamagedData", "a:4437")})

    def test_one_refused_key_fires_and_one_refusal_by_another_limit_does_not(self):
        def refused_once(limit):
            name = f'headwater_limits_refused_total{{limit="{limit}",{A}}}'
            return {**SERVERS, name: "0x40 1x400"}

        for minutes in (21, 65):
            self.assertEqual(self.fires(refused_once("PRODUCER_LIMIT"), minutes),
                             {("HeadwaterLimitsReached", "a:4437")})
        self.assertEqual(self.fires(refused_once("PRODUCER_LIMIT"), 75), set())
        self.assertEqual(self.fires(refused_once("BODY_TOO_LARGE"), 21), set())

    def test_a_receiver_keeps_failing(self):
        failures = f'headwater_subscription_delivery_failures_total{{type="webhook",{A}}}'
        # At the longest delay, a retry fails every 72 seconds.
        retries = [f"{count}x4" for count in range(20)]
        self.assertEqual(self.fires({**SERVERS, failures: " ".join(retries)}, 18),
                         {("HeadwaterDeliveriesFail", "a:4437")})
        recovered = " ".join([*retries[:8], "8x100"])
        self.assertEqual(self.fires({**SERVERS, failures: recovered}, 18), set())

    def test_messages_stay_pending(self):
        oldest = f"headwater_subscription_oldest_pending_seconds{{{A}}}"
        series = {**SERVERS, oldest: line(0, 1, 200)}
        self.assertEqual(self.fires(series, 30), set())
        self.assertEqual(self.fires(series, 36), {("HeadwaterSubscriptionBehind", "a:4437")})

    def test_a_growing_backlog_of_a_pool_fires_and_a_burst_does_not(self):
        def alerts(values, minutes):
            return self.fires({**SERVERS, f"headwater_pool_ready_streams{{{A}}}": values}, minutes)

        growing = f"0x80 {line(0, 1, 800)}"
        self.assertEqual(alerts(growing, 40), set())
        for minutes in (47, 200):
            self.assertEqual(alerts(growing, minutes), {("HeadwaterPoolBacklog", "a:4437")})
        shrinking = f"0x80 {line(10_000, -1, 200)}"
        cleared_bursts = " ".join(f"0x3 {size}x15" for size in range(100, 1500, 100))
        for values in (shrinking, cleared_bursts):
            for minutes in (39, 47):
                self.assertEqual(alerts(values, minutes), set())

    def test_a_stream_of_a_pool_that_keeps_failing_fires_and_one_that_recovers_does_not(self):
        failing = f"headwater_pool_failing_streams{{{A}}}"
        self.assertEqual(self.fires({**SERVERS, failing: "1x100"}, 16),
                         {("HeadwaterPoolStreamsFail", "a:4437")})
        self.assertEqual(self.fires({**SERVERS, failing: "1x20 0x4 1x80"}, 16), set())

    def test_a_lease_of_a_pool_that_never_ends_fires(self):
        series = {**SERVERS, f"headwater_pool_oldest_lease_seconds{{{A}}}": line(0, 1, 300)}
        self.assertEqual(self.fires(series, 60), set())
        self.assertEqual(self.fires(series, 66), {("HeadwaterPoolLeaseOld", "a:4437")})

    def test_an_alarm_that_stays_due_fires_and_short_delays_do_not(self):
        late = f"headwater_pool_alarm_late_seconds{{{A}}}"
        self.assertEqual(self.fires({**SERVERS, late: "30x100"}, 17), set())
        self.assertEqual(self.fires({**SERVERS, late: line(0, 1, 100)}, 17),
                         {("HeadwaterPoolAlarmsLate", "a:4437")})

    def test_discarded_pending_messages_fire_for_retention_only(self):
        alert = ("HeadwaterPendingMessagesDiscarded", "a:4437")
        for cause, expected in [("retention", {alert}), ("deletion", set())]:
            name = f'headwater_subscription_discarded_bytes_total{{cause="{cause}",{A}}}'
            series = {**SERVERS, name: "0x20 70x180"}
            self.assertEqual(self.fires(series, 10), expected)
            self.assertEqual(self.fires(series, 30), set())

    def test_a_subscription_at_the_link_limit_fires(self):
        series = {**SERVERS, f"headwater_subscriptions_at_link_limit{{{A}}}": "1x200"}
        self.assertEqual(self.fires(series, 10), {("HeadwaterSubscriptionLinkLimit", "a:4437")})

    def test_a_rule_that_keeps_waiting_for_a_snapshot_fires_and_a_grace_period_does_not(self):
        def alerts(reason, values):
            waiting = f'headwater_retention_waiting_streams{{{A},reason="{reason}"}}'
            return self.fires({**SERVERS, waiting: values}, 65)

        expected = {("HeadwaterRetentionWaitsForSnapshot", "a:4437")}
        self.assertEqual(alerts("snapshot", "1x300"), expected)
        self.assertEqual(alerts("snapshot", "1x120 0x4 1x180"), set())
        self.assertEqual(alerts("snapshot-grace", "1x300"), set())

    def test_a_deletion_that_is_not_erased_by_its_deadline_fires(self):
        series = {
            **SERVERS,
            f"headwater_purge_deadline_seconds{{{A}}}": "600x200",
            f"headwater_purge_oldest_deletion_seconds{{{A}}}": line(0, 1, 200),
        }
        self.assertEqual(self.fires(series, 14), set())
        self.assertEqual(self.fires(series, 16), {("HeadwaterErasureLate", "a:4437")})

    def test_a_cluster_needs_one_owner_and_a_replica_must_follow(self):
        standby = {**SERVERS, f"headwater_cluster_owner{{{A}}}": line(0, 0, 200)}
        owner = {f"headwater_cluster_owner{{{B}}}": line(1, 0, 200)}
        self.assertEqual(self.fires({**standby, **owner}, 5), set())
        self.assertEqual([name for name, _ in self.fires(standby, 5)], ["HeadwaterNoOwner"])
        behind = {**SERVERS, f"headwater_replication_lag_seconds{{{A}}}": line(0, 1, 200)}
        self.assertEqual(self.fires(behind, 5), set())
        self.assertEqual(self.fires(behind, 8), {("HeadwaterReplicaBehind", "a:4437")})

    def test_a_standby_without_an_uplink_fires_while_there_is_an_owner(self):
        def alerts(uplinks, has_owner, wanted=2):
            series = {
                **SERVERS,
                f"headwater_cluster_owner{{{A}}}": line(0, 0, 200),
                f"headwater_uplinks{{{A}}}": line(uplinks, 0, 200),
                f"headwater_wanted_uplinks{{{A}}}": line(wanted, 0, 200),
                f"headwater_cluster_owner{{{B}}}": line(has_owner, 0, 200),
            }
            return self.fires(series, 5)

        self.assertEqual(alerts(2, 1), set())
        self.assertEqual(alerts(0, 1, wanted=0), set())
        self.assertEqual(alerts(0, 1), {("HeadwaterStandbyWithoutUplink", "a:4437")})
        self.assertEqual([name for name, _ in alerts(0, 0)], ["HeadwaterNoOwner"])

    def test_a_standby_that_cannot_take_over_fires(self):
        for reason in ("store", "disk"):
            series = {**SERVERS, f'headwater_standby_blocked{{reason="{reason}",{A}}}': "0x20 1x60"}
            self.assertEqual(self.fires(series, 6), set())
            self.assertEqual(self.fires(series, 8), {("HeadwaterStandbyCannotTakeOver", "a:4437")})

    def test_a_standby_that_stays_cold_fires_and_one_that_loads_does_not(self):
        series = {
            **SERVERS,
            f"headwater_standby_cold{{{A}}}": "1x80",
            f"headwater_standby_cold{{{B}}}": "0x40 1x40",
        }
        self.assertEqual(self.fires(series, 16), {("HeadwaterStandbyCold", "a:4437")})

    def test_a_split_that_stays_in_a_phase_fires(self):
        def phase(name, values, node=A):
            return {f'headwater_split_phase{{phase="{name}",{node}}}': values}

        for name, minutes, alert in [("fence", 1, "Fenced"), ("audit", 15, "NotAudited")]:
            series = {**SERVERS, **phase(name, "1x100")}
            self.assertEqual(self.fires(series, minutes - 0.5), set())
            fired = self.fires(series, minutes + 1)
            self.assertEqual(fired, {(f"HeadwaterSplit{alert}", "a:4437")})
        # Neither the next phase nor a failover starts the two hours again.
        series = {**SERVERS, **phase("copy", "1x200 stale"), **phase("drop", "_x204 1x300", B)}
        self.assertEqual(self.fires(series, 115), set())
        self.assertEqual(self.fires(series, 122), {("HeadwaterSplitOpen", "")})

    def test_memory_and_streams_fire_at_80_percent_of_their_limits(self):
        for used, limit, alert in [
            ("stream_memory_bytes", "stream_memory_limit_bytes", "HeadwaterMemoryNearLimit"),
            ("streams", "streams_max", "HeadwaterStreamsNearLimit"),
        ]:
            series = {
                **SERVERS,
                f"headwater_{used}{{{A}}}": "799x20 800x60",
                f"headwater_{limit}{{{A}}}": "1000x80",
            }
            self.assertEqual(self.fires(series, 4), set())
            self.assertEqual(self.fires(series, 7), {(alert, "a:4437")})

    def test_a_store_that_loses_objects_raises_alerts(self):
        for metric, alert in [
            ("missing_objects", "HeadwaterStoreIncomplete"),
            ("upload_blocked", "HeadwaterStoreIncomplete"),
            ("repairs_total", "HeadwaterStoreRepaired"),
        ]:
            series = {**SERVERS, f"headwater_store_{metric}{{{A}}}": "0x20 1x60"}
            self.assertEqual(self.fires(series, 4), set())
            self.assertEqual(self.fires(series, 10), {(alert, "a:4437")})

    def test_a_server_that_does_nothing_wakes_nobody(self):
        server = Server(str(self.folder / "data"))
        self.addCleanup(server.stop)
        scrape = server.ask("GET", "/-/metrics").body.decode()
        series = {f"up{{{A}}}": f"1x{IDLE_HOURS * 240}"}
        for sample in scrape.splitlines():
            if not sample.startswith("#"):
                name, value = sample.rsplit(" ", 1)
                name, _, labels = name.rstrip("}").partition("{")
                labels = ",".join(filter(None, [labels, A]))
                series[f"{name}{{{labels}}}"] = f"{value}x{IDLE_HOURS * 240}"
        # What alerts look for is there before anything happens.
        self.assertIn(f'headwater_refusals_total{{code="DATA_DAMAGED",{A}}}', series)
        for minutes in (5, 60, IDLE_HOURS * 60 - 1):
            self.assertEqual(self.fires(series, minutes), set())

    def test_promtool_understands_a_scrape(self):
        server = Server(str(self.folder / "checked"))
        self.addCleanup(server.stop)
        scrape = server.ask("GET", "/-/metrics").body
        result = subprocess.run(["promtool", "check", "metrics"], input=scrape, capture_output=True)
        self.assertEqual((result.returncode, result.stderr), (0, b""), result.stderr.decode())


if __name__ == "__main__":
    unittest.main()
