"""A web application with a client at module level. test_wsgi.py sets its variables."""

import logging
import os

from headwater_client import Headwater

orders = Headwater(os.environ["STREAM_URL"]).stream("demo/orders")
writer = orders.writer()
if os.environ["WRITES_AT_IMPORT"]:
    orders.append("appended at the import")
    writer.append("queued at the import")
    writer.flush()


class Shipper(logging.Handler):
    def emit(self, record):
        if record.name == "shop":
            orders.append(record.msg)


logging.basicConfig(level=logging.DEBUG, handlers=[Shipper()])


def application(environ, start):
    name = environ["PATH_INFO"][1:]
    logging.getLogger("shop").info(f"logged {name}")
    orders.append(f"appended {name}")
    writer.append(f"queued {name}")
    start("200 OK", [])
    return [str(os.getpid()).encode()]
