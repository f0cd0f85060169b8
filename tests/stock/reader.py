"""A reader on Python's `requests`. test_stock.py describes its input and output."""

import email
import json
import sys
import time

import requests

STREAM = sys.argv[1]


def get(suffix="", stream=False, **query):
    """Raises after a failure that a retry can cure, and ends the program after a refusal."""
    response = requests.get(STREAM + suffix, query, stream=stream)
    if response.status_code // 100 == 4 and response.status_code not in (408, 429):
        sys.exit(f"{response.status_code}: {response.text}")
    response.raise_for_status()
    return response


def bootstrap():
    response = get("/bootstrap")
    head = f"Content-Type: {response.headers['Content-Type']}\r\n\r\n"
    parts = email.message_from_bytes(head.encode() + response.content).get_payload()
    snapshot, *messages = [part.get_payload() for part in parts]
    print(f"snapshot {snapshot}\nmessages [{','.join(messages)}]")
    return response.headers["Stream-Next-Offset"]


def catch_up(offset):
    while True:
        response = get(offset=offset)
        print("messages", response.text)
        offset = response.headers["Stream-Next-Offset"]
        if "Stream-Up-To-Date" in response.headers:
            return offset


def events(offset):
    """The events of one SSE response."""
    try:
        with get(live="sse", offset=offset, stream=True) as response:
            fields = {}
            for line in response.iter_lines():
                name, _, value = line.decode().partition(":")
                if line:
                    fields.setdefault(name, []).append(value.removeprefix(" "))
                else:
                    yield {name: "\n".join(lines) for name, lines in fields.items()}
                    fields = {}
    except requests.RequestException as error:
        print(error, file=sys.stderr)


def follow(offset):
    while True:
        for event in events(offset):
            offset = event["id"]
            if event["event"] == "data":
                print("messages", event["data"])
            elif json.loads(event["data"]).get("streamClosed"):
                return
        time.sleep(0.2)


if __name__ == "__main__":
    position = bootstrap()
    input("paused\n")
    position = catch_up(position)
    input("paused\n")
    follow(position)
