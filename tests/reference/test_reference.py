"""The API references: that they are complete, that a gap fails, and that the site has them."""

import json
import runpy
import subprocess
import tempfile
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
GENERATORS = {
    "typescript": ["node", "tests/reference/typescript.mjs"],
    "python": [".cache/reference/bin/python", "tests/reference/python.py"],
}


def generate(language, package):
    """The exit code and the output of a generator."""
    with tempfile.TemporaryDirectory() as output:
        command = [*GENERATORS[language], package, output]
        done = subprocess.run(
            command, cwd=ROOT, capture_output=True, text=True, timeout=600, check=False
        )
    return done.returncode, done.stdout + done.stderr


class Packages(unittest.TestCase):
    def test_each_public_member_has_a_comment_and_each_type_can_be_imported(self):
        for language in GENERATORS:
            with self.subTest(language):
                code, output = generate(language, f"sdk/{language}")
                self.assertEqual(code, 0, output)


class Gaps(unittest.TestCase):
    def assert_both_are_found(self, language, files):
        with tempfile.TemporaryDirectory() as package:
            for name, text in files.items():
                Path(package, name).parent.mkdir(parents=True, exist_ok=True)
                Path(package, name).write_text(text)
            code, output = generate(language, package)
        self.assertEqual(code, 1, output)
        self.assertIn("Shop.buy has no doc", output)
        self.assertIn("Hidden", output)

    def test_typescript(self):
        files = {
            "package.json": json.dumps({"name": "shop", "exports": {".": "./dist/index.js"}}),
            "tsconfig.json": json.dumps({"compilerOptions": {"lib": ["es5"]}}),
            "src/index.ts": "interface Hidden {}\nexport class Shop { buy(item: Hidden) {} }",
        }
        self.assert_both_are_found("typescript", files)

    def test_python(self):
        shop = "from ._types import Hidden\nclass Shop:\n  def buy(self, item: Hidden): ..."
        files = {
            "src/headwater_client/__init__.py": shop,
            "src/headwater_client/_types.py": "class Hidden: ...",
        }
        self.assert_both_are_found("python", files)


class Site(unittest.TestCase):
    def test_the_navigation_and_the_manual_link_to_each_reference(self):
        pages = {
            "typescript": ("interfaces/headwater-client.Stream.html", "publishSnapshot"),
            "python": ("headwater_client.html", "publish_snapshot"),
            "rust": ("headwater_client/struct.Stream.html", "publish_snapshot"),
        }
        site = Path(self.enterContext(tempfile.TemporaryDirectory()))
        build = runpy.run_path(str(ROOT / "scripts/site"))["build"]
        self.assertEqual(build(ROOT, list(pages), site), 0)
        for package, (page, method) in pages.items():
            with self.subTest(package):
                self.assertIn(method, (site / "api" / package / page).read_text())
                self.assertNotIn("mdbook", (site / "api" / package / "index.html").read_text())
                for linking in ("toc.html", "docs/clients.html"):
                    self.assertIn(f'api/{package}/index.html"', (site / linking).read_text())


if __name__ == "__main__":
    unittest.main()
