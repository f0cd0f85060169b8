"""A server whose certificate no authority has signed."""

import os
import re
import subprocess

import pytest
from headwater_client import AsyncHeadwater, Headwater, HeadwaterError


@pytest.fixture
def url(tmp_path):
    command = [os.environ["HEADWATER_BINARY"], "dev", "--tls", "--listen", "127.0.0.1:0"]
    command += ["--data-dir", tmp_path / "data"]
    with subprocess.Popen(command, cwd=tmp_path, stdout=subprocess.PIPE, text=True) as server:
        yield re.search(r"https://\S+", server.stdout.readline())[0]
        server.kill()


async def test_a_follower_fails_at_an_untrusted_certificate(url):
    async with AsyncHeadwater(url) as client:
        with pytest.raises(HeadwaterError, match="certificate"):
            await anext(client.stream("demo/a").follow())
    with Headwater(url) as client, pytest.raises(HeadwaterError, match="certificate"):
        next(client.stream("demo/a").follow())
