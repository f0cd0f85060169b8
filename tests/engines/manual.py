"""The commands of the manual, as they stand there."""

import pathlib

from tests.docs import terminal
from tests.packages import production

ROOT = pathlib.Path(__file__).resolve().parents[2]
INSTALL = "docs/install.md"
GUIDE = "docs/guides/three-nodes.md"
SPLIT_GUIDE = "docs/guides/several-clusters.md"

block = terminal.block
operations = production.operations


def script(page, first):
    """The block that begins with `first`."""
    return "\n".join(block(page, first))


def chart_values():
    (values,) = terminal.code_blocks(GUIDE, "yaml")
    return values


def split_values():
    """What differs for the new release."""
    (values,) = terminal.code_blocks(SPLIT_GUIDE, "yaml")
    return values
