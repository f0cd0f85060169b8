"""What `./test` needs to pass in the workflow's job on macOS, checked without a Mac."""

import re
import unittest

from tests.deploy.rendering import ROOT

#: A second loopback address, /dev/full, and /proc: directly, by `bench --pid`, or by the methods
#: in crates/server/tests/raw/child.rs.
NEEDS_LINUX = re.compile(
    r'\.connect_from\(|"/dev/full"|"/proc/[s{]|--pid [{P]'
    r"|server\.((settled_)?descriptors|ticks|memory)\(\)"
)
#: A function or constant at the top of a file, with its attributes.
ITEM = re.compile(
    r"^(?P<attributes>(?:#\[.*\n)*)(?:pub\S* )?(?:async )?(?:fn|const) (?P<name>\w+)"
    r"(?P<body>.*\n(?:[ )].*\n|where\n|\{\n)*)",
    re.M,
)


def needing_linux(source):
    """The tests of a file that need Linux, even through its other items."""
    items = list(ITEM.finditer(re.sub(r"\n+", "\n", source)))
    found = [it for it in items if NEEDS_LINUX.search(it["body"])]
    for used in found:
        use = rf"(?<![\w.]){used['name']}" + (r"\b" if used["name"].isupper() else r"\(")
        found += [it for it in items if it not in found and re.search(use, it["body"])]
    return [it for it in found if "test]" in it["attributes"]]


class MacosJob(unittest.TestCase):
    def test_each_rust_test_that_needs_linux_is_ignored_elsewhere(self):
        files = [*ROOT.glob("crates/*/tests/**/*.rs"), *ROOT.glob("sdk/rust/tests/**/*.rs")]
        tests = [test for file in files for test in needing_linux(file.read_text())]
        self.assertTrue(tests)
        unguarded = [it["name"] for it in tests if not re.search("ignore|linux", it["attributes"])]
        self.assertEqual(unguarded, [])
