"""Each alert names its entry in the runbook, and the runbook's commands exist."""

import re
import unittest

from tests.docs.terminal import ROOT, Terminal

RUNBOOK = "docs/runbook.md"
ALERTS = "crates/cli/assets/alerts.yml"


def links_of_alerts() -> dict[str, str | None]:
    """The annotation `runbook` of each alert."""
    links = {}
    for rule in (ROOT / ALERTS).read_text().split("- alert: ")[1:]:
        link = re.search(r"^ +runbook: (\S+)$", rule, re.MULTILINE)
        links[rule.split()[0]] = link[1] if link else None
    return links


def entries_of_alerts() -> dict[str, str | None]:
    """The link to each entry, by the alerts that the entry lists below its heading.

    A renamed entry keeps the anchor that released alerts link to.
    """
    page = (ROOT / RUNBOOK).read_text()
    entries: dict[str, str | None] = {}
    entry = r'^(?:<a id="(.*)"></a>\n\n)?## (.*)\n\nAlerts?: (.*)'
    for kept_anchor, heading, alerts in re.findall(entry, page, re.MULTILINE):
        anchor = kept_anchor or re.sub(r"[^\w -]", "", heading).lower().replace(" ", "-")
        entries |= dict.fromkeys(re.findall(r"`(\w+)`", alerts), f"{RUNBOOK}#{anchor}")
    return entries


class Runbook(Terminal):
    maxDiff = None

    def test_each_alert_links_to_the_entry_that_lists_it(self) -> None:
        links = links_of_alerts()
        self.assertIn("HeadwaterDown", links)
        self.assertEqual(links, entries_of_alerts())

    def test_the_commands_in_its_sentences_exist_with_their_flags(self) -> None:
        commands = set(re.findall(r"`(headwater [^`]+)`", (ROOT / RUNBOOK).read_text()))
        self.assertTrue(commands)
        for command in commands:
            with self.subTest(command):
                typed = command.replace("$STORE", "s3://name/prefix")
                self.assertIn("Usage: headwater", self.type(f"{typed} --help"))


if __name__ == "__main__":
    unittest.main()
