"""A Django application on the library in the arguments, `gevent` or `eventlet`.

With the argument `late`, it patches after it has used its client.
"""

import importlib
import sys
import warnings
from _thread import get_ident, start_new_thread

warnings.filterwarnings(
    "ignore", r"Monkey-patching ssl|\s*Eventlet is deprecated|DSA is deprecated"
)
green = importlib.import_module(sys.argv[4])


def patch():
    if green.__name__ == "gevent":
        importlib.import_module("gevent.monkey").patch_all()
    else:
        green.monkey_patch()


if "late" not in sys.argv:
    patch()

import asyncio  # noqa: E402
import queue  # noqa: E402
import socket  # noqa: E402

import httpx  # noqa: E402
from headwater_client import Headwater  # noqa: E402
from scenario import connect, count, leave_messages_queued, new_counter, new_stream, use  # noqa: E402

client = connect()
if "late" in sys.argv:
    use(client)
    patch()

# Django needs the patch before its import.
import django.conf  # noqa: E402
import django.db  # noqa: E402

database = {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}
django.conf.settings.configure(DATABASES={"default": database})
django.setup()
main_thread = get_ident()


def query(value):
    """Django refuses a query in the thread of a running event loop."""
    assert get_ident() == main_thread
    with django.db.connection.cursor() as cursor:
        return cursor.execute("select %s", [value]).fetchone()[0]


def view(client):
    use(client, map(query, "ab"))
    return query("done")


async def coroutine():
    use(client)


def result(greenlet):
    return greenlet.get() if green.__name__ == "gevent" else greenlet.wait()


def thread():
    try:
        outcomes.append(use(client))
    except Exception as error:
        outcomes.append(error)


with httpx.Client() as http:
    http.get(f"{sys.argv[1]}/-/readyz")
    own = Headwater(sys.argv[1], lambda: query(sys.argv[2]), cache_token=True, http=http)
    outcomes = []
    start_new_thread(thread, ())
    views = [green.spawn(view, each) for each in (client, client, own)]
    assert list(map(result, views)) == ["done"] * 3
while not outcomes:
    green.sleep(0.01)
assert outcomes == [None], outcomes
asyncio.run(coroutine())

# A greenlet that is killed in `decide` passes its turn on.
counter = new_counter(client)
deciding = queue.Queue()
stuck = green.spawn(counter.update, lambda state: (deciding.put(query(state)), green.sleep(600)))
assert deciding.get() == 0
counting = [green.spawn(count, counter) for _ in range(3)]
stuck.kill()
assert sorted(map(result, counting)) == [1, 2, 3]

# The server is a greenlet of this thread. It runs only if the waiting client lets it.
with socket.create_server(("127.0.0.1", 0)) as listener:
    silent = Headwater(f"http://127.0.0.1:{listener.getsockname()[1]}").stream("demo/a")
    for error in (green.Timeout(), green.getcurrent().GreenletExit()):
        caught = queue.Queue()

        def wait(caught=caught):
            try:
                silent.head()
            except BaseException as raised:
                caught.put(raised)

        waiting = green.spawn(wait)
        with listener.accept()[0] as connection:
            assert connection.recv(1 << 16)
            waiting.kill(error)
            assert caught.get() is error
            assert connection.recv(1) == b""


def append_until_the_exit(stream):
    while True:
        stream.append(1)


for _ in range(3):
    green.spawn(append_until_the_exit, new_stream(client))
leave_messages_queued(client)
