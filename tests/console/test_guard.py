"""The console's access control, and its protection against injected content."""

from __future__ import annotations

import hashlib
import re
import socket
from pathlib import Path

import pytest

from klamm.console.guard import Guard
from klamm.http.cors import OriginPolicy
from klamm.http.message import Request, Response
from tests.console.running import Console

PAGES = Path(__file__).parents[2] / "klamm/console/pages"
HTML = "<img src=x onerror=alert(1)>"


def status(guard: Guard, peer: str = "127.0.0.1", method: str = "GET", path: str = "/api/x", **headers: str) -> int:
    sent = {"host": "localhost:1", **{name.replace("_", "-"): value for name, value in headers.items()}}
    found = guard(Request(method, path, "", sent, b"", peer), lambda request: Response(200))
    assert isinstance(found, Response)
    return found.status


@pytest.mark.parametrize("host", ["localhost:9", "127.0.0.1:9", "[::1]:9", "10.1.2.3", "app.localhost", "LOCALHOST"])
def test_known_names(host: str) -> None:
    assert status(Guard(OriginPolicy(), is_remote=False), host=host) == 200


@pytest.mark.parametrize("host", ["", "a.example", "a.example:9", "127.0.0.1.a.example", "localhost.a", "x"])
def test_other_names_are_refused(host: str) -> None:
    assert status(Guard(OriginPolicy(), is_remote=False), host=host) == 403


def test_other_machines_only_if_allowed() -> None:
    for peer, expected in (("::1", 200), ("127.0.0.9", 200), ("::ffff:127.0.0.1", 200), ("10.0.0.5", 403), ("", 403)):
        assert status(Guard(OriginPolicy(), is_remote=False), peer) == expected
    assert status(Guard(OriginPolicy(), is_remote=True, machine="Desk"), "10.0.0.5", host="desk:9021") == 200


def test_allowed_names_and_origins() -> None:
    guard = Guard(OriginPolicy(["http://localhost:3000"], ["Kafka", "ui.example"]), is_remote=False)
    assert status(guard, host="kafka:8080", origin="http://kafka:8080") == 200
    assert status(guard, origin="https://ui.example", sec_fetch_site="same-origin") == 200
    assert status(guard, origin="http://localhost:3000", sec_fetch_site="same-site") == 200
    assert status(guard, origin="http://localhost:3001", sec_fetch_site="same-site") == 403
    assert status(guard, sec_fetch_site="same-site") == 403
    assert status(guard, "10.0.0.5", host="kafka:8080") == 403
    refusal = guard(Request("GET", "/console/", "", {"host": "broker"}, b"", "::1"), lambda request: Response(200))
    assert isinstance(refusal, Response) and (refusal.status, b"--http-host" in refusal.body) == (403, True)


def test_only_its_own_pages_can_send_requests(console: Console) -> None:
    body = b'{"name": "stolen"}'
    own = console.ask("/api/topics", body, Content_Type="application/json", Origin=console.root)
    assert own.status == 200
    console.post("topic/delete", name="stolen")
    others = [("Origin", "http://evil.example"), ("Origin", "null"), ("Sec_Fetch_Site", "cross-site"), ("Host", "a.b")]
    for name, value in others:
        answer = console.ask("/api/topics", body, Content_Type="application/json", **{name: value})
        assert answer.status == 403, name
    for kind in ("text/plain", "application/x-www-form-urlencoded"):
        assert console.ask("/api/topics", body, Content_Type=kind).status == 415
    assert console.get("topics", search="stolen")["total"] == 0


def test_it_listens_to_this_machine_alone(console: Console) -> None:
    port = int(console.root.rpartition(":")[2])
    with socket.socket() as other:
        other.settimeout(5)
        assert other.connect_ex(("127.0.0.2", port)) != 0


def test_markup_stays_text(console: Console) -> None:
    console.post("topics", name="markup")
    console.post("records", topic="markup", key=HTML, value=HTML, headers=[[HTML, HTML]])
    answer = console.ask("/api/records?topic=markup")
    assert answer.headers["Content-Type"] == "application/json"
    (row,) = answer.json["records"]
    assert (row["key"]["text"], row["value"]["text"], row["headers"]) == (HTML, HTML, [[HTML, HTML]])
    page = console.ask("/console/topic?name=%3Cimg%3E")
    assert b"<img" not in page.body
    assert "script-src 'self'" in page.headers["Content-Security-Policy"]


def test_pages_insert_no_markup() -> None:
    """Only preact writes to the document, and it writes text."""
    for path in PAGES.glob("*.js"):
        assert not re.search(r"innerHTML|outerHTML|insertAdjacentHTML|document\.write|eval\(", path.read_text()), (
            path.name
        )


def test_the_library_is_the_published_one() -> None:
    """htm 3.1.1, preact/standalone.module.js."""
    data = (PAGES / "vendor" / "preact-htm.js").read_bytes()
    assert hashlib.sha256(data).hexdigest() == "72284e8e9079c87817145df1110f74e8a2aa040b2fc384922e18dfcb46fc1fd7"
    assert (PAGES / "vendor" / "LICENSE-htm").exists() and (PAGES / "vendor" / "LICENSE-preact").exists()


def test_an_unchanged_file_is_not_sent_again(console: Console) -> None:
    first = console.ask("/console/assets/app.js")
    assert console.ask("/console/assets/app.js", If_None_Match=first.headers["ETag"]).status == 304
