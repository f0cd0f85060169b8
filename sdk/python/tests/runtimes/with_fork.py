"""Workers are forked from a process that follows a stream and has queued messages.

With the argument `gevent`, that process is patched. With `gevent-in-worker`, only the workers are,
as by `gunicorn --preload -k gevent`.
"""

import sys

from gevent import monkey

if "gevent" in sys.argv:
    monkey.patch_all()

import multiprocessing
import warnings

from scenario import connect, count, leave_messages_queued, messages, new_counter, new_stream, use

warnings.filterwarnings("ignore", "Monkey-patching ssl|This process .* is multi-threaded")


def work(is_last):
    if "gevent-in-worker" in sys.argv:
        monkey.patch_all()
    use(client)
    count(counter)
    assert messages(batches) == ["queued"]
    if is_last:
        leave_messages_queued(client)


client = connect()
counter = new_counter(client)
count(counter)
stream = new_stream(client)
batches = stream.follow()
for number in range(2):
    stream.append(number)
    while not next(batches).messages:
        pass
writer = stream.writer()
writer.append("queued")
fork = multiprocessing.get_context("fork")
workers = [fork.Process(target=work, args=[is_last]) for is_last in (False, True)]
for worker in workers:
    worker.start()
writer.flush()
stream.close()
assert messages(batches) == ["queued"]
for worker in workers:
    worker.join()
    assert worker.exitcode == 0
assert count(counter) == 4
