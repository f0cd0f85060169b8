"""Runs each line of its input as a command on a SharedDocument, and prints the document's text.

    python pycrdt_peer.py URL BUCKET STREAM
"""

import json
import sys

from headwater_client import Headwater, HeadwaterError
from pycrdt import Text
from shared_document import SharedDocument

url, bucket, name = sys.argv[1:]
stream = Headwater(url).bucket(bucket).stream(name, "application/octet-stream")
shared = SharedDocument(stream)

for line in sys.stdin:
    command, *words = line.split()
    try:
        if command == "restart":
            shared = SharedDocument(stream)
        if command in ("restart", "load"):
            shared.load()
        elif command in ("add", "add-and-fail"):
            with shared.edit():
                shared.doc.get("text", type=Text).insert(0, words[0])
                if command == "add-and-fail":
                    raise ValueError
        result = {"text": str(shared.doc.get("text", type=Text))}
    except (HeadwaterError, ValueError) as error:
        result = {"error": getattr(error, "code", "ValueError")}
    print(json.dumps(result), flush=True)
