"""What the programs in this folder do with a client. They get a URL, a token and a stream."""

import sys
import uuid
from operator import add

from headwater_client import Headwater, StateDefinition, write_answer

SUM = StateDefinition(name="sum", version=1, initial=0, fold=add)


def connect(**options):
    return Headwater(sys.argv[1], sys.argv[2], **options)


def new_stream(client):
    stream = client.stream(f"demo/{uuid.uuid4().hex}")
    stream.create()
    return stream


def messages(batches):
    return [message for batch in batches for message in batch.messages]


def use(client, tokens=("a", "b")):
    """Appends while it follows, and writes an answer."""
    stream = new_stream(client)
    batches = stream.follow()
    assert next(batches).messages == []
    stream.append(1)
    with stream.writer() as writer:
        writer.append(2)
    assert stream.state(SUM).update(lambda total: [total]).state == 6
    stream.close()
    assert messages(batches) == [1, 2, 3]
    answer = new_stream(client)
    assert write_answer(answer, tokens) == "complete"
    assert "".join(event.get("text", "") for event in messages(answer.read())) == "ab"


def new_counter(client):
    """A state handle for `count`."""
    return new_stream(client).state(StateDefinition(name="max", version=1, initial=0, fold=max))


def count(counter):
    return counter.update(lambda highest: [highest + 1]).state


def leave_messages_queued(client):
    """The test expects them in its stream after the exit."""
    writer = client.stream(sys.argv[3]).writer()
    for number in range(100):
        writer.append(number)
