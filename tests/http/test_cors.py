"""Requests that a browser sends for the page of another site."""

from __future__ import annotations

import pytest

from klamm.http.cors import OriginPolicy
from klamm.http.message import Request, Response

BROWSER = {"user-agent": "Mozilla/5.0"}


@pytest.mark.parametrize(
    ("headers", "peer", "status"),
    [
        ({"host": "127.0.0.1:8082"}, "127.0.0.1", 200),
        ({"host": "klamm.default.svc:8082", "user-agent": "curl/8"}, "127.0.0.1", 200),
        ({"host": "LOCALHOST:8082", "origin": "http://localhost:8082", **BROWSER}, "127.0.0.1", 200),
        ({"host": "klamm:8082", "x-forwarded-host": "ui.example", "origin": "https://ui.example"}, "10.0.0.2", 200),
        ({"host": "broker.example:8082", **BROWSER}, "10.0.0.2", 200),
        ({"host": "[::1]:8082", **BROWSER}, "::1", 200),
        ({"host": "127.0.0.1:8082", "origin": "http://other.example"}, "127.0.0.1", 403),
        ({"host": "127.0.0.1:8082", "origin": "http://127.0.0.1:3000"}, "127.0.0.1", 403),
        ({"host": "127.0.0.1:8082", "origin": "null"}, "127.0.0.1", 403),
        ({"host": "127.0.0.1:8082", "origin": "http://[::1"}, "127.0.0.1", 403),
        ({"host": "[::1", **BROWSER}, "::1", 200),
        ({"host": "rebound.example:8082", **BROWSER}, "127.0.0.1", 403),
    ],
)
def test_sites(headers: dict[str, str], peer: str, status: int) -> None:
    response = OriginPolicy()(Request("GET", "/", headers=headers, peer=peer), lambda _: Response(200))
    assert isinstance(response, Response)
    assert response.status == status


SITES = OriginPolicy(
    ["HTTP://Localhost:3000/", "https://app.example:443", "http://bücher.example"], ["kafka", "UI.example."]
)


def respond(method: str = "GET", **headers: str) -> Response:
    sent = {"host": "127.0.0.1:8080", **BROWSER, **{name.replace("_", "-"): text for name, text in headers.items()}}
    response = SITES(Request(method, "/", headers=sent, peer="127.0.0.1"), lambda _: Response(401))
    assert isinstance(response, Response)
    return response


@pytest.mark.parametrize("origin", ["http://localhost:3000", "https://app.example", "http://xn--bcher-kva.example"])
def test_an_allowed_origin(origin: str) -> None:
    asked = {"access_control_request_method": "PUT", "access_control_request_headers": "authorization,content-type"}
    preflight, response = respond("OPTIONS", origin=origin, **asked), respond(origin=origin)
    assert (preflight.status, response.status) == (204, 401)
    assert ("Access-Control-Allow-Headers", "authorization, content-type") in preflight.headers
    assert "PUT" in dict(preflight.headers)["Access-Control-Allow-Methods"]
    for each in (preflight, response):
        assert {("Access-Control-Allow-Origin", origin), ("Vary", "Origin")} <= set(each.headers)


@pytest.mark.parametrize("origin", ["http://localhost:3001", "http://app.example", "https://app.example.org", "null"])
def test_other_origins_learn_the_option(origin: str) -> None:
    response = respond("OPTIONS", origin=origin, access_control_request_method="PUT")
    assert (response.status, response.headers) == (403, [("Vary", "Origin")])
    assert b"--http-origin" in response.body


@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ({"host": "ui.example:8080"}, 401),
        ({"host": "other.example"}, 403),
        ({"origin": "https://ui.example"}, 401),  # the proxy has replaced Host
        ({"host": "ui.example", "origin": "https://ui.example:8443"}, 401),  # or dropped its port
        ({"host": "kafka:8080", "origin": "http://kafka:3000"}, 403),
        ({"origin": "https://ui.example", "sec_fetch_site": "cross-site"}, 403),
    ],
)
def test_an_allowed_host(headers: dict[str, str], status: int) -> None:
    response = respond(**headers)
    assert (response.status, response.headers) == (status, [("Vary", "Origin")])
    assert (b"--http-host" in response.body) == (status == 403)


@pytest.mark.parametrize(
    "text", ["", "*", "null", "localhost:3000", "http://", "http://a/b", "http://a:0", "http://a:70000", "http://u@a"]
)
def test_invalid_origins(text: str) -> None:
    with pytest.raises(ValueError, match=r"--http-origin: .* is not valid"):
        OriginPolicy([text])


@pytest.mark.parametrize("text", ["", "*", "*.example", "http://a", "a:80", "a,b", "a..b", "[1]", "a" * 64])
def test_invalid_hosts(text: str) -> None:
    with pytest.raises(ValueError, match=r"--http-host: .* is not valid"):
        OriginPolicy(hosts=[text])
