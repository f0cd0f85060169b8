"""The pages name fixed ports, so each test gets a new network, in which no port is taken."""

import pytest

from tests.docs.terminal import set_up


@pytest.fixture(autouse=True)
def new_network(request):
    shares_its_class = request.node.get_closest_marker("xdist_group")
    if hasattr(request.module, "setUpModule") and not shares_its_class:
        set_up()
