"""The commands of the pages for operators and of the command line, typed as they stand there.

tests/packages runs all those of operations.md and the runbook, on a new system.
"""

import json
import re
import shlex
import signal
import unittest

from tests.docs.terminal import PATIENCE_SECONDS, Terminal, block, set_up
from tests.support.server import files


def setUpModule():
    set_up()


class Operator(Terminal):
    def test_no_block_is_forgotten(self):
        self.assert_all_blocks_are("docs/access.md", ["headwater key create"])
        self.assert_all_blocks_are("docs/users.md", ["headwater serve"])  # test_access.py
        with_a_store = ["headwater cluster status", "headwater restore $STORE"]  # tests/cluster
        self.assert_all_blocks_are("docs/recovery.md", [
            "headwater backup", *with_a_store, "headwater serve --paused", "headwater go-live",
            "headwater delete"])  # test_scope_streams.py
        self.assert_all_blocks_are("docs/audit-log.md", ["headwater audit"])
        self.assert_all_blocks_are("docs/erasure.md", ["headwater create", "headwater redact"])
        self.assert_all_blocks_are("docs/stores.md", ["openssl req"])
        self.assert_all_blocks_are("docs/limits.md", ["headwater limits set"])
        self.assert_all_blocks_are("docs/metrics.md", ["OTEL_"])
        self.assert_all_blocks_are("docs/cli.md", [
            "headwater dev", "headwater create demo/events", "headwater create demo/build", "echo ",
            "headwater bucket create", "headwater purge", "headwater changes",
            "headwater subscription create", "headwater import", "headwater generate",
            "headwater bench append"])

    def test_the_certificate_for_a_store_names_its_host(self):
        self.type(*block("docs/stores.md", "openssl req"))
        self.type("openssl verify -CAfile cert.pem -verify_hostname store.example cert.pem")

    def test_putting_back_what_was_saved(self):
        serve = "headwater dev --data-dir /var/lib/headwater"
        server = self.leave_open(serve, "listening on")
        self.type("headwater create demo/hello --content-type text/plain --data hi")
        number = 12345678901234567890123
        self.type(
            f"headwater create demo/old --content-type application/json --data '[1,{number}]'")
        (self.home / "backup").mkdir()
        for command in block("docs/recovery.md", "headwater backup"):
            self.type(command)
        self.assertTrue((self.home / "var/lib/headwater.new/MANIFEST").is_file())
        self.assertEqual(self.type("headwater read demo/hello-before"), "hi")

        trial, read = block("docs/recovery.md", "headwater serve --paused")
        paused = self.leave_open(trial, "listening on")
        self.assertEqual(self.type(read), "hi")
        self.stop(paused)
        self.type(*block("docs/recovery.md", "headwater go-live"))
        self.assertFalse((self.home / "var/lib/headwater.new/RESTORED").exists())

        self.stop(server)
        self.type("headwater inspect export /var/lib/headwater /tmp/saved")
        index = json.loads((self.home / "tmp/saved/index.json").read_text())
        self.leave_open(serve, "listening on")
        _, text, _, json_lines = block("docs/runbook.md", "headwater create")
        kinds = [("demo/hello", "text/plain"), ("demo/old", "application/json")]
        for command, (name, content_type) in zip((text, json_lines), kinds, strict=True):
            (new,) = re.findall(r"headwater append ([\w/]+)", command)
            (file,) = [entry["file"] for entry in index if entry["stream"] == name]
            self.type(f"headwater create {new} --content-type {content_type}")
            self.pipe(command.replace("/safe/saved/streams/FILE", f"/tmp/saved/{file}"))
            self.assertEqual(self.type(f"headwater read {new}"),
                             self.type(f"headwater read {name}"))

    def test_who_may_do_what(self):
        operator, serve, export, app = block("docs/access.md", "headwater key create")
        token = self.token(operator)
        self.leave_open(serve, "listening on")
        name, value = export.removeprefix("export ").split("=", 1)
        self.environment[name] = value.strip('"').replace("hw_…", token)
        self.environment[name] = "Bearer " + self.token(app)
        self.type("headwater create demo/hello --data hi")
        self.assertEqual(self.type("headwater read demo/hello"), "hi")

    def test_the_command_line(self):
        serve, create, append, read, tail = block("docs/cli.md", "headwater dev")
        self.leave_open(serve, "listening on")
        self.type(create)
        self.type(append)
        self.assertEqual(self.type(read), "hello")
        live = self.leave_open(tail, "hello")
        live.send_signal(signal.SIGINT)
        self.assertEqual(live.wait(timeout=PATIENCE_SECONDS), 130)

        *commands, listing = block("docs/cli.md", "headwater create demo/events")
        printed = [self.pipe(command) for command in commands]
        self.assertIn('{"n":2}\n', printed)
        streams = [json.loads(line)["stream_id"] for line in self.type(listing).splitlines()]
        self.assertEqual(streams, ["events", "hello", "what-if"])

        create, job, last_line = block("docs/cli.md", "headwater create demo/build")
        self.type(create)
        self.pipe(job)
        self.assertEqual(self.type(last_line), "50%")

        put, get, retain, bootstrap = block("docs/cli.md", "echo ")
        self.pipe(put)
        self.assertEqual(self.type(get), '{"n":2}\n')
        self.type(retain)
        parts = [json.loads(line)["part"] for line in self.type(bootstrap).splitlines()]
        self.assertEqual(parts, ["head", "snapshot"])

        for command in block("docs/cli.md", "headwater bench append"):
            self.type(command)

    def test_retention_rules(self):
        self.leave_open("headwater dev", "listening on")
        head = self.type_block("headwater bucket create")
        self.assertIn("retention_rule\tmax-age=30d, max-bytes=1GiB\n", head)

    def test_limits_and_usage(self):
        self.leave_open("headwater dev", "listening on")
        _, limits, usage, _ = map(self.type, block("docs/limits.md", "headwater limits set"))
        self.assertIn("max_streams\t1000\t-\n", limits)
        self.assertIn('"appended_bytes":0', usage)

    def test_erasure(self):
        self.leave_open("headwater dev", "listening on")
        self.type("headwater create demo/events")
        self.type("headwater delete demo/events --yes")
        _, status = map(self.type, block("docs/cli.md", "headwater purge"))
        self.assertIn("oldest_deletion_age_ms\t-\n", status)

    def test_a_redaction_and_a_purge_leave_the_secret_in_no_file(self):
        self.leave_open("headwater dev", "listening on")
        create, save, redact, read, purge, remove = block("docs/erasure.md", "headwater create")
        self.type(create)
        self.assertTrue(any(b"It is hunt" in content for _, content in files(self.work)))
        *_, printed = map(self.type, [save, redact, read])
        self.assertEqual(json.loads(printed), [{"text": "It is xxxx"}, {"text": "xxx."}])

        chat = ["demo/chat-7", "demo/answer-7.a"]
        for stream in chat:
            self.type(f"headwater create {stream} --content-type text/plain --data hunter2")
        self.type(*block("docs/erasure.md", "headwater redact"))
        self.assertEqual([self.type(f"headwater read {it}") for it in chat], 2 * ["xxxxxxx"])
        self.type(purge)
        self.type(remove)
        self.assertEqual([name for name, content in files(self.work) if b"hunt" in content], [])

    def test_the_audit_log_shows_a_deletion(self):
        self.leave_open("headwater dev", "listening on")
        self.type("headwater create demo/hello")
        self.type("headwater delete demo/hello --yes")
        for command in block("docs/audit-log.md", "headwater audit"):
            self.assertIn("delete_stream", self.type(command))

    def test_changes(self):
        self.leave_open("headwater dev", "listening on")
        self.type("headwater create demo/events")
        once, follow = block("docs/cli.md", "headwater changes")
        self.assertRegex(self.type(once), "^events\tOpen\t")
        live = self.leave_open(follow, '{"next":')
        self.type("headwater delete demo/events --yes")
        self.see(live, '"status":"Deleted"')

    def test_a_worker_of_a_subscription(self):
        self.leave_open("headwater dev", "listening on")
        cursors = self.type_block("headwater subscription create")
        self.assertEqual(cursors, f"order-7\tglob\t{4:020}\t{4:020}\tfalse\t-\t-\t-\t-\n")

    def test_import_and_export(self):
        self.leave_open("headwater dev", "listening on")
        self.type("headwater create demo/hello --data hi")
        self.type_block("headwater import")
        self.assertEqual((self.work / "saved/streams/hello.bin").read_text(), "hi")

    def test_completions_and_man_page(self):
        self.type_block("headwater generate")
        self.assertIn("_headwater", self.pipe("source headwater.bash; complete -p headwater"))
        self.assertIn("\n.TH HEADWATER 1 ", (self.work / "headwater.1").read_text())

    def test_putting_exported_data_back(self):
        self.leave_open("headwater dev", "listening on")
        self.type("headwater create demo/text --content-type text/plain")
        self.type("headwater create demo/events --content-type application/json")
        (self.work / "streams").mkdir()
        _, text, _, json_lines = block("docs/runbook.md", "headwater create")
        for command, stored, stream, read in [
            (text, "some text", "demo/text", "some text"),
            (json_lines, '{"n":1},2,', "demo/events", '{"n":1}\n2\n'),
        ]:
            (self.work / "streams/FILE").write_text(stored)
            self.pipe(command.replace("/safe/saved/", ""))
            form = "--json" if stream == "demo/events" else ""
            self.assertEqual(self.type(f"headwater read {stream} {form}"), read)

    def test_serving_with_the_variables_of_traces(self):
        (serve,) = block("docs/metrics.md", "OTEL_")
        self.leave_open(f"env {serve}", "listening on")

    def type_block(self, first):
        """Types a block of the page on the command line; what its last command prints."""
        *_, last = map(self.type, block("docs/cli.md", first))
        return last

    def pipe(self, command):
        """As `type`, for more than one program."""
        return self.type(f"bash -c {shlex.quote(command)}")


if __name__ == "__main__":
    unittest.main()
