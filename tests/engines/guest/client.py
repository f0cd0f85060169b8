"""A connection to the server that the arguments `URL KEY` of the program name."""

import http.client
import sys
import urllib.parse

CONNECT_SECONDS = 5
#: Longer than --sse-keep-alive and --store-timeout.
ANSWER_SECONDS = 30
FAILURES = (OSError, http.client.HTTPException)


class Refused(http.client.HTTPException):
    """The response has an error status."""


class Connection(http.client.HTTPConnection):
    def __init__(self):
        super().__init__(urllib.parse.urlsplit(sys.argv[1]).netloc, timeout=CONNECT_SECONDS)

    def connect(self):
        super().connect()
        self.sock.settimeout(ANSWER_SECONDS)

    def ask(self, method, path, body=None, headers=None):
        usual = {"Authorization": f"Bearer {sys.argv[2]}", "Content-Type": "application/json"}
        self.request(method, path, body, usual | (headers or {}))
        response = self.getresponse()
        if response.status >= 300:
            raise Refused(response.status, response.read())
        return response
