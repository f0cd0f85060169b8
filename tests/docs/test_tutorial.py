"""The tutorial, from its first line to its last: in one shell, and in two windows of Chromium."""

import os
import pty
import re
import select
import signal
import subprocess
import tty
import unittest

from tests.browsers.browsers import Chromium
from tests.docs.terminal import BINARY, PATIENCE_SECONDS, ROOT, Terminal, set_up
from tests.support.server import assert_no_panic, eventually, missing

TUTORIAL = (ROOT / "docs/tutorial.md").read_text()
#: What the page tells its reader, each with the method that does it.
INSTRUCTIONS = {
    r"```sh\n([^`]*)```(?:\n\n(?:[^\n]+\n\n)?```text\n([^`]*)```)?": "run_commands",
    r"Save this as `(\S+)`:\n\n```html\n(.*?)^```": "save",
    r"In `(\S+)`, replace the line `([^`]+)` with this code:\n\n```js\n(.*?)^```": "replace_line",
    r"In `(\S+)`, add this line above `([^`]+)`:\n\n```html\n(.*?)^```": "add_line",
    r"open <(\S+/console/\S+)>": "open_console",
    r"Open <(\S+)> in two windows": "open_url",
    r"open the file `(\S+)` itself in one window": "open_file",
    r"Reload both windows": "reload",
    r"[Cc]lick \*(\w+)\*": "click",
    r"Paste the token into the field": "paste_token",
    r"page shows \*\*(.*?)\*\*": "expect_in_one_window",
    r"show \*\*(.*?)\*\*": "expect_in_both_windows",
}
#: The shell prints this after each block of commands.
DONE = "(done)\n"
VISIBLE = """const shown = [...document.querySelectorAll("button, p")]
return shown.map((element) => element.textContent).join(" ")"""


def setUpModule():
    set_up()


def instructions():
    """Each match of `INSTRUCTIONS` with its method, in the order of the page."""
    found = [(match, method) for pattern, method in INSTRUCTIONS.items()
             for match in re.finditer(pattern, TUTORIAL, re.M | re.S)]
    return sorted(found, key=lambda instruction: instruction[0].start())


class Tutorial(Terminal):
    def test_no_block_and_no_result_is_forgotten(self):
        covered = "".join(match[0] for match, _ in instructions())
        for mark in ("```", "**"):
            self.assertEqual(covered.count(mark), TUTORIAL.count(mark), mark)

    def test_each_step_shows_what_it_says(self):
        if lacks := missing(*Chromium.needs):
            self.skipTest(f"not installed: {lacks}")
        self.start_shell()
        self.start_browser()
        for match, method in instructions():
            try:
                getattr(self, method)(*match.groups())
            except AssertionError as error:
                error.add_note(f"at line {TUTORIAL.count(chr(10), 0, match.start()) + 1}")
                raise
        self.assertEqual(self.run_in_shell("wait $!; echo $?\n"), "0\n")

    def start_shell(self):
        """In a clone whose build is done. Only the tutorial puts the server on the path."""
        (self.home / "bin/headwater").unlink()
        built = self.work / "target/trial/headwater"
        built.parent.mkdir(parents=True)
        built.symlink_to(BINARY.resolve())
        self.folder = self.home / "poll"
        # The commands print other text into a pipe than on a terminal.
        self.screen, output = pty.openpty()
        tty.setraw(output)
        self.addCleanup(os.close, self.screen)
        self.addCleanup(os.close, output)
        self.printed = ""
        self.shell = self.enterContext(subprocess.Popen(
            ["bash"], cwd=self.work, env={**self.environment, "NO_COLOR": "1"}, text=True,
            stdin=subprocess.PIPE, stdout=output, stderr=output, start_new_session=True))
        self.addCleanup(os.killpg, self.shell.pid, signal.SIGKILL)
        self.run_in_shell("trap 'echo failed: $BASH_COMMAND' ERR\n")

    def start_browser(self):
        self.browser = Chromium()
        self.addCleanup(self.browser.quit)
        opened = [self.browser.ask("POST", "/window/new", {"type": "window"}) for _ in range(2)]
        self.windows = [window["handle"] for window in opened]

    def each_window(self):
        """Ends in the first window, which is the one that the reader uses."""
        for handle in reversed(self.windows):
            self.browser.ask("POST", "/window", {"handle": handle})
            yield

    def read_until(self, end):
        text = ""
        while end not in text:
            self.assertTrue(select.select([self.screen], [], [], PATIENCE_SECONDS)[0], text)
            text += os.read(self.screen, 65536).decode()
        return text

    def run_in_shell(self, commands):
        self.shell.stdin.write(f"{commands}echo '{DONE.strip()}'\n")
        self.shell.stdin.flush()
        return self.read_until(DONE).replace(DONE, "")

    def run_commands(self, commands, shown):
        if (log := self.folder / "server.log").exists():
            assert_no_panic(log.read_text())
        commands = commands.replace("cargo run --profile trial --", "target/trial/headwater")
        if commands.startswith("kill -9"):
            # Otherwise Bash would report the job's end among the output of a later command.
            commands = f"{{ {commands}wait $! || true; }} 2> /dev/null\n"
        printed = self.run_in_shell(commands)
        if commands.endswith("&\n") and not printed:
            printed = self.read_until("\n")
        pattern = re.escape(shown or "").replace("…", ".+")
        self.assertRegex(printed, re.compile(rf"\A{pattern}\Z", re.S))
        self.printed += printed

    def save(self, file, code):
        (self.folder / file).write_text(code)

    def replace_line(self, file, line, code):
        text = (self.folder / file).read_text()
        self.assertEqual(text.count(f"{line}\n"), 1)
        self.save(file, text.replace(f"{line}\n", code))

    def add_line(self, file, below, code):
        self.replace_line(file, below, f"{code}{below}\n")

    def open_url(self, url):
        for _ in self.each_window():
            self.browser.open(url)

    def open_console(self, url):
        def shows(drink):
            return drink in self.browser.run("return document.body.innerText")

        self.browser.open(url)
        eventually("the votes in the console", PATIENCE_SECONDS, lambda: shows("coffee"))

    def open_file(self, file):
        self.browser.open((self.folder / file).as_uri())

    def reload(self):
        for _ in self.each_window():
            self.browser.reload()

    def use_element(self, xpath, action, given=None):
        found = self.browser.ask("POST", "/element", {"using": "xpath", "value": xpath})
        (element,) = found.values()
        self.browser.ask("POST", f"/element/{element}/{action}", given)

    def click(self, label):
        self.use_element(f"//button[starts-with(., '{label}')]", "click")

    def paste_token(self):
        (token,) = re.findall(r"hw_\S+", self.printed)
        self.use_element("//input", "value", {"text": token})

    def expect_in_one_window(self, text):
        eventually(text, PATIENCE_SECONDS, lambda: self.browser.run(VISIBLE) == text)

    def expect_in_both_windows(self, text):
        for _ in self.each_window():
            self.expect_in_one_window(text)


if __name__ == "__main__":
    unittest.main()
