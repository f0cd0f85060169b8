"""The only differences from a release that the tests accept: results that did harm."""

import dataclasses
import re

from tests.released.releases import RELEASES


@dataclasses.dataclass(frozen=True)
class Correction:
    #: The last release with the wrong result.
    until: str
    #: A regular expression for a part of the step.
    step: str
    #: A regular expression for the beginning of the difference.
    difference: str
    #: What the wrong result did to its user.
    harm: str
    #: The id of its upgrade step in docs/upgrade-steps.md.
    upgrade_step: str

    def explains(self, release: str, step: str, difference: str) -> bool:
        names = list(RELEASES)
        return bool(
            names.index(release) <= names.index(self.until)
            and re.search(self.step, step)
            and re.match(self.difference, difference)
        )


CORRECTIONS = [
    Correction(
        until="0.4.0",
        step="Accept-Encoding: gzip' \".*live=sse",
        difference="text: is missing",
        harm="Clients that buffer a compressed body got no live event until the response ended.",
        upgrade_step="sse-compression",
    ),
    Correction(
        until="0.3.0",
        step="headwater head work/job",
        difference="json.closed: was false, is true",
        harm="`append --close` succeeded, and the readers of the stream went on waiting.",
        upgrade_step="append-close",
    ),
    Correction(
        until="0.2.0",
        step="PUT /my-stream",
        difference="status: was 201, is 400",
        harm="The server created a bucket, and dropped the messages.",
        upgrade_step="bucket-with-messages",
    ),
    Correction(
        until="0.2.0",
        step="/work/unused -H Stream-Incarnation",
        difference="status: was 204, is 409",
        harm="A write for a deleted stream changed a later stream of the same name.",
        upgrade_step="incarnation-header",
    ),
    Correction(
        until="0.2.0",
        step="/work/unused.* -H (Content-Range|Stream-Record-Match)",
        difference="status: was 204, is 400",
        harm="A part became the whole snapshot, and a stream was deleted despite its condition.",
        upgrade_step="dropped-headers",
    ),
    Correction(
        until="0.2.0",
        step='PUT .*/paused --json .*"paused":true',
        difference="status: was 201, is 400",
        harm="A subscription that should be paused sent wakes.",
        upgrade_step="paused-subscription",
    ),
    Correction(
        until="2aac027",
        step="headwater import",
        difference="json.offsets_less: ",
        harm="The offsets that readers had saved named other messages in the copy.",
        upgrade_step="copied-offsets",
    ),
    Correction(
        until="9068ca9",
        step="",
        difference="(location|link): was <?/",
        harm="Behind a proxy with a path prefix, the references led out of that prefix.",
        upgrade_step="relative-references",
    ),
    Correction(
        until="9068ca9",
        step="GET /",
        difference="cache-control: was .*stale-while-revalidate",
        harm="Caches served an outdated tail, and the messages of a deleted stream for an hour.",
        upgrade_step="cache-lifetime",
    ),
    Correction(
        until="9068ca9",
        step="-H Range: ",
        difference="HEAD: was (206|416), is 200",
        harm="`HEAD` stated the length of the range as that of the snapshot, against RFC 9110.",
        upgrade_step="head-range",
    ),
]
