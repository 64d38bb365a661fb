"""The console asks other machines for a password."""

from __future__ import annotations

from base64 import b64encode

import pytest

from klamm.console import remote_password
from klamm.console.remote_password import RemotePassword
from klamm.http.message import Request, Response
from tests.served_node import served_node


@pytest.mark.parametrize(
    ("peer", "credentials", "status"),
    [
        ("127.0.0.1", "", 200),
        ("::1", "", 200),
        ("192.0.2.1", "", 401),
        ("192.0.2.1", "admin:wrong", 401),
        ("192.0.2.1", "admin:secret", 200),
    ],
)
def test_who_is_served(peer: str, credentials: str, status: int) -> None:
    headers = {"authorization": f"Basic {b64encode(credentials.encode()).decode()}"} if credentials else {}
    request = Request("GET", "/console/", headers=headers, peer=peer)
    response = RemotePassword("secret")(request, lambda _: Response(200))
    assert isinstance(response, Response) and response.status == status


async def test_the_password_is_printed_and_not_logged(
    capsys: pytest.CaptureFixture[str], caplog: pytest.LogCaptureFixture
) -> None:
    async with served_node("console", "console_remote") as node:
        assert (await node.http("GET", "/console/", service="console")).status == 200
    printed = capsys.readouterr().err
    assert "user admin, password " in printed
    assert printed.rpartition(" ")[2].strip() not in caplog.text
    assert "--host 0.0.0.0 opens the node" in caplog.text


async def test_a_password_of_the_user_is_not_printed(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KLAMM_CONSOLE_PASSWORD", "mine")
    monkeypatch.setattr(remote_password, "is_loopback", lambda peer: False)
    async with served_node("console", "console_remote") as node:
        for password, status in (("mine", 200), ("other", 401)):
            headers = {"authorization": f"Basic {b64encode(f'admin:{password}'.encode()).decode()}"}
            assert (await node.http("GET", "/console/", None, headers, "console")).status == status
    assert "password" not in capsys.readouterr().err


def test_non_ascii_credentials_are_rejected() -> None:
    request = Request("GET", "/console/", headers={"authorization": "Basic é"}, peer="192.0.2.1")
    response = RemotePassword("secret")(request, lambda _: Response(200))
    assert isinstance(response, Response) and response.status == 401
