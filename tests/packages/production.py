"""The commands of operations.md and the runbook as shell scripts.

Only what a reader has to fill in is replaced: the key, addresses, credentials and file names.
"""

import re
import shlex
import textwrap

from tests.packages.environments import ROOT
from tests.stores import stores

#: A block of commands, or a command in a sentence.
COMMANDS = re.compile(r"^ *```sh\n(.*?)^ *```$|`((?:headwater|systemctl) [^`]+)`", re.M | re.S)
SAVED_KEY = "$(grep -o 'hw_.*' /root/first-key)"
MOUNT_A_DISK = "mkdir -p /backup; mount -t tmpfs tmpfs /backup"
#: Leaves the secret that the runbook redacts, in a stream and in a chat.
LEAK_A_SECRET = """
printf hunter2 > /root/secret
headwater create demo/leak --content-type text/plain --data 'it is hunter2'
headwater create demo/chat-ID --content-type application/json --data '{"text":"hunter2"}'
"""


def script_of(page):
    found = COMMANDS.findall((ROOT / page).read_text())
    script = "\n".join(textwrap.dedent(block or command) for block, command in found)
    return script.replace("Bearer KEY", f"Bearer {SAVED_KEY}")


def operations():
    script = f"{MOUNT_A_DISK}\n{script_of('docs/operations.md')}"
    return script.replace("--label operator", "--label operator > /root/first-key")


def use_the_service(store: stores.Store):
    """Leaves what the runbook looks at: subscriptions, streams without a backup, and a replica."""
    replica = f"{store.url}/production"
    settings = {**store.env, "HEADWATER_REPLICATE": replica}
    lines = shlex.join(f"{name}={value}" for name, value in settings.items())
    return f"""
        headwater create demo/wakes --content-type application/json
        headwater subscription create demo/mail --pattern 'order-*' --wake-stream wakes
        headwater subscription create demo/agents --pattern 'inbox.*' --pool
        headwater create demo/inbox.a --content-type application/json --data '[1,2]'
        headwater backup --data-dir /var/lib/headwater /backup/headwater
        headwater create demo/notes --content-type text/plain --data later
        headwater create demo/numbers --content-type application/json --data '{{"n":1}}'
        printf '%s\\n' {lines} > /etc/headwater/environment
        systemctl restart headwater
        until headwater check; do sleep 0.1; done
        until env {lines} headwater verify {replica}; do sleep 0.1; done
        rm /etc/headwater/environment
    """


def runbook(store: stores.Store):
    script = script_of("docs/runbook.md")
    script = script.replace("streams.example.com", "localhost")
    script = script.replace("s3://acme-streams", store.url)
    script = script.replace("agents --stream NAME", "agents --stream inbox.a --yes")
    script = script.replace(
        "headwater redact demo/STREAM", f"{LEAK_A_SECRET}headwater redact demo/leak"
    )
    script = script.replace("--text-file FILE", "--text-file /root/secret --yes")
    for name, value in store.env.items():
        script = script.replace(f"{name}=…", f"{name}={value}")
    for content in ("later", '"n":1'):
        file = f"$(grep -rl {shlex.quote(content)} /safe/saved/streams)"
        script = script.replace("/safe/saved/streams/FILE", file, 1)
    return script


def in_a_new_terminal(script):
    return f'env -i PATH="$PATH" bash -eux -o pipefail -c {shlex.quote(script)}'
