"""Tokens from a file, and unsecured tokens. test_client_access.py covers tokens from an issuer."""

from __future__ import annotations

from pathlib import Path

import pytest

from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.metadata import MetadataRequest
from klamm.server.config.values import ConfigError
from klamm.server.security.sasl.token_login import TokenLogin
from tests.server.security.sasl_clients import Client, broker

SETTINGS = {
    "sasl.enabled.mechanisms": "OAUTHBEARER",
    "listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config": (
        'Login required unsecuredValidatorRequiredScope="read";'
    ),
}
CLAIMS = {"unsecuredLoginStringClaim_sub": "alice", "unsecuredLoginListClaim_scope": "|write|read"}
URL = "sasl.oauthbearer.token.endpoint.url"


async def test_unsecured_tokens() -> None:
    async with broker(**SETTINGS) as node:
        assert (await Client(node, TokenLogin({}, CLAIMS)).ask(MetadataRequest(topics=[]))).cluster_id
        for change in ({"unsecuredLoginLifetimeSeconds": "-60"}, {"unsecuredLoginListClaim_scope": "|write"}):
            with pytest.raises(KafkaError):
                await Client(node, TokenLogin({}, {**CLAIMS, **change})).ask(MetadataRequest(topics=[]))
    with pytest.raises(ConfigError, match="expected numbers for unsecuredLoginLifetimeSeconds"):
        TokenLogin({}, {**CLAIMS, "unsecuredLoginLifetimeSeconds": "soon"})


async def test_a_token_in_a_file(tmp_path: Path) -> None:
    """The file is read for each connection, because another process renews the token."""
    file = tmp_path / "my token"
    login = TokenLogin({URL: file.as_uri()}, {})
    async with broker(**SETTINGS) as node:
        with pytest.raises(KafkaError, match=r"no token from file:.*(No such file|WinError 2)"):
            await Client(node, login).ask(MetadataRequest(topics=[]))
        header, claims = "eyJhbGciOiJub25lIn0", "eyJzdWIiOiJib2IiLCJzY29wZSI6InJlYWQiLCJleHAiOjk5OTk5OTk5OTl9"
        file.write_text(f"{header}.{claims}.\n")
        assert (await Client(node, login).ask(MetadataRequest(topics=[]))).cluster_id
