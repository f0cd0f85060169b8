"""The server under strace: start it, attach, ask, and read what it asked of the kernel."""

import http.client
import os
import pathlib
import re
import signal
import subprocess
import tempfile
import threading

from tests.support.server import END_SECONDS, READY_SECONDS, Server


class FailingServer(Server):
    """A server that may end in the middle of a request."""

    def ask(self, method, path, body=None, connection=None):
        """Status and body; None without an answer."""
        try:
            answer = super().ask(method, path, body, connection=connection)
        except (OSError, http.client.HTTPException):
            return None
        return answer.status, answer.body

    def exit_code(self):
        return self.process.wait(END_SECONDS)


def injecting(call, failure):
    """What stands in front of a command so that one of its calls fails; the command keeps its pid."""
    trace = ["-e", f"trace={call}", "-e", f"inject={call}:{failure}"]
    return ["strace", "-D", "-f", "-qq", "-o", "/dev/null", *trace]


class Strace:
    """strace, attached to all threads of a server until it is stopped or the server ends."""

    def __init__(self, server, *arguments):
        self.file = tempfile.NamedTemporaryFile(prefix="headwater-strace-", delete=False)
        command = ["strace", "-f", "-o", self.file.name, *arguments, "-p", str(server.process.pid)]
        self.process = subprocess.Popen(command, stderr=subprocess.PIPE, text=True)
        watchdog = threading.Timer(READY_SECONDS, self.process.kill)
        watchdog.start()
        line = self.process.stderr.readline()
        watchdog.cancel()
        assert "attached" in line, f"strace says: {line!r}"
        # What else it says must not stop it.
        self.reader = threading.Thread(target=self.process.stderr.read, daemon=True)
        self.reader.start()

    def stop(self):
        """Detaches; the calls that were seen."""
        if self.process.poll() is None:
            self.process.send_signal(signal.SIGINT)
        self.process.wait(END_SECONDS)
        self.reader.join()
        self.process.stderr.close()
        self.file.close()
        text = pathlib.Path(self.file.name).read_text(errors="replace")
        os.unlink(self.file.name)
        return calls(text)


class Call:
    """One system call: the lines of the trace at which it began and ended (None: it did not)."""

    def __init__(self, name, began):
        self.name, self.text, self.began, self.ended, self.result = name, "", began, None, None

    def take(self, text, line):
        self.text += text
        found = re.search(r"\)\s+= (-?\d+)[^=]*$", text)
        if found:
            self.ended, self.result = line, int(found[1])

    def descriptor(self):
        """What the first argument stands for, as `-yy` tells it."""
        found = re.match(r"\d+<(.*?)>\s*[,)]", self.text)
        return found[1] if found else None


def calls(text):
    """The calls of a trace, in the order in which they began."""
    found, open_calls = [], {}
    for number, line in enumerate(text.splitlines()):
        pid, _, rest = line.partition(" ")
        rest = rest.lstrip()
        resumed = re.match(r"<\.\.\. (\w+) resumed>", rest)
        if resumed and pid in open_calls:
            open_calls.pop(pid).take(rest[resumed.end() :], number)
            continue
        begun = re.match(r"(\w+)\(", rest)
        if not begun:
            continue
        call = Call(begun[1], number)
        found.append(call)
        if rest.endswith("<unfinished ...>"):
            call.text = rest[begun.end() : -len("<unfinished ...>")]
            open_calls[pid] = call
        else:
            call.take(rest[begun.end() :], number)
    return found
