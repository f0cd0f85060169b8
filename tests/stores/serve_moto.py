"""Serves moto's S3 on a loopback port, one request at a time: serve_moto.py PORT

moto checks If-None-Match and then writes without a lock, so its own server does not fence.
"""

import io
import logging
import sys
import threading

from moto.moto_server.werkzeug_app import create_backend_app
from werkzeug import Request, Response, run_simple

s3 = create_backend_app("s3")
lock = threading.Lock()


@Request.application
def serialised(request: Request) -> Response:
    # A client that stops in the middle of its body must not hold the lock.
    environ = {**request.environ, "wsgi.input": io.BytesIO(request.get_data())}
    with lock:
        return Response.from_app(s3, environ, buffered=True)


if __name__ == "__main__":
    logging.getLogger("werkzeug").setLevel(logging.ERROR)
    run_simple("127.0.0.1", int(sys.argv[1]), serialised, threaded=True)
