"""deploy/helm/restart-pods, with a script in place of kubectl."""

import os
import pathlib
import subprocess
import tempfile
import unittest

from tests.deploy.rendering import GUARD_SECONDS, ROOT

# A pod's name is its role. A deleted pod is absent for one `get`.
KUBECTL = """#!/bin/sh
[ "$1" = --namespace=streams ] || exit 2
shift
case $* in
  "get pods --selector "*instance=prod" --output name") printf '%s\\n' $PODS ;;
  "exec pod/owner -- headwater check") ;;
  "exec pod/standby"*" -- headwater check --role standby") ;;
  exec*) exit 6 ;;
  delete*) echo "$*"; [ "$2" != pod/owner ] || touch absent ;;
  get*) ! rm absent ;;
  wait*) for pod; do :; done; echo "wait $pod"; [ ! -e absent ] && [ "$pod" != "$BROKEN" ] ;;
  *) exit 2 ;;
esac
"""


class RestartPods(unittest.TestCase):
    def restart(self, pods, broken=""):
        folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        (folder / "kubectl").write_text(KUBECTL)
        (folder / "kubectl").chmod(0o755)
        done = subprocess.run(
            [ROOT / "deploy/helm/restart-pods", "prod", "--namespace=streams"],
            env={"PATH": f"{folder}:{os.environ['PATH']}", "PODS": pods, "BROKEN": broken},
            cwd=folder,
            capture_output=True,
            text=True,
            timeout=GUARD_SECONDS,
        )
        return done.returncode, done.stdout.splitlines()

    def test_each_pod_is_ready_before_the_next_restarts_and_the_owner_is_last(self):
        order = ["starting", "standby-a", "standby-b", "owner"]
        steps = [f"{verb} pod/{name}" for name in order for verb in ("delete", "wait")]
        pods = "pod/standby-a pod/owner pod/standby-b pod/starting"
        self.assertEqual(self.restart(pods), (0, steps))

    def test_a_pod_that_stays_unready_ends_the_restart(self):
        ended = self.restart("pod/owner pod/standby", broken="pod/standby")
        self.assertEqual(ended, (1, ["delete pod/standby", "wait pod/standby"]))

    def test_nothing_restarts_without_an_owner(self):
        self.assertEqual(self.restart("pod/standby"), (1, []))
