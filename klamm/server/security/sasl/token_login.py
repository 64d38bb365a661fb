"""The client side of SASL/OAUTHBEARER, for commands and nodes. It obtains tokens in the same ways as Kafka's clients.

A token comes from the issuer (client credentials grant, RFC 6749) or from a file. For tests, an unsecured token is
generated locally, and so is the token for a listener with IAM logins.
"""

from __future__ import annotations

import json
from base64 import b64encode, urlsafe_b64encode
from functools import partial
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import quote_plus, urlencode

from klamm.client.sasl_login import choose, send
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.runtime.clock import StoppedClock
from klamm.server.config.listener_settings import IAM_TOKEN_HANDLER, LOGIN_HANDLER
from klamm.server.config.values import ConfigError
from klamm.server.security.sasl.issuer import Issuer
from klamm.server.security.sasl.oauthbearer import InvalidTokenError
from klamm.server.security.sasl.token_validation import decode_token, time_ms
from klamm.system.nesting import parse_json

if TYPE_CHECKING:
    from collections.abc import Mapping

    from klamm.client.sasl_login import Ask
    from klamm.runtime.runtime import Runtime

URL: Final = "sasl.oauthbearer.token.endpoint.url"
_JAAS: Final = "sasl.jaas.config"
_ID, _SECRET = "sasl.oauthbearer.client.credentials.client.id", "sasl.oauthbearer.client.credentials.client.secret"
_SCOPE: Final = "sasl.oauthbearer.scope"
KEYS: Final = (URL, _ID, _SECRET, _SCOPE)
"""The login settings that can be given in a broker's configuration."""
_RENEW_AFTER: Final = 0.8
"""The fraction of a token's lifetime after which a node renews it."""


class TokenLogin:
    """Logs in with an OAuth token. `settings` are Kafka client settings, and `options` the login module's options.

    If `runtime` is given, as it is on a node, the token is cached and renewed on a thread. If it is None, as in
    commands, fetching a token blocks.
    """

    def __init__(
        self,
        settings: Mapping[str, str],
        options: Mapping[str, str],
        properties: Mapping[str, str] | None = None,
        runtime: Runtime | None = None,
    ) -> None:
        """Set up the login. `properties` are the Java system properties. Raises ConfigError."""
        self._settings, self._options, self._runtime = settings, options, runtime
        self._issuer = Issuer(URL, settings[URL], options, properties or {}) if settings.get(URL) else None
        self._token, self._renew_ms = "", 0.0
        self._is_iam = settings.get(LOGIN_HANDLER) == IAM_TOKEN_HANDLER
        if self._is_iam:
            if not (options.get("username") and options.get("password")):
                expected = "the access key and secret key as username and password: klamm does not read AWS credentials"
                raise ConfigError(_JAAS, None, expected)
        elif self._issuer is None:
            principal = options.get("unsecuredLoginPrincipalClaimName", "").strip() or "sub"
            if f"unsecuredLoginStringClaim_{principal}" not in options:
                expected = f"the address of the token issuer, or a file: URL, or unsecuredLoginStringClaim_{principal}"
                raise ConfigError(URL, None, expected)
            try:
                _unsecured(options, 0)
            except ValueError:
                raise ConfigError(_JAAS, None, "numbers for unsecuredLoginLifetimeSeconds and NumberClaims") from None
        elif not self._issuer.is_file and not all(self._credentials):
            raise ConfigError(_JAAS, None, f"a login module with clientId and clientSecret, or {_ID} and {_SECRET}")

    async def authenticate(self, ask: Ask) -> int:
        """Authenticate a connection. Return the session lifetime in milliseconds, or 0 if unlimited.

        Raises KafkaError.
        """
        token = await self.token()
        prefix = "unsecuredLoginExtension_" if self._issuer is None else "extension_"
        extensions = "".join(
            f"{name.removeprefix(prefix)}={value}\x01"
            for name, value in self._options.items()
            if name.startswith(prefix)
        )
        await choose(ask, "OAUTHBEARER")
        response = await send(ask, f"n,,\x01auth=Bearer {token}\x01{extensions}\x01".encode())
        if response.auth_bytes:  # An error challenge. The server fails the authentication once it is acknowledged.
            self._renew_ms = 0
            response = await send(ask, b"\x01")
        return int(response.session_lifetime_ms)

    async def token(self) -> str:
        """Return a token that has not expired. Raises KafkaError."""
        now_ms = (StoppedClock() if self._runtime is None else self._runtime.clock).time_ms()
        if self._is_iam:
            from klamm.server.security.sasl.aws_signature import signed_token

            return signed_token(self._options["username"], self._options["password"], now_ms)
        if self._issuer is None:
            return _unsecured(self._options, now_ms // 1000)
        if self._runtime is None:
            return self._requested(self._issuer)
        if now_ms >= self._renew_ms:
            self._token = await self._runtime.in_thread(partial(self._requested, self._issuer), "login", may_hang=True)
            try:
                expires_ms = time_ms(decode_token(self._token)[1], "exp") or now_ms
            except InvalidTokenError:
                expires_ms = now_ms
            self._renew_ms = now_ms + (expires_ms - now_ms) * _RENEW_AFTER
        return self._token

    @property
    def _credentials(self) -> tuple[str, str]:
        settings, options = self._settings, self._options
        return (
            settings.get(_ID) or options.get("clientId", ""),
            settings.get(_SECRET) or options.get("clientSecret", ""),
        )

    def _requested(self, issuer: Issuer) -> str:
        """Request a token from the issuer. Raises KafkaError."""
        client, secret = self._credentials
        if self._settings.get("sasl.oauthbearer.header.urlencode", "").lower() == "true":
            client, secret = quote_plus(client), quote_plus(secret)
        form = {"grant_type": "client_credentials"}
        if scope := self._settings.get(_SCOPE) or self._options.get("scope", ""):
            form["scope"] = scope
        headers = {"Authorization": f"Basic {b64encode(f'{client}:{secret}'.encode()).decode()}"}
        try:
            text = issuer.read(urlencode(form).encode(), headers)
        except ValueError as error:
            raise KafkaError(errors.SASL_AUTHENTICATION_FAILED, f"no token from {error}") from None
        try:
            token = text.strip() if issuer.is_file else parse_json(text)["access_token"]
        except (ValueError, KeyError, TypeError):
            token = None
        if not isinstance(token, str) or not token:
            raise KafkaError(errors.SASL_AUTHENTICATION_FAILED, f"no token from {issuer.url}: it has no access_token")
        return token


def _unsecured(options: Mapping[str, str], now_s: int) -> str:
    """Generate an unsigned token with the claims from the login module's options."""
    claims: dict[str, Any] = {"iat": now_s, "exp": now_s + int(options.get("unsecuredLoginLifetimeSeconds", "3600"))}
    for name, value in options.items():
        kind, _, claim = name.partition("Claim_")
        if kind == "unsecuredLoginString":
            claims[claim] = value
        elif kind == "unsecuredLoginNumber":
            claims[claim] = float(value)
        elif kind == "unsecuredLoginList" and value:
            claims[claim] = value[1:].split(value[0])  # the first character is the separator
    parts = (urlsafe_b64encode(json.dumps(part).encode()).decode().rstrip("=") for part in ({"alg": "none"}, claims))
    return f"{'.'.join(parts)}."
