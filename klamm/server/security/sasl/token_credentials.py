"""Turns delegation tokens into SCRAM credentials.

The user name is the token's id, and the password is the token's HMAC in base64.
"""

from __future__ import annotations

from base64 import b64encode
from typing import TYPE_CHECKING, Final

from klamm.metadata.controller.delegation_tokens import hmac_of
from klamm.metadata.scram_keys import ITERATIONS_MIN, keys_of, salted_password
from klamm.server.security.sasl.exchange import Identity
from klamm.server.security.sasl.scram import Credential

if TYPE_CHECKING:
    from klamm.server.broker import Broker

_KNOWN_MAX: Final = 1024


class TokenCredentials:
    """The delegation token credentials for one SCRAM mechanism. Keys are cached, as deriving one takes milliseconds."""

    def __init__(self, broker: Broker, mechanism: int) -> None:
        self._broker, self._mechanism = broker, mechanism
        self._known: dict[str, tuple[bytes, bytes, bytes]] = {}

    def find(self, token_id: str) -> Credential | None:
        """Return a token's credential, or None if the token is unknown or tokens are disabled."""
        token = self._broker.metadata.image.delegation_tokens.get(token_id)
        secret_key = self._broker.config.get("delegation.token.secret.key")
        if token is None or not secret_key:
            return None
        keys = self._known.get(token_id)
        if keys is None:
            salt = self._broker.entropy.uuid()
            password = b64encode(hmac_of(str(secret_key), token_id)).decode()
            salted = salted_password(self._mechanism, password, salt, ITERATIONS_MIN)
            if len(self._known) >= _KNOWN_MAX:
                self._known.clear()
            keys = self._known[token_id] = (salt, *keys_of(self._mechanism, salted))
        identity = Identity(token.owner, token.expiration_timestamp, is_token=True)
        return Credential(*keys, ITERATIONS_MIN, identity)
