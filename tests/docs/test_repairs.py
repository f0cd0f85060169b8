"""The guide "Repairs", in its order, and what it says that programs notice."""

import json
import re
import shlex

from tests.docs.terminal import Terminal, blocks, code_blocks, set_up
from tests.support.server import files

PAGE = "docs/guides/repairs.md"
URL = "http://127.0.0.1:4437/demo/account"
(START, APPEND_BAD, READ_BAD, PUBLISH_BAD, PUBLISH_RIGHT, DISCARD, FOLD_BACKUP, DELETE, RESTORE,
 KEEP_ROLLBACK, NOTE_SECRET, PURGE, COPY_CLEAN, REPLACE, STORE_KEYS,
 QUERY) = blocks(PAGE)  # fmt: skip
SKIP_EVENT, RAISE_VERSION, OMIT_SECRET, MIGRATE = code_blocks(PAGE, "js")
(FOLD_ERROR,) = code_blocks(PAGE, "text")
#: A program that nobody has stopped. It publishes the secret, and goes on after the repair.
FORGOTTEN_PROGRAM = """
import { Headwater } from "headwater-client"

const stream = new Headwater("http://127.0.0.1:4437").bucket("demo").stream("notes")
const fold = (all, { note }) => (note ? [...all, note] : all)
const handle = stream.state({ name: "notes", version: 1, initial: [], fold }, { snapshotEvery: 1 })
await handle.load()
await import("./repair.mjs")
for (const note of "abc")
  await handle.update(() => [{ note }]).catch(({ code }) => console.log(code))
"""
PAY = START[1]
CARD = "4111111111111111"


def setUpModule():
    set_up()


class Repairs(Terminal):
    def setUp(self):
        super().setUp()
        self.use_python_packages()
        self.use_typescript_package()
        self.leave_open("headwater dev", "listening on")
        self.follow(START)

    def follow(self, *steps):
        script = "\n".join(command for step in steps for command in step)
        return self.type(f"bash -eo pipefail -c {shlex.quote(script)}")

    def assert_prints_its_comment(self, code):
        (self.work / "repair.mjs").write_text(code)
        self.assertEqual(self.type("node repair.mjs"), re.search(r"\) // (.*\n)", code)[1])

    def head(self):
        return json.loads(self.type("headwater head demo/account --json"))

    def snapshot(self):
        return json.loads(self.type("headwater snapshot get demo/account"))

    def is_retry_stored(self):
        before = self.head()["record_next"]
        self.type(PAY)
        return self.head()["record_next"] > before

    def status_at(self, head):
        query = f"offset={head['next_offset']}&incarnation={head['incarnation']}"
        return self.ask(f"curl -i '{URL}?{query}'")[0]

    def has_secret(self, secret=CARD):
        return any(secret.encode() in content for _, content in files(self.work))

    def test_the_recipes_work_in_their_order(self):
        self.follow(APPEND_BAD)
        with self.assertRaisesRegex(AssertionError, re.escape(FOLD_ERROR)):
            self.assert_prints_its_comment(re.sub(r"  if .*\n", "", SKIP_EVENT))
        self.assertEqual(json.loads(self.follow(READ_BAD)), [{"title": "Milk"}])
        self.assert_prints_its_comment(SKIP_EVENT)

        saved = self.head()
        self.follow(PUBLISH_BAD)
        self.assert_prints_its_comment(RAISE_VERSION)
        self.follow(PUBLISH_RIGHT)
        self.assertEqual((self.snapshot(), self.status_at(saved)), (20, 200))

        self.follow(DISCARD)
        self.assertEqual(self.snapshot(), 999)
        self.assertRegex(self.follow(FOLD_BACKUP), r'(?s)"record_next":4.*"record_first":4.*-80')
        self.assert_prints_its_comment(RAISE_VERSION)
        self.assertFalse(self.is_retry_stored())

        self.follow(DELETE, RESTORE)
        self.assertEqual(self.status_at(saved), 409)
        self.assertFalse(self.is_retry_stored())

        self.follow(NOTE_SECRET)
        self.assert_prints_its_comment(OMIT_SECRET)
        self.follow(PURGE)
        self.assertFalse(self.has_secret("swordfish"))

        events = self.type("headwater read demo/account")
        self.assertTrue(self.has_secret())
        with self.assertRaisesRegex(AssertionError, "not inside one JSON string"):
            self.type(f"headwater redact demo/account --text-file - --yes <<<{CARD}")
        self.follow(COPY_CLEAN, REPLACE)
        self.assertFalse(self.has_secret())
        cleaned = self.type("headwater read demo/account")
        self.assertEqual(cleaned, events.replace(CARD, "0"))
        self.follow(STORE_KEYS)
        self.assertFalse(self.is_retry_stored())

        self.assert_prints_its_comment(MIGRATE)
        (row,) = re.findall(r"account\W+(\d+)\W+\d{4}-\d\d-\d\d .*(-80)", self.follow(QUERY))
        self.assertEqual(row, ("1", "-80"))

    def test_a_running_handle_does_not_publish_the_secret_again(self):
        self.follow(NOTE_SECRET, START[2:])
        self.assertTrue(self.has_secret("swordfish"))
        (self.work / "repair.mjs").write_text(OMIT_SECRET)
        (self.work / "forgotten.mjs").write_text(FORGOTTEN_PROGRAM)
        self.assertIn("OFFSET_TRIMMED", self.type("node forgotten.mjs"))
        self.assertIn('["My password is removed"]', self.follow(PURGE))
        self.assertFalse(self.has_secret("swordfish"))

    def test_the_clean_copy_is_on_the_server_before_the_stream_is_deleted(self):
        events = self.type("headwater read demo/account")
        self.follow(COPY_CLEAN)
        self.assertEqual(self.type("headwater read demo/account"), events)
        # The repair is interrupted after the delete, and its files are lost.
        self.follow(REPLACE[:1], ["rm -r saved clean.ndjson backup"], REPLACE[1:2])
        cleaned = self.type("headwater read demo/account")
        self.assertEqual(cleaned, events.replace(CARD, "0"))

    def test_the_example_of_the_reference_can_run_twice(self):
        for code in 2 * code_blocks("docs/reference/state.md", "js"):
            self.assert_prints_its_comment(code)

    def test_a_restore_keeps_offsets_and_keys(self):
        before = self.head()
        self.follow(DELETE, RESTORE)
        self.assertEqual(self.head()["next_offset"], before["next_offset"])
        self.assertFalse(self.is_retry_stored())

    def test_a_rollback_is_kept_unless_the_bucket_is_restored_over_it(self):
        older = self.head()["next_offset"]
        backup = "headwater backup --data-dir headwater-data backup"
        self.follow(["mv backup older", "headwater append demo/account 1", backup], DELETE)
        self.type("headwater restore-stream older demo/account")
        self.assertIn("account", self.follow(KEEP_ROLLBACK))
        self.assertEqual(self.head()["next_offset"], older)
        notes = self.type("headwater restore-stream backup demo 2>&1")
        self.assertIn("demo/account existed", notes)
        self.assertGreater(self.head()["next_offset"], older)

    def test_a_higher_version_replaces_the_snapshot_after_the_next_event(self):
        self.follow(PUBLISH_BAD, PUBLISH_RIGHT[:1])
        self.assert_prints_its_comment(RAISE_VERSION)
        self.assertEqual(self.snapshot(), 20)

    def test_without_history_migrate_converts_and_a_purge_removes_the_secret(self):
        self.follow(PUBLISH_RIGHT, DISCARD, FOLD_BACKUP, ["rm -r backup", "headwater purge"])
        self.assertFalse(self.has_secret())
        self.assertFalse(self.is_retry_stored())
        self.assert_prints_its_comment(MIGRATE)
        self.assertEqual(self.snapshot(), {"EUR": 20, "USD": 5})
        with self.assertRaisesRegex(AssertionError, "OFFSET_TRIMMED"):
            self.assert_prints_its_comment(RAISE_VERSION)
