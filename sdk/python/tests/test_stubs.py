"""An application's tests answer with stubs. sdk/scenarios has routes with their own responses."""

import subprocess
import sys

import httpx
import pytest
from headwater_client import Headwater, HeadwaterError
from support import GUARD_SECONDS

URL = "http://127.0.0.1:1"
# As from a stub on a real port.
SERVED = {"Date": "Sat, 02 Jan 2027 00:00:00 GMT", "Content-Type": "application/json"}
PROGRAM = """
import httpx
from headwater_client import Headwater, silence_write_warning
{set_up}
with httpx.Client(transport=httpx.MockTransport(lambda _: httpx.Response(201))) as http:
    for _ in range(2):
        with Headwater("{url}", http=http) as client:
            client.stream("demo/a").create()
"""


def stubbed(methods, status, body):
    def handle(request):
        methods.append(request.method)
        return httpx.Response(status, headers=SERVED, content=body)

    return Headwater(URL, retry_for=0, http=httpx.Client(transport=httpx.MockTransport(handle)))


@pytest.mark.parametrize(("status", "body"), [(200, b""), (201, b""), (204, b""), (200, b"{}")])
def test_each_write_is_one_request(status, body):
    methods = []
    with stubbed(methods, status, body) as client:
        client.bucket("demo").create()
        client.bucket("demo").subscription("a").pause()
        client.stream("demo/a").close()
        client.stream("demo/a").delete()
    assert methods == ["PUT", "PATCH", "POST", "DELETE"]


def test_a_raw_request_needs_no_member_but_a_method_needs_its_result():
    with stubbed([], 200, b'{"a":1}') as client:
        for method, path in [("GET", "/demo/a/info"), ("GET", "/demo/a"), ("POST", "/-/links")]:
            assert client.request(method, path).json() == {"a": 1}
        for call in (client.stream("demo/a").link, client.stream("demo/a").head):
            with pytest.raises(HeadwaterError, match="something else has answered"):
                call()


@pytest.mark.parametrize(("set_up", "warnings"), [("", 1), ("silence_write_warning()", 0)])
def test_a_process_warns_at_most_once_even_if_warnings_are_errors(set_up, warnings):
    command = [sys.executable, "-W", "error", "-c", PROGRAM.format(set_up=set_up, url=URL)]
    ran = subprocess.run(command, capture_output=True, text=True, timeout=GUARD_SECONDS, check=True)
    assert ran.stderr.count("writes may be lost") == warnings


def test_a_bare_stub_gets_no_probe_under_strict_writes():
    responses = [httpx.Response(200, json={"ok": True}), httpx.Response(201)]
    http = httpx.Client(transport=httpx.MockTransport(lambda _: responses.pop()))
    with Headwater(URL, strict_writes=True, http=http) as client:
        client.stream("demo/a").create()
        client.stream("demo/a").delete()
    assert responses == []


def test_the_retry_time_of_a_writer_limits_its_probe():
    bodies = []

    def handle(request):
        headers = {**SERVED, "Stream-Next-Offset": "2", "Retry-After": "0"}
        if request.method != "POST":
            return httpx.Response(200, headers=headers, json=[])
        bodies.append(request.content)
        return httpx.Response(200 if request.content else 429, headers=headers, json={})

    http = httpx.Client(transport=httpx.MockTransport(handle))
    with Headwater(URL, strict_writes=True, http=http) as client:
        writer = client.stream("demo/a").writer(retry_for=0)
        writer.append(1)
        with pytest.raises(HeadwaterError, match="something else has answered"):
            writer.flush()
    assert bodies == [b"[1]", b""]
