"""What redirects take along. sdk/scenarios tries each write behind them."""

import httpx
import pytest
from headwater_client import Headwater, HeadwaterError

URL = "https://127.0.0.1:1"
OTHER = "https://127.0.0.1:2"


@pytest.fixture
def answering(send_with):
    """Sets the responses to the next requests, and returns the list of these."""

    def install(*responses):
        requests = []

        def handle(_, request):
            requests.append(request)
            return responses[len(requests) - 1]

        send_with(handle)
        return requests

    return install


def redirect(location):
    return httpx.Response(307, headers={"Location": location})


@pytest.mark.parametrize("token", ["secret", "hwl_secret"])
def test_another_origin_gets_no_credential(answering, token):
    requests = answering(redirect(f"{OTHER}/demo/a?token=hwl_secret"), httpx.Response(204))
    with Headwater(URL, token, headers={"X-Api-Key": "secret"}) as client:
        client.stream("demo/a").set_retention_rule("none")
    assert requests[1].headers["Stream-Retention"] == "none"
    assert "secret" not in f"{requests[1].url} {requests[1].headers.raw}"


def test_an_applications_client_stays_on_its_origin(answering):
    requests = answering(redirect("/moved"), redirect(f"{OTHER}/a?token=hwl_secret"))
    with Headwater(URL, http=httpx.Client()) as client, pytest.raises(HeadwaterError) as failure:
        client.stream("demo/a").delete()
    assert str(failure.value).endswith(f"(redirected to {OTHER}/a)")
    assert len(requests) == 2


@pytest.mark.parametrize("location", ["http://127.0.0.1:1/", "ftp://127.0.0.1/", f"{URL}00000/"])
def test_an_insecure_or_invalid_target_is_an_error(answering, location):
    answering(redirect(location))
    with Headwater(URL) as client, pytest.raises(HeadwaterError, match="307"):
        client.stream("demo/a").head()


def test_a_snapshot_that_is_replaced_during_its_redirect_is_not_missing(answering):
    snapshot = httpx.Response(200, headers={"Stream-Next-Offset": "2"}, html="<p>")
    answering(redirect("snapshot/1"), httpx.Response(404), redirect("snapshot/2"), snapshot)
    with Headwater(URL) as client:
        assert client.request("GET", "/demo/a/snapshot").body == b"<p>"
