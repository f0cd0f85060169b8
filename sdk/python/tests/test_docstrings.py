"""The examples in the docstrings."""

import ast
import inspect
import re
from pathlib import Path

import headwater_client
import pytest
from headwater_client.testing import TemporaryServer
from server import BINARY

DOCUMENTED = ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef
EXAMPLES = [
    pytest.param(code, id=f"{file.parent.name}/{file.stem}.{node.name}")
    for file in sorted(Path(headwater_client.__file__).parent.rglob("*.py"))
    for node in ast.walk(ast.parse(file.read_text()))
    if isinstance(node, DOCUMENTED)
    for code in re.findall(r"^```python\n(.*?)^```$", ast.get_docstring(node) or "", re.M | re.S)
]
assert EXAMPLES


@pytest.fixture(scope="module")
def server():
    """Not the shared server, because the examples write to streams with fixed names."""
    with TemporaryServer(auth=True, args=["--bucket", "demo"], binary=BINARY) as server:
        yield server


@pytest.mark.parametrize("code", EXAMPLES)
async def test_an_example_prints_what_it_shows(code, server, client, async_client, name, capsys):
    client.bucket(name).create()
    client.stream(f"{name}/order-1").create()
    client.stream(f"{name}/order-1").append({"amount": 30})
    if re.search(r"\b(async|await) ", code):
        client = async_client
    names = {each: getattr(headwater_client, each) for each in headwater_client.__all__}
    names |= {"url": server.url, "token": server.token, "client": client}
    names |= {"bucket": client.bucket(name), "stream": client.stream(f"{name}/order-1")}
    result = eval(compile(code, "example", "exec", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT), names)
    if inspect.iscoroutine(result):
        await result
    assert capsys.readouterr().out.splitlines() == re.findall(r"print\(.*  # (.*)", code)
