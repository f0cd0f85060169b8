"""The commands and examples of the README."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from server import Server

PACKAGE = Path(__file__).parents[1]
README = (PACKAGE / "README.md").read_text()
# A fixture replaces the trusted certificates later, and pip may need them.
PIP_ENVIRONMENT = {name: text for name, text in os.environ.items() if not name.startswith("GIT_")}


def test_the_examples_print_what_their_comments_show(tmp_path, capsys):
    code = "".join(re.findall(r"^```python\n(.*?)^```$", README, re.M | re.S))
    server = Server(tmp_path / "data")
    code = code.replace("4437", str(server.port))
    try:
        exec(code, {})
    finally:
        server.kill()
    assert capsys.readouterr().out.splitlines() == re.findall(r"print\(.*  # (.*)", code)


def test_installing_from_a_git_url(tmp_path):
    """`./test` has installed it from its path."""
    shutil.copytree(PACKAGE, tmp_path / "sdk/python", ignore=shutil.ignore_patterns(".*"))
    (install,) = re.findall(r'^pip install "git.*', README, re.M)
    script = f"""
        git init -q && git add . && git -c user.name=a -c user.email=a@b commit -qm package
        '{sys.executable}' -m {install} --no-deps --target installed
    """
    environment = {**PIP_ENVIRONMENT, "REPOSITORY": tmp_path.as_uri()}
    subprocess.run(["sh", "-ec", script], cwd=tmp_path, env=environment, check=True)
    assert (tmp_path / "installed/headwater_client/py.typed").exists()
