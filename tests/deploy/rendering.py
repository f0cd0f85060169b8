"""Helm and Compose on the files of deploy/. Neither needs a cluster or an engine for this."""

import json
import os
import pathlib
import re
import shutil
import subprocess
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[2]
CHART, COMPOSE = ROOT / "deploy/helm/headwater", ROOT / "deploy/compose"
HELM, DOCKER_COMPOSE = ROOT / ".cache/deploy/bin/helm", ROOT / ".cache/deploy/bin/docker-compose"
VENV = ROOT / ".venv/bin"
NAMESPACE = "streams"
GUARD_SECONDS = 120


class Refused(AssertionError):
    """A program has failed. The text is its output."""


def need(program):
    """The path of a program. Skips the test without it."""
    found = shutil.which(program, path=os.environ["PATH"] + ":/usr/sbin")
    if not found:
        raise unittest.SkipTest(f"{pathlib.Path(program).name} is not installed")
    return found


def run(program, *arguments, text=""):
    # Compose would prefer the caller's variables to those of .env.
    done = subprocess.run(
        [need(program), *arguments],
        input=text,
        env={},
        capture_output=True,
        text=True,
        timeout=GUARD_SECONDS,
    )
    if done.returncode:
        raise Refused(done.stdout + done.stderr)
    return done


def helm(*arguments, values):
    flags = ["--namespace", NAMESPACE, "--values", "-"]
    return run(HELM, *arguments, CHART, *flags, text=json.dumps(values))


def manifests(values):
    """The objects of the release `headwater`, by kind and name."""
    # The system's Python may lack PyYAML.
    to_json = "import json, sys, yaml; json.dump(list(yaml.safe_load_all(sys.stdin)), sys.stdout)"
    text = helm("template", "headwater", values=values).stdout
    objects = json.loads(run(VENV / "python", "-c", to_json, text=text).stdout)
    return {(it["kind"], it["metadata"]["name"]): it for it in objects if it}


def compose(folder, variables):
    """The project of a copy in `folder`, whose .env is the example with these variables."""
    shutil.copytree(COMPOSE, folder, ignore=shutil.ignore_patterns(".env"), dirs_exist_ok=True)
    lines = [(COMPOSE / "env.example").read_text(), *map("=".join, variables.items())]
    (folder / ".env").write_text("\n".join(lines))
    done = run(DOCKER_COMPOSE, "--project-directory", folder, "config", "--format", "json")
    assert not done.stderr, done.stderr
    return json.loads(done.stdout)


def image():
    """The variables, the program and the arguments of deploy/Dockerfile."""
    text = (ROOT / "deploy/Dockerfile").read_text()
    (program,), arguments = map(json.loads, re.findall(r"^(?:ENTRYPOINT|CMD) (.*)", text, re.M))
    return dict(re.findall(r"^ENV (\w+)=(.*)", text, re.M)), program, arguments


def seconds(duration):
    """The number in `29s` or `1m5s`."""
    minutes, rest = re.fullmatch(r"(?:(\d+)m)?(\d+)s", duration).groups("0")
    return 60 * int(minutes) + int(rest)


def stop_seconds(environment):
    """How long a node with these variables may need to stop."""
    names = ["SHUTDOWN_DELAY", "DRAIN_TIMEOUT", "STORE_TIMEOUT"]
    return sum(seconds(environment[f"HEADWATER_{name}"]) for name in names)
