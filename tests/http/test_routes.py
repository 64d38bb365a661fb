"""Routing of paths to handlers."""

from __future__ import annotations

import pytest

from klamm.http.routes import InvalidPathError, Routes


@pytest.fixture
def routes() -> Routes[str]:
    routes: Routes[str] = Routes()
    for method, template in (
        ("GET", "/"),
        ("GET", "/a/{x}/b"),
        ("PUT", "/a/{x}/b"),
        ("GET", "/a/fixed"),
        ("GET", "/a/{x}"),
    ):
        routes.add(method, template, f"{method} {template}")
    return routes


@pytest.mark.parametrize(
    ("path", "handler", "names"),
    [
        ("/", "GET /", {}),
        ("/a/fixed", "GET /a/fixed", {}),
        ("/a/fixed/", "GET /a/fixed", {}),
        ("/a/fixed/b", "GET /a/{x}/b", {"x": "fixed"}),
        ("/a/b%2Fc%20%C3%A4", "GET /a/{x}", {"x": "b/c ä"}),
    ],
)
def test_found(routes: Routes[str], path: str, handler: str, names: dict[str, str]) -> None:
    found = routes.find("GET", path)
    assert found is not None
    assert (found.handler, found.names) == (handler, names)


def test_not_found(routes: Routes[str]) -> None:
    assert routes.find("GET", "/a") is None
    assert routes.find("GET", "/a/1/2") is None
    found = routes.find("POST", "/a/1/b")
    assert found is not None
    assert (found.handler, list(found.methods)) == (None, ["GET", "PUT"])


@pytest.mark.parametrize("path", ["/a//b", "//", "/a/%00", "/a/%FF", "/a/x%0A"])
def test_invalid_path(routes: Routes[str], path: str) -> None:
    with pytest.raises(InvalidPathError):
        routes.find("GET", path)
