"""A reader on Python's `requests`. test_stock.py describes its input and output."""

import email
import json
import sys
import time

import requests

STREAM = sys.argv[1]


def bootstrap():
    response = requests.get(f"{STREAM}/bootstrap")
    head = f"Content-Type: {response.headers['Content-Type']}\r\n\r\n"
    parts = email.message_from_bytes(head.encode() + response.content).get_payload()
    snapshot, *messages = [part.get_payload() for part in parts]
    print(f"snapshot {snapshot}\nmessages [{','.join(messages)}]")
    return response.headers["Stream-Next-Offset"]


def catch_up(offset):
    while True:
        response = requests.get(STREAM, {"offset": offset})
        print("messages", response.text)
        offset = response.headers["Stream-Next-Offset"]
        if "Stream-Up-To-Date" in response.headers:
            return offset


def events(offset):
    """The events of one SSE response."""
    try:
        with requests.get(STREAM, {"live": "sse", "offset": offset}, stream=True) as response:
            response.raise_for_status()
            event = {}
            for line in response.iter_lines():
                name, _, value = line.decode().partition(":")
                if line:
                    event[name] = value.removeprefix(" ")
                else:
                    yield event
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
