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
    #: Words of its upgrade step in docs/upgrade-steps.md.
    quotation: str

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
        quotation="only for clients that send `Sec-Fetch-Mode` or refuse `identity`",
    ),
    Correction(
        until="0.3.0",
        step="headwater head work/job",
        difference="json.closed: was false, is true",
        harm="`append --close` succeeded, and the readers of the stream went on waiting.",
        quotation="`append --close` as a producer closes the stream also if",
    ),
    Correction(
        until="0.2.0",
        step="PUT /my-stream",
        difference="status: was 201, is 400",
        harm="The server created a bucket, and dropped the messages.",
        quotation="`PUT /NAME` with messages is 400",
    ),
    Correction(
        until="0.2.0",
        step="/work/unused -H Stream-Incarnation",
        difference="status: was 204, is 409",
        harm="A write for a deleted stream changed a later stream of the same name.",
        quotation="`Stream-Incarnation` acts as `incarnation=`",
    ),
    Correction(
        until="0.2.0",
        step="/work/unused.* -H (Content-Range|Stream-Record-Match)",
        difference="status: was 204, is 400",
        harm="A part became the whole snapshot, and a stream was deleted despite its condition.",
        quotation="A write is 400 if its route would drop",
    ),
    Correction(
        until="0.2.0",
        step='PUT .*/paused --json .*"paused":true',
        difference="status: was 201, is 400",
        harm="A subscription that should be paused sent wakes.",
        quotation='a new subscription with `"paused":true` is 400',
    ),
    Correction(
        until="2aac027",
        step="headwater import",
        difference="json.offsets_less: ",
        harm="The offsets that readers had saved named other messages in the copy.",
        quotation="`import` and `restore-stream` keep offsets and records",
    ),
    Correction(
        until="9068ca9",
        step="",
        difference="(location|link): was <?/",
        harm="Behind a proxy with a path prefix, the references led out of that prefix.",
        quotation="are relative references such as `snapshot/OFFSET`",
    ),
    Correction(
        until="9068ca9",
        step="GET /",
        difference="cache-control: was .*stale-while-revalidate",
        harm="Caches served an outdated tail, and the messages of a deleted stream for an hour.",
        quotation="A cache may keep a page for a minute at most",
    ),
    Correction(
        until="9068ca9",
        step="-H Range: ",
        difference="HEAD: was (206|416), is 200",
        harm="`HEAD` stated the length of the range as that of the snapshot, against RFC 9110.",
        quotation="`HEAD` of a snapshot ignores `Range`",
    ),
]
