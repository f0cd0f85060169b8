"""An HTTP proxy in front of an object store that injects faults."""

import contextlib
import http.client
import http.server
import math
import threading

#: Faults besides a status code.
CUT, LOSE_RESPONSE, IGNORE_CONDITION = "cut", "lose the response", "ignore the condition"
DENY, MISSING = "deny access", "no such key"


class Gateway(http.server.ThreadingHTTPServer):
    """`fault(method, path)` decides about each request. `None` passes it on.

    A body above `body_bytes_max` gets 413.
    """

    request_queue_size = 256
    block_on_close = False
    body_bytes_max = math.inf
    #: Further headers of each response to a DELETE.
    delete_headers = ()

    def __init__(self, store):
        super().__init__(("127.0.0.1", 0), _Handler)
        self.store, self.port = store, self.server_address[1]
        self.requests = []
        self.fail_with(None)
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def fail_with(self, fault):
        self.fault = lambda _method, _path: fault

    def close(self):
        self.shutdown()
        self.server_close()


class _Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self):
        # Tests kill their servers.
        with contextlib.suppress(ConnectionError):
            super().handle()

    def relay(self):
        length = int(self.headers.get("Content-Length", 0))
        body = self.rfile.read(length)
        self.server.requests.append((self.command, self.path, self.headers))
        fault = self.server.fault(self.command, self.path) if len(body) == length else CUT
        if length > self.server.body_bytes_max:
            fault = 413
        self.close_connection = fault in (CUT, LOSE_RESPONSE)
        if isinstance(fault, int):
            self.respond(fault, [], b"")
        elif fault == DENY:
            self.respond(403, [], b"<Error><Code>AccessDenied</Code></Error>")
        elif fault == MISSING:
            self.respond(404, [], b"<Error><Code>NoSuchKey</Code></Error>")
        elif fault != CUT:
            store = http.client.HTTPConnection("127.0.0.1", self.server.store.port)
            with contextlib.closing(store):
                store.request(self.command, self.path, body or None, dict(self.headers))
                response = store.getresponse()
                if fault == IGNORE_CONDITION and response.status == 412:
                    # The condition is signed, so it cannot be removed from the request.
                    self.server.store.send("PUT", self.path, body)
                    self.respond(200, [("ETag", '"replaced"')], b"")
                elif fault != LOSE_RESPONSE:
                    more = self.server.delete_headers if self.command == "DELETE" else ()
                    self.respond(response.status, [*response.getheaders(), *more], response.read())

    def respond(self, status, headers, body):
        self.send_response_only(status)
        for name, value in headers:
            if name.lower() not in ("connection", "content-length", "transfer-encoding"):
                self.send_header(name, value)
        self.send_header("Content-Length", len(body))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_PUT = do_DELETE = relay
