"""Today's binary does what the records say that each release did. It may add to that."""

import concurrent.futures
import os
import re
import subprocess
import unittest
from pathlib import Path

from tests.released import interface, records
from tests.released.corrections import CORRECTIONS
from tests.released.generic_clients import METHOD, Request
from tests.released.releases import RELEASES
from tests.released.script import SCRIPTS, steps_of
from tests.released.session import UPGRADE, Record, compared, record_after_upgrade, record_of

BINARY = os.environ.get("HEADWATER_BINARY", "target/release/headwater")
ROOT = Path(__file__).resolve().parents[2]
VERSIONS = (ROOT / "docs/versions.md").read_text()
STEPS = "".join((ROOT / page).read_text()
                for page in ("docs/upgrade-steps.md", "docs/reference/older-upgrade-steps.md"))

#: The steps of a script, and the archive that they start from after an upgrade.
Run = tuple[tuple[str, ...], Path | None]


def recorded(release: str) -> dict[Path, Record]:
    scripts = [script for script in SCRIPTS if steps_of(script, release)]
    return {script: records.read(release, script) for script in scripts}


def entries(release: str) -> Record:
    return [entry for record in recorded(release).values() for entry in record]


def run_of(release: str, script: Path) -> Run:
    """Releases with the same steps share one run, unless it starts from their data."""
    steps = steps_of(script, release)
    return steps, records.archive_of(release, script) if UPGRADE in steps else None


def record_today(run: Run) -> Record:
    steps, archive = run
    return record_after_upgrade(BINARY, steps, archive) if archive else record_of(BINARY, steps)


def declared(release: str, kind: str) -> set[str]:
    """The routes or the commands that the binary of a release has listed."""
    return {item for item in interface.released(release) if item.startswith(f"{kind} ")}


def route_of(method: str, path: str, routes: set[str]) -> str | None:
    """Of the routes that match, the one with the longest literal text."""

    def matches(route: str) -> bool:
        pattern = re.sub(r"\{\w+\}", "[^/]+", route.replace("{path}", ".*"))
        return re.fullmatch(pattern, f"route {method} {path.split('?')[0]}") is not None

    return max(filter(matches, routes), key=lambda route: len(re.sub(r"\{\w+\}", "", route)),
               default=None)


class Completeness(unittest.TestCase):
    """What is new in today's version needs its record when that version is released."""

    def test_each_released_version_has_a_record(self):
        rows = re.findall(r"^\| (\d[\d., ]+) \|", VERSIONS, re.MULTILINE)
        *released, today = ", ".join(rows).split(", ")
        released += re.findall(r"^## From (\d+\.\d+\.\d+)$", STEPS, re.MULTILINE)
        self.assertIn(f'\nversion = "{today}"', (ROOT / "Cargo.toml").read_text())
        self.assertLessEqual(set(released), set(RELEASES))
        for release in RELEASES:
            for script, record in recorded(release).items():
                steps = [step for step in compared(steps_of(script, release)) if step[0] in ">~"]
                self.assertEqual([step for step, _ in record], steps, f"record {release} again")

    def test_each_route_of_a_release_has_a_recorded_request(self):
        for release in RELEASES:
            routes = declared(release, "route")
            requested = set()
            for step, result in entries(release):
                if METHOD.match(step[2:]):
                    request = Request.parse(step[2:])
                    methods = [request.method, *({"HEAD"} & result.keys())]
                    requested |= {route_of(method, request.path, routes) for method in methods}
            self.assertEqual(routes - requested, set(), release)

    def test_each_command_of_a_release_has_a_recorded_success(self):
        for release in RELEASES:
            commands = declared(release, "headwater")
            groups = {command.rsplit(" ", 1)[0] for command in commands}
            steps = [step for script in SCRIPTS for step in steps_of(script, release)]
            lines = [f"headwater {step} " for step in steps if step.split()[0] in ("serve", "dev")]
            lines += [f"{step} " for step, result in entries(release) if result.get("exit") == "0"]
            missing = {name for name in commands - groups if f"{name} " not in "\n".join(lines)}
            self.assertEqual(missing, set(), release)

    def test_each_metric_of_a_release_is_recorded(self):
        for release, commit in RELEASES.items():
            show = ["git", "show", f"{commit}:docs/metrics.md"]
            page = subprocess.check_output(show, cwd=ROOT, text=True)
            names = re.findall(r"^\| `(headwater_\w+)", page, re.MULTILINE)
            metrics = {f"metric {name.removesuffix('_total')}" for name in names}
            lines = {name for _, result in entries(release) for name in result}
            self.assertTrue(metrics, release)
            self.assertEqual(metrics - lines, set(), release)


class Behaviour(unittest.TestCase):
    def test_each_released_interface_item_still_exists(self):
        gone = interface.missing(interface.released(), interface.of_binary(BINARY))
        self.assertEqual(gone, [], "these are gone since a release")

    def test_each_difference_is_a_corrected_wrong_result(self):
        runs = {run_of(release, script) for release in RELEASES for script in recorded(release)}
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            today = dict(zip(runs, pool.map(record_today, runs), strict=True))
        breaks = []
        used = set()
        for release in RELEASES:
            for script, record in recorded(release).items():
                pairs = zip(record, today[run_of(release, script)], strict=True)
                for (step, old), (_, new) in pairs:
                    for difference in records.differences(old, new):
                        excuses = {correction for correction in CORRECTIONS
                                   if correction.explains(release, step, difference)}
                        used |= excuses
                        if not excuses:
                            breaks.append(f"{release}/{script.name}: {step}\n    {difference}")
        if breaks:
            self.fail("these differ from a release:\n" + "\n".join(breaks))
        self.assertEqual(set(CORRECTIONS) - used, set(), "these corrections explain nothing")

    def test_each_correction_has_its_upgrade_step(self):
        for correction in CORRECTIONS:
            self.assertIn(correction.upgrade_step, re.findall(r'<a id="(.+?)">', STEPS))
